"""A platform that knows only a DNS name and a number: it replaces and scales replicas as fast as they become ready."""

from contextlib import suppress
from functools import partial
from itertools import count

from quorate.actors.client.deadline import Deadline
from quorate.raft.changes import VOTER
from quorate.raft.errors import QuorateError
from quorate.raft.membership import Configuration
from quorate.runtime.options import AUTO
from quorate.transport_sim.checks.quorums import is_quorum
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from tests.service.workload import Step, Workload
from tests.workers.releases import First, Second, Third

MAX_REPLICAS = 20
PATIENCE_TIMEOUTS = 100


class NameServer:
    """Gives stale and partial answers, within assumption 9.

    Attributes:
        shared: an address that every answer has, until a replica has data.
    """

    def __init__(self, platform, rng):
        self.lag_s = rng.pick((0, 0, 0.5, 3)) * platform.service.timeout_s
        self.missing = rng.pick((0, 0, 0.2, 0.5))
        self.shared = None
        self._platform = platform
        self._rng = rng
        self._records = [(-1e9, [])]
        self._caches = {}  # by host: until when it keeps which answer

    def publish(self, addresses):
        self._records.append((self._platform.service.now_s(), addresses))

    def look_up(self, id):
        platform = self._platform
        rng = self._rng
        now_s = platform.service.now_s()
        until_s, answer = self._caches.get(id, (0, []))
        if now_s >= until_s:
            as_of_s = now_s - self.lag_s * rng.unit()
            listed = next(addresses for at_s, addresses in reversed(self._records) if at_s <= as_of_s)
            answer = [address for address in listed if not rng.happens(self.missing)]
            self._caches[id] = now_s + 2 * self.lag_s * rng.unit(), answer
        needed = [platform.addresses[each] for each in platform.pods if platform.has_data(each)] or [self.shared]
        hides_cluster = answer and not {*answer} & {*needed}
        return [*answer, needed[0]] if Exemption.HIDDEN_CLUSTER.covers(hides_cluster) else answer


class Platform(Workload):
    """What a platform can do, and the checks of M22 and M23. A replica's disk ends with it.

    Attributes:
        pods: the replicas that the name lists, including those that are stopping.
        is_calm: whether no fault has struck since the service last settled.
    """

    has_harsh_steps = True

    @classmethod
    def prepare(cls, plan, rng):
        plan.spares = 36
        plan.join = AUTO
        plan.is_deployed = False

    def __init__(self, service):
        super().__init__(service)
        self.seats = service.plan.members
        self.addresses = service.machines.addresses
        self.dns = NameServer(self, service.rng.fork("dns"))
        self.unused = service.rng.fork("names").shuffle(service.plan.ids)
        self.pods = []
        self.is_calm = True
        self.committed = Configuration.unknown()
        self._commit_index = 0
        self._stopping = []
        self._alive = []
        self._reuses_addresses = service.rng.fork("addresses").happens(0.6)
        service.deployed = []
        service.machines.look_up = self.dns.look_up

    # What a platform does

    def create(self, id=None, release=None, *, is_listed=True):
        """Start a replica, by default under a new name."""
        service = self.service
        id = id or self.unused.pop()
        taken = {self.addresses[each] for each in (self._alive if self._reuses_addresses else self.addresses)}
        self.addresses[id] = next(at for number in count(1) if (at := f"10.0.0.{number}") not in taken)
        self._alive.append(id)
        service.log(f"{id} is created at {self.addresses[id]}")
        site = service.sites[id]
        site.release = release or service.release
        site.keywords |= {"discover": "web:7000", "replicas": self.seats, "peers": None, "advertise": None}
        site.keywords |= {"listen": "0.0.0.0:7000"}
        if is_listed:
            self.dns.shared = self.dns.shared or self.addresses[id]
            self.pods.append(id)
            service.deployed = [*service.deployed, id]
            self._publish()
        site.deploy()
        return id

    def delete(self, id):
        """Ask a replica to stop for good."""
        service = self.service
        service.deployed = [each for each in service.deployed if each != id]
        self._stopping.append(id)
        self.close(id)

    def close(self, id):
        for worker in self.service.sites[id].workers:
            worker.close()

    def wait(self, why_not):
        """Run until a function returns no reason to wait."""

        def look():
            self.reconcile()
            return why_not()

        self.service.expect("M22", look, PATIENCE_TIMEOUTS * self.service.timeout_s)

    def wait_ready(self, *ids):
        self.wait(lambda: self.unready(ids))

    def wait_stopped(self):
        self.wait(lambda: self._stopping and f"{self._stopping} still run")

    def reconcile(self):
        """Clean up after the replicas that have stopped."""
        for id in [id for id in self._stopping if not self.service.sites[id].workers]:
            self._stopping.remove(id)
            self._alive.remove(id)
            self.pods = [each for each in self.pods if each != id]
            self._publish()
            self.service.seen["replicas that stop as voters"] += self.committed.votes(id)
        if self.is_calm and (lost := self.lost_voters()):
            raise InvariantError("M22", f"graceful steps have cost the majority: {lost} are gone from {self.committed}")

    def _publish(self):
        self.dns.publish([self.addresses[id] for id in self.pods])

    # State

    def has_data(self, id):
        host = self.service.cluster.host(id)
        return bool(host.disk.base[0] or host.disk.entries or (host.actor and host.node.configuration.members))

    def unready(self, ids):
        sites = self.service.sites
        reasons = {id: sites[id].runtime.state.why_not_ready() if sites[id].runtime else "it is down" for id in ids}
        return {id: reason for id, reason in reasons.items() if reason}

    def lost_voters(self):
        """Return the voters that are gone for good, if the rest are no majority in the newest log."""
        nodes = [host.node for host in map(self.service.cluster.host, self._alive) if host.starts]
        logs = [node.log for node in nodes if node.configuration.cluster]
        newest = max(logs, key=lambda log: (log.last_term, log.last_index), default=None)
        for configuration in [self.committed, *([newest.configurations.newest] if newest else [])]:
            if configuration.members and not is_quorum(self._alive, configuration.voter_sets):
                return [id for id in configuration.members if configuration.votes(id) and id not in self._alive]
        return []

    # Checks

    def after_batch(self, site):
        node = site.host.node
        if node.log.commit_index > self._commit_index:
            self._commit_index = node.log.commit_index
            self.committed = node.log.configurations.at(self._commit_index)
        if self.committed.cluster and node.configuration.members and not node.configuration.cluster:
            raise InvariantError("M23", f"{node.id} bootstraps a second cluster")

    def before_change(self, host, changes):
        self.service.log(f"{host.id} is asked for {changes}")
        self.service.seen["addresses that a gone voter gives up"] += changes[0].address == ""
        self.service.seen["seats that are given"] += changes[0].part == VOTER

    def why_unsettled(self):
        self.reconcile()
        deployed = self.service.deployed
        committed = self.committed
        if unready := self.unready(deployed):
            return unready
        if self._stopping or committed.joint or len(committed.voters) != self.seats:
            return f"the voters are {committed.voter_sets}, and {self._stopping} are stopping"
        if {*committed.members} != {*deployed}:
            return f"the members are {committed.members}, but the replicas are {deployed}"
        return None


class Replicas(Platform):
    """Draws a platform's steps. In half of the runs, faults strike at any moment of them."""

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        plan.machine = plan.machine or rng.pick((None, None, First))
        plan.max_workers = rng.pick((1, 1, 1, 2))
        plan.storage = rng.pick(("model",) * 7 + ("real",))
        plan.config |= {"snapshot_entries": rng.pick((20, 10_000)), "snapshot_tail_entries": 2}
        if "busy" in plan.kinds:
            plan.slow_restores = rng.pick((0, 0.5))

    def __init__(self, service):
        super().__init__(service)
        self._faults = service.rng.fork("faults")
        self._has_faults = self._faults.happens(0.5)
        self._strikes_s = []
        self._repairs = []  # when, and how
        self._acknowledged = []
        self._ledger = Ledger("replica")
        service.ledgers.append(self._ledger)

    @property
    def rng(self):
        return self.service.step_rng

    def start(self):
        self._plan_faults()
        is_staggered = self.rng.happens(0.4)
        for _ in range(self.seats + self.rng.pick((0, 0, 1, 3))):
            self.create()
            if is_staggered:
                self.service.pause()
        self.service.run(bool(self.dns.missing) * self.rng.pick((0, 6)) * self.service.timeout_s)
        missing = self.dns.missing
        self.dns.missing = 0  # a bootstrap needs lists that agree at last
        if self.seats > 2 and self.rng.happens(0.15):
            self._replace_founder()
        self.wait_ready(*self.service.deployed)
        self.dns.missing = missing

    def begin(self, worker):
        worker.loop.spawn(partial(self._write, worker))

    async def _write(self, worker):
        add = First._typed.calls["add"].encode((), {}) if self.service.plan.machine is First else None
        while worker.is_open and not self.service.is_ending:
            command = self._ledger.new_command(worker.rng.pick((None, add)))
            with suppress(QuorateError):
                await worker.process.core.propose(command, Deadline(5))
                self._acknowledged.append(command)
            await worker.loop.sleep(worker.rng.unit() * len(self._alive))

    def check(self):
        acknowledged = set(self._acknowledged)
        self.service.seen["acknowledged writes"] += len(acknowledged)
        hosts = [site.host for site in self.service.deployed_sites]
        self.service.expect("S5", lambda: [lost for host in hosts if (lost := acknowledged - {*host.machine.commands})])

    def steps(self):
        changes = self._roll, self._roll, self._roll, self._scale, self._scale, self._run_one_offs
        if self.seats > 2:
            changes += self._drain, self._lose_host
        return [*(Step("membership", take) for take in changes), Step("rolling-restart", self._restart_all)]

    def before_step(self):
        self.wait_ready(*self.service.deployed)
        self._plan_faults()

    # Steps

    def _replace_founder(self):
        self.wait(lambda: not any(map(self.has_data, self.pods)))
        founder = next(filter(self.has_data, self.pods))
        self.service.run(self.rng.unit() * self.service.timeout_s)
        self.delete(founder)
        self.create()

    def _roll(self):
        service = self.service
        surge = self.rng.between(1, 3)
        service.release = self._any_release()
        old = self.rng.shuffle(service.deployed)[: min(7, len(self.unused))]
        starting = []
        while old:
            while len(starting) < min(surge, len(old)):
                starting.append(self.create())
            self.wait(lambda: len(self.unready(starting)) == len(starting) and self.unready(starting))
            for id in [id for id in starting if not self.unready([id])]:
                starting.remove(id)
                self.delete(old.pop())
        service.seen[f"rollouts with a surge of {surge}"] += 1

    def _scale(self):
        service = self.service
        size = MAX_REPLICAS if self.rng.happens(0.1) else self.seats + self.rng.between(1, 4)
        for _ in range(min(size - len(service.deployed), len(self.unused))):
            self.create()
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
        for id in self.rng.shuffle(surplus):
            self.delete(id)
            service.run(self.rng.pick((0, 0, 0.003, 0.03)))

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
            self.service.settle()
            id = self.rng.pick(self.service.deployed)
            site = self.service.sites[id]
            site.lose_power()
            self.delete(id)
            self.wait_stopped()
            keeps_name = self.rng.happens(0.5)
            if keeps_name:
                site.lose_disk()
            self.wait_ready(self.create(id if keeps_name else None))

    def _run_one_offs(self):
        """Run containers of any release that have the replicas' settings, and do not declare themselves guests."""
        service = self.service
        service.settle()
        before = self._in_force()
        number = min(self.rng.between(1, 4), len(self.unused))
        release = self._any_release()
        ids = [self.create(release=release, is_listed=False) for _ in range(number)]
        if self.rng.happens(0.7):
            self.wait_ready(*ids)
        vacates_seats = self.seats > 2 and self.rng.happens(0.4)
        if vacates_seats:
            self._drain()
            service.seen["one-off processes with a seat"] += sum(map(self.committed.votes, ids))
        for id in ids:
            service.pause()
            self.delete(id)
        service.settle()
        if not (self._has_faults or vacates_seats) and self._in_force() != before:
            raise InvariantError("M22", f"the one-off processes {ids} have changed the voters or the code in force")
        service.seen["one-off processes"] += number

    def _restart_all(self):
        service = self.service
        service.settle()
        for id in self.rng.shuffle(service.deployed):
            self.close(id)
            service.run(self.rng.pick((0, 0.01, 1)))
        service.expect("H1", lambda: [site.workers for site in service.deployed_sites if site.workers])
        if self.rng.happens(0.5):
            addresses = self.rng.shuffle([self.addresses[id] for id in service.deployed])
            self.addresses.update(zip(service.deployed, addresses, strict=True))
        for site in self.rng.shuffle(service.deployed_sites):
            site.deploy()
            service.pause()
        service.seen["restarts of all replicas"] += 1

    def _any_release(self):
        return self.rng.pick((First, Second, Third)) if self.service.plan.machine is First else self.service.release

    def _in_force(self):
        """Return the voters and, if all replicas have the same, whether their code is in force."""
        sites = self.service.deployed_sites
        if self.service.plan.machine is not First or len({site.release for site in sites}) > 1:
            return self.committed.voters
        self.wait(lambda: [site for site in sites if not site.host.machine.typed.release.trust.is_authoritative])
        return self.committed.voters, sites[0].host.machine.typed.release.code

    # Faults

    def _plan_faults(self):
        service = self.service
        for _ in range(self._has_faults * self._faults.between(0, 2)):
            self._strikes_s.append(service.now_s() + 3 * service.timeout_s * self._faults.unit())

    def reconcile(self):
        now_s = self.service.now_s()
        for at_s in [at_s for at_s in self._strikes_s if at_s <= now_s]:
            self._strikes_s.remove(at_s)
            self._strike()
        for repair in [each for each in self._repairs if each[0] <= now_s]:
            self._repairs.remove(repair)
            repair[1]()
        super().reconcile()
        # A platform that deletes disks during a fault may break assumption 1. Those that were needed come back.
        for id in filter(Exemption.LAST_MAJORITY.covers, self.lost_voters()):
            self.service.seen["voters that a fault has kept from handing over"] += 1
            self.create(id, self.service.sites[id].release)

    def _strike(self):
        service = self.service
        rng = self._faults
        kind = rng.pick(("crash", "crash", "pause", "partition", "partition", "drop"))
        leader = service.cluster.leader()
        site = service.sites[leader.id if leader and rng.happens(0.4) else rng.pick(self._alive)]
        if kind not in service.plan.kinds or site.holder is None or not rng.strikes(kind):
            return
        self.is_calm = False
        service.log(f"{site.host.id} suffers a {kind}")
        if kind == "crash":
            rng.pick((site.lose_power, site.holder.kill))()
        elif kind == "pause":
            site.holder.freeze()
        elif kind == "partition":
            others = [id for id in service.sites if id != site.host.id]
            service.network.partition(*rng.pick((([site.host.id], others), rng.split(service.plan.ids))))
        else:
            service.degrade_network(drop=rng.pick((0.05, 0.2)), reorder=0.1)

        def repair():
            service.log(f"the {kind} of {site.host.id} is over")
            service.heal()
            if not site.workers and site.host.id in self._alive and site.host.id not in self._stopping:
                site.deploy()

        self._repairs.append((service.now_s() + rng.pick((0.2, 2, 5, 9)) * service.timeout_s, repair))

    def why_unsettled(self):
        reason = super().why_unsettled()
        if self._strikes_s or self._repairs or any(worker.is_frozen for worker in self.service.workers):
            return "faults go on"
        self.is_calm |= not reason
        return reason
