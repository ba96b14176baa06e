"""The workload `replicas`: a platform's random steps, its outages, and the faults that strike meanwhile."""

from contextlib import contextmanager, suppress
from functools import partial

from quorate.actors.client.deadline import Deadline
from quorate.raft.errors import QuorateError
from quorate.raft.quorum import majority
from quorate.runtime.options import AUTO
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from tests.service.workload import Step
from tests.workers.releases import First, Second, Third

from .commands import GOALS, INIT, RESTORE, START_OVER, Backup
from .names import NameServer
from .operators import Operator
from .platforms import Platform
from .strikes import Strikes

MAX_REPLICAS = 20
DOZEN = 12


class Replicas(Platform):
    """Draws a platform's steps. In half of the runs, faults strike at any moment of them."""

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        plan.machine = plan.machine or rng.pick((None, None, First))
        plan.max_workers = rng.pick((1, 1, 1, 2))
        plan.storage = rng.pick(("model",) * 7 + ("real",))
        plan.config |= {"snapshot_entries": rng.pick((8, 20, 10_000)), "snapshot_tail_entries": 2}
        plan.join = rng.pick((None, None, None, AUTO))
        if "busy" in plan.kinds:
            plan.slow_restores = rng.pick((0, 0.5))

    def __init__(self, service):
        super().__init__(service)
        self._strikes = Strikes(self, service.rng.fork("faults"))
        self._operator = Operator(self, service.rng.fork("operator"))
        self._brings_disks_back = not service.plan.may_replace or service.rng.fork("disks").happens(0.5)
        self._settled_commands = 0  # how many had run when the service last settled
        self._ledger = Ledger("replica")
        service.ledgers.append(self._ledger)

    @property
    def rng(self):
        return self.service.step_rng

    def start(self):
        service = self.service
        is_auto = service.plan.join == AUTO
        self._strikes.plan()
        is_staggered = self.rng.happens(0.4)
        if not is_auto and self.rng.happens(0.2):
            self._operator.run_carelessly(INIT)
        is_large = not is_auto and self.rng.happens(0.04)
        for _ in range(DOZEN if is_large else self.seats + self.rng.pick((0, 0, 1, 3))):
            self.create()
            if is_staggered and not is_large:
                service.pause()
        service.seen["starts with truncated answers"] += is_large and self.dns.is_truncating
        service.run(bool(is_auto and self.dns.missing) * self.rng.pick((0, 6)) * service.timeout_s)
        with self._complete_answers_for_auto():
            if self.seats > 2 and self.rng.happens(0.15):
                self._replace_founder()
            self.wait_ready(*service.deployed)

    @contextmanager
    def _complete_answers_for_auto(self):
        """Replicas bootstrap by themselves only from lists that agree at last."""
        dns = self.dns
        before = dns.missing, dns.is_truncating
        if self.service.plan.join == AUTO:
            dns.missing = 0
            dns.is_truncating = False
        yield
        dns.missing, dns.is_truncating = before

    # The ledger

    def begin(self, worker):
        if worker.site.host.id not in self.foreign:
            worker.loop.spawn(partial(self._write, worker))

    async def _write(self, worker):
        add = First._typed.calls["add"].encode((), {}) if self.service.plan.machine is First else None
        while worker.is_open and not self.service.is_ending:
            command = self._ledger.new_command(worker.rng.pick((None, add)))
            with suppress(QuorateError):
                await worker.process.core.propose(command, Deadline(5))
                self.accounts.acknowledge(command, self.seats)
            await worker.loop.sleep(worker.rng.unit() * len(self.alive))

    def check(self):
        hosts = [site.host for site in self.service.deployed_sites]
        self.service.expect("S5", lambda: [lost for host in hosts if (lost := self.accounts.why_incomplete(host))])

    # The step loop

    def steps(self):
        plan = self.service.plan
        changes = [self._roll, self._scale, self._run_one_offs]
        if self.seats > 2:
            changes += self._roll_with_kills, self._roll_with_kills, self._scale_to_one, self._scale_to_one
            changes += self._drain, self._lose_host
        if plan.may_replace:
            changes += self._recreate, self._lose_majority, self._lose_majority, self._return_in_part
            changes += self._run_staging, self._run_needless_commands
        return [*(Step("membership", take) for take in changes), Step("rolling-restart", self._restart_all)]

    def before_step(self):
        service = self.service
        if self.may_need_operator:
            self.wait(self.why_unsettled)
        self.wait_ready(*service.deployed)
        if self.rng.happens(0.7):
            self._back_up(self.rng.pick(service.deployed_sites).host)
        self._strikes.plan()
        if self.rng.happens(0.25):
            words = self.rng.pick([*GOALS]) if service.plan.may_replace else INIT
            self._operator.run_carelessly(words, after_s=3 * service.timeout_s * self.rng.unit())

    def _back_up(self, host):
        if self.service.plan.may_replace and (file := self.service.machines.renewals.back_up(host)):
            self._operator.backup = Backup(file, host.node.configuration.cluster)

    def finish(self):
        self.wait(self.why_unsettled)

    def reconcile(self):
        service = self.service
        self._strikes.look()
        for command in self.commands.started[self._settled_commands :]:
            self.may_need_operator |= command.is_confirmed and command.words != INIT and command.dns is self.dns
        super().reconcile()
        if not self.may_need_operator and (lost := self.lost_voters()):
            # A platform that deletes disks during a fault may break assumption 1.
            service.seen["voters that a fault has kept from handing over"] += 1
            if Exemption.LAST_MAJORITY.covers(self._brings_disks_back):
                self._bring_back(lost)
            else:
                self.may_need_operator = True
        if self.may_need_operator or not self.accounts.clusters:
            self._operator.look(is_quiet=self._strikes.are_over and self.alive == self.service.deployed)

    def why_unsettled(self):
        reason = super().why_unsettled()
        if not self._strikes.are_over:
            return "faults go on"
        if not reason:
            self.is_calm = True
            self.may_need_operator = False
            self._settled_commands = len(self.commands.started)
        return reason

    # Graceful steps

    def _replace_founder(self):
        self.wait(lambda: not any(map(self.has_data, self.pods)) and "no replica has bootstrapped")
        founder = next(filter(self.has_data, self.pods))
        self.service.run(self.rng.unit() * self.service.timeout_s)
        self.delete(founder)
        self.create()

    def _roll(self):
        surge = self._replace_all(self.delete)
        self.service.seen[f"rollouts with a surge of {surge}"] += 1

    def _roll_with_kills(self):
        surge = self._replace_all(partial(self.kill, loses_power=self.rng.happens(0.3)))
        self.service.seen[f"rollouts that kill, with a surge of {surge}"] += 1

    def _replace_all(self, stop):
        """Stop an old replica as soon as a new one is ready. Return the surge."""
        service = self.service
        surge = self.rng.between(1, 3)
        service.release = self._any_release()
        old = self.rng.shuffle(service.deployed)[: min(6, len(self.unused))]
        starting = []
        while old:
            while len(starting) < min(surge, len(old)):
                starting.append(self.create())
            self.wait(lambda: len(self.unready(starting)) == len(starting) and self.unready(starting))
            for id in [id for id in starting if not self.unready([id])]:
                starting.remove(id)
                stop(old.pop())
        return surge

    def _scale(self):
        service = self.service
        self._scale_up(MAX_REPLICAS if self.rng.happens(0.06) else self.seats + self.rng.between(1, 4))
        self.wait_ready(*service.deployed)
        service.seen[f"services with {MAX_REPLICAS} replicas"] += len(service.deployed) == MAX_REPLICAS
        ids = self.rng.shuffle(service.deployed)
        if self.rng.happens(0.5):
            ids.sort(key=self.committed.votes)
        surplus = ids[self.seats + self.rng.pick((0, 0, 2)) :]
        service.seen["scale-downs that stop all voters"] += {*self.committed.voters} <= {*surplus}
        for id in surplus:
            if self.is_calm and not self.committed.votes(id) and self.rng.happens(0.2):
                service.sites[id].lose_power()
        self._delete_all(surplus, pauses_s=(0, 0, 0.003, 0.03))

    def _scale_to_one(self):
        """Scale down to one or two replicas, and up again with new disks or the old ones."""
        service = self.service
        if len(self.unused) < self.seats:
            return
        surplus = self.rng.shuffle(service.deployed)[self.rng.pick((1, 1, 1, 2)) :]
        self._delete_all(surplus, pauses_s=self.rng.pick(((0,), (0, 0.003, 0.03), (0.03, 1, 3))))
        service.seen["scale-downs to one replica"] += len(service.deployed) == 1
        if self.rng.happens(0.8):
            self.wait_stopped()
            self._linger()
            if self.rng.happens(0.2):
                self._restart(service.deployed)
            if self.rng.happens(0.3):
                self._bring_back(self.rng.shuffle(surplus)[: self.seats - 1])
        self._scale_up(self.seats)

    def _drain(self):
        """Stop replicas before their replacements start."""
        for id in self.rng.shuffle(self.service.deployed)[: min(2, len(self.unused))]:
            self.delete(id)
            if self.rng.happens(0.7):
                self.wait_stopped()
            self.wait_ready(self.create())

    def _lose_host(self):
        """Replace a replica that has vanished, perhaps under its name."""
        if self.unused:
            self.wait(self.why_unsettled)
            id = self.rng.pick(self.service.deployed)
            self.kill(id, loses_power=True)
            self.wait_stopped()
            keeps_name = self.rng.happens(0.5) and id not in self.alive
            if keeps_name:
                self.service.sites[id].lose_disk()
            self.wait_ready(self.create(id if keeps_name else None))

    def _restart_all(self):
        """Scale to zero and back, with the disks."""
        self.wait(self.why_unsettled)
        self._restart(self.service.deployed)
        self.service.seen["restarts of all replicas"] += 1

    def _restart(self, ids):
        service = self.service
        for id in self.rng.shuffle(ids):
            self.close(id)
            service.run(self.rng.pick((0, 0.01, 1)))
        service.expect("H1", lambda: [service.sites[id].workers for id in ids if service.sites[id].workers])
        if self.rng.happens(0.5):
            self.addresses.update(zip(ids, self.rng.shuffle([self.addresses[id] for id in ids]), strict=True))
        for id in self.rng.shuffle(ids):
            service.sites[id].deploy()
            service.pause()
        self.changes += 1

    # Processes that are no replicas of the service

    def _run_one_offs(self):
        """Run containers of any release that have the replicas' settings, and do not declare themselves guests."""
        service = self.service
        self.wait(self.why_unsettled)
        before = self._in_force()
        number = min(self.rng.between(1, 4), len(self.unused))
        release = self._any_release()
        ids = [self.create(release=release, is_listed=False) for _ in range(number)]
        self._linger()
        vacates_seats = self.seats > 2 and self.rng.happens(0.5)
        if vacates_seats:
            self.rng.pick((self._drain, self._scale_to_one))()
            service.seen["vacant seats beside one-off processes"] += 1
        is_any_listed = any(map(self.is_listed, ids))
        for id in ids:
            service.pause()
            self.delete(id)
        self.wait(self.why_unsettled)
        is_disturbed = self._strikes.are_possible or is_any_listed or before[0] != self.committed.cluster
        if not (is_disturbed or vacates_seats) and self._in_force() != before:
            raise InvariantError("M22", f"the one-off processes {ids} have changed the voters or the code in force")
        service.seen["one-off processes"] += number

    def _run_staging(self):
        """Run another service with the same secret, whose name lists an address of this one for a while."""
        service = self.service
        rng = self.rng
        seats = rng.pick((1, 3))
        if len(self.unused) < seats:
            return
        ids = [self.unused.pop() for _ in range(seats)]
        dns = NameServer(service, rng.fork("dns"), "web.staging", lambda: [self.addresses[ids[0]]])
        dns.missing = 0
        for id in ids:
            self.foreign[id] = dns
            service.sites[id].keywords["replicas"] = seats
            self.create(id, is_listed=False)
        own = [self.addresses[id] for id in ids]
        dns.publish([*own * rng.happens(0.8), self.addresses[rng.pick(service.deployed)]])
        self.stale = own[: rng.happens(0.3)]
        self.publish()
        self._linger()
        hasty = self.commands.start(rng.pick((INIT, START_OVER)), dns)
        self._linger()

        dns.publish(own)
        self.stale = []
        self.publish()
        self.wait_over(hasty)
        self.wait(lambda: not (dns.is_current and self._strikes.are_over) and "the records are stale")
        if service.plan.join != AUTO and not any(map(self.has_data, ids)):
            self.commands.start(INIT, dns)
        self.wait_ready(*ids)
        for id in ids:
            self.kill(id)
        self.wait_stopped()
        service.seen["services that see a stale record of another"] += 1

    # Outages

    def _recreate(self):
        """Replace all replicas at once, or scale to zero and back, without the disks."""
        service = self.service
        size = self.seats + self.rng.pick((0, 0, 1))
        if len(self.unused) < size:
            return
        self.may_need_operator = True
        if self.rng.happens(0.3):
            for id in service.deployed:
                self.kill(id)
        self._delete_all(service.deployed, pauses_s=(0, 0, 0.03))
        if self.rng.happens(0.7):
            self.wait_stopped()
        self._scale_up(size)
        with self._complete_answers_for_auto():
            if self.rng.happens(0.5):
                self._linger()
                self._operator.run_carelessly(self.rng.pick((RESTORE, RESTORE, START_OVER)))
            self.wait(self.why_unsettled)
        service.seen["replacements of all replicas at once"] += 1

    def _lose_majority(self):
        """Lose most or all of the voters. Some may return after the recovery, or during it."""
        service = self.service
        rng = self.rng
        if len(self.unused) < self.seats + 2:
            return
        self._scale_up(self.seats + rng.pick((0, 1, 1, 2) if self.seats > 1 else (1, 2, 2)))
        self.wait(self.why_unsettled)
        self.may_need_operator = True
        number = rng.between(majority(self.seats), min(self.seats, len(service.deployed) - 1))
        lost = rng.shuffle(self.committed.voters)[:number]
        self._fall_behind(rng.pick([id for id in service.deployed if id not in lost]))
        for id in lost:
            self.kill(id, loses_power=rng.happens(0.5))
        service.heal()
        self.wait_stopped()
        service.seen["lost majorities that only learners survive"] += number == self.seats
        if rng.happens(0.6):
            self._scale_up(self.seats)
        if rng.happens(0.25):
            self._linger()
            self._operator.run_carelessly(rng.pick((INIT, RESTORE, START_OVER)))
        started = len(self.commands.started)
        self.wait(lambda: len(self.commands.started) == started and self._why_no_advice())
        self._scale_up(self.seats)
        if rng.happens(0.75):
            self.wait(self.why_unsettled)
        if rng.happens(0.6):
            service.pause()
            self._bring_back(lost[: rng.between(1, number)])
            service.seen["old voters that return"] += 1
        self.wait(self.why_unsettled)

    def _why_no_advice(self):
        if self.lost_voters():
            return f"the replicas name no command in common: {self.unready(self.service.deployed)}"
        return None

    def _fall_behind(self, id):
        """Cut a replica off for a moment, so that the survivors differ."""
        service = self.service
        if "partition" in service.plan.kinds and self.rng.happens(0.7):
            service.network.partition([id], service.sites.keys() - {id})
            service.run(2 * service.timeout_s)

    def _return_in_part(self):
        """Scale to zero, and back with only some of the disks."""
        service = self.service
        if len(self.unused) < self.seats:
            return
        self.wait(self.why_unsettled)
        ids = self.rng.shuffle(service.deployed)
        self.parked = list(ids)
        self._delete_all(ids, pauses_s=(0, 0.01, 1))
        self.wait_stopped()
        self._bring_back(ids[: self.rng.between(1, len(ids))])
        self.parked = []
        self.may_need_operator |= bool(self.lost_voters())
        service.seen["restarts without a disk that is needed"] += self.may_need_operator
        self._scale_up(self.seats)
        self.wait(self.why_unsettled)

    def _run_needless_commands(self):
        """Run a command against a cluster that serves, which refuses it unless a fault strikes."""
        self.wait(self.why_unsettled)
        before = self.committed.cluster
        self._strikes.plan()
        self._operator.run_carelessly(self.rng.pick([*GOALS]))
        self.wait(self.why_unsettled)
        if not self._strikes.are_possible and self.committed.cluster != before:
            raise InvariantError("M25", "a command has replaced a cluster that had a leader")

    # Parts of steps

    def _scale_up(self, size):
        for _ in range(min(size - len(self.service.deployed), len(self.unused))):
            self.create()

    def _delete_all(self, ids, pauses_s):
        for id in self.rng.shuffle(ids):
            self.delete(id)
            self.service.run(self.rng.pick(pauses_s))

    def _bring_back(self, ids):
        for id in ids:
            if id not in self.alive:
                self.create(id, self.service.sites[id].release)

    def _linger(self):
        until_s = self.service.now_s() + self.rng.pick((0, 1, 3, 8)) * self.service.timeout_s
        self.wait(lambda: self.service.now_s() < until_s)

    def _any_release(self):
        return self.rng.pick((First, Second, Third)) if self.service.plan.machine is First else self.service.release

    def _in_force(self):
        """Return the cluster, its voters and, if all replicas have the same, whether their code is in force."""
        sites = self.service.deployed_sites
        cluster = self.committed.cluster, self.committed.voters
        if self.service.plan.machine is not First or len({site.release for site in sites}) > 1:
            return cluster
        self.wait(lambda: [site for site in sites if not site.host.machine.typed.release.trust.is_authoritative])
        return *cluster, sites[0].host.machine.typed.release.code
