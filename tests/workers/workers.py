"""Workers that share members: they start, close and reload, and are killed or frozen at any step (H9 to H11)."""

from contextlib import suppress
from functools import partial
from unittest.mock import patch

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import ReplayDiffers, SchemaDiffers
from quorate.member.errors import MemberFailed
from quorate.member.sharing import attachment, copies
from quorate.member.sharing.editions import HEAD_START_S
from quorate.raft.errors import MachineDiffers, QuorateError
from quorate.raft.machines.session_commands import plain
from quorate.runtime.options import AUTO
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from tests.service.worker import Worker
from tests.service.workload import Step, Workload
from tests.workers.audit import why_untrue
from tests.workers.releases import Breaking, First, Retyped, Second, Third, rewriting

TAKEOVER_STEPS = "lock", "listen", "connect", "welcome", "hello", "claim", "shut down", "release", "unlock"
COPY_STEPS = "follow", "chunk", "last_chunk", "restore", "restored", "entries"
WORK_STEPS = "view", "calls", "results", *COPY_STEPS, "jobs", "job"


class Workers(Workload):
    """A gentle run only starts, closes and kills workers, and lets the service recover each time.

    If another workload brings the machine, a reload changes only the settings.
    """

    @classmethod
    def prepare(cls, plan, rng):
        plan.max_workers = 4 if plan.members == 1 else 2
        plan.machine = plan.machine or First
        plan.join = plan.join or rng.pick((False, AUTO))
        plan.is_gentle = rng.happens(0.2) and not any(each.has_harsh_steps for each in plan.workloads)
        if "busy" in plan.kinds:
            plan.busy = rng.pick((0, 0.3))
            plan.slow_restores = rng.pick((0, 0.5))
        plan.config |= {"snapshot_entries": rng.pick((5, 20, 10_000)), "snapshot_tail_entries": 2}

    def __init__(self, service):
        super().__init__(service)
        self._deploys_code = service.plan.machine is First
        self._rewriting = set()  # releases that a member may refuse, if it replays the result that they change
        self._launches = None
        self._ledger = Ledger("tally")
        service.ledgers.append(self._ledger)
        message_bytes = service.rng.fork("messages").pick((200, copies.MESSAGE_BYTES))
        service.enter_context(patch.object(copies, "MESSAGE_BYTES", message_bytes))
        service.enter_context(patch.object(attachment, "MAX_QUEUED_BYTES", 2 * message_bytes))

    def begin(self, worker):
        if self._deploys_code:
            worker.loop.spawn(partial(self._add_to_tally, worker))

    async def _add_to_tally(self, worker):
        command = self._ledger.new_command(First._typed.calls["add"].encode((), {}))
        with suppress(QuorateError):
            await worker.process.core.propose(command, Deadline(5))

    # Steps

    def steps(self):
        steps = [Step("crash", self._kill)]
        steps += [Step("rolling-restart", take) for take in (self._add, self._close, self._reload)]
        if not self.service.plan.is_gentle:
            steps += [Step("pause", self._freeze), Step("disk-error", self._fail_disk)]
            steps += [Step("worst-moment", self._trap)] * 3
            steps += [Step("rolling-restart", self._deploy_mistake)] * self._deploys_code
            steps += [Step("partition", self._disturb)] * (len(self.service.deployed) - 1)
        return steps

    def faults(self):
        if self.service.plan.is_gentle:
            return {}
        faults = {"crash": Worker.kill, "pause": Worker.freeze, "rolling-restart": Worker.close}
        return self.service.blows.actions() | {kind: partial(self._hit, fault) for kind, fault in faults.items()}

    def _hit(self, fault, aim):
        owner = self.service.sites[aim.host.id].holder
        worker = aim.rng.pick((aim.process or owner, owner or aim.process))
        if worker is not None and worker.lifecycle.process is not None and worker.is_alive:
            self._strike(fault, worker)

    @property
    def _rng(self):
        return self.service.step_rng

    def _site(self):
        service = self.service
        leader = self.service.cluster.leader()
        site = self._rng.pick(service.deployed_sites)
        return service.sites[leader.id] if self._rng.happens(0.5) and leader and leader.id in service.deployed else site

    def _victim(self, site):
        if len(site.workers) < 2:
            self._add(site)
        return site.holder if site.holder and self._rng.happens(0.65) else self._rng.pick(site.workers or site.started)

    def _add(self, site=None):
        site = site or self._site()
        if self._deploys_code:
            accepted = [each.edition for each in site.started if not self._may_refuse(each.release)]
            site.release, site.options = accepted[-1] if accepted else (Breaking, 0)
        site.start()

    def _strike(self, fault, worker):
        fault(worker)

    def _kill(self, site=None):
        self._strike(Worker.kill, self._victim(site or self._site()))

    def _close(self, site=None):
        self._strike(Worker.close, self._victim(site or self._site()))

    def _freeze(self):
        self._victim(self._site()).freeze()

    def _reload(self, site=None, release=None):
        """Deploy or roll back code or settings. The owner may be a parent, and some old workers may stay."""
        site = site or self._site()
        rng = self._rng
        old = site.workers
        owner = site.holder
        if self._deploys_code:
            site.release = release or rng.pick((First, Second, Third))
        site.options = rng.pick((0, 0, 1))
        parent = rng.pick((None, None, "master", "reloader")) if owner else None
        if parent:
            owner.log(f"is a {parent}")
            owner.is_master = owner.is_master or parent == "master"
            old = [each for each in old if each is not owner]
        for _ in range(rng.between(1, 2)):
            site.start(reloader=owner if parent == "reloader" else None)
        if release in self._rewriting and owner is not None and rng.happens(0.7):
            owner.kill()  # a handover would take a snapshot, and leave nothing to replay
        self.service.pause()
        for worker in old:
            if worker.is_alive and rng.happens(0.85):
                worker.close()

    def _deploy_mistake(self):
        site = self._site()
        host = site.host
        releases = [Breaking]
        if site.runtime is not None and host.replay.is_verified() and host.machine.typed.schema.is_settled:
            host.replay.recorder.flush()
            notes = host.disk.incarnation, site.power_losses
            edited = rewriting(host.machine.inner.count, lambda: notes == (host.disk.incarnation, site.power_losses))
            self._rewriting.add(edited)
            releases += [Retyped, edited]
        self._reload(site, self._rng.pick(releases))

    def _trap(self):
        site = self._site()
        rng = self._rng
        for steps in (TAKEOVER_STEPS, WORK_STEPS):
            fault = rng.pick((Worker.kill, Worker.kill, Worker.freeze, Worker.close))
            site.traps[rng.pick(steps)] = partial(self._strike, fault)
        rng.pick((self._add, self._kill, self._close, self._reload, self._reload))(site)

    def _disturb(self):
        service = self.service
        id = self._site().host.id
        service.degrade_network(drop=self._rng.pick((0, 0.1)), reorder=0.1)
        if self._rng.happens(0.7):
            service.log(f"{id} is cut off")
            service.network.partition([id], service.sites.keys() - {id})

    def _fail_disk(self):
        """Have a calm member lose its disk at a takeover if the others can replace it, or else fail."""
        service = self.service
        site = self._site()
        service.settle()
        if len(service.deployed) > 2 and service.plan.join:
            service.run(2 * service.timeout_s)
            site.loses_disk = True
            site.holder.kill()
            service.run(0)
            service.settle()
            service.run(2 * service.timeout_s)
            return
        service.expect("H10", lambda: self._unattached(site))  # the promise does not cover those
        doomed = [each for each in site.workers if each.edition == site.holder.edition]
        for worker in doomed:
            worker.may_fail = True
        site.holder.log("has a disk failure")
        site.host.disk.fails = True
        service.cluster.leader().propose(plain(self._ledger.new_command()), lambda *_: None)  # for it to write
        spared = list(doomed)

        def note_failures():
            # After each event, since an outdated process recovers as soon as one with later code takes over (H11).
            spared[:] = [each for each in spared if each.is_open]

        disk = site.host.disk
        scheduler = service.scheduler
        # A follower that waits for a snapshot has nothing to write for a while.
        if not scheduler.run_until(scheduler.now_us + 30_000_000, lambda: disk.has_failed or not disk.fails):
            raise InvariantError("H10", "after 30 s, the member has written nothing")
        scheduler.run_until(scheduler.now_us + service.cluster.timeout_us, note_failures)
        if spared and not Exemption.FROZEN_PROCESS.covers(service.buffer_bytes <= 10_000):
            raise InvariantError("H10", f"the member has failed, but not in {spared}")
        for worker in doomed:
            if worker.is_alive:
                worker.kill()  # as after a liveness check

    def _unattached(self, site):
        """Return the workers that are between two owners. They stay ready for a moment."""
        others = [each for each in site.workers if each is not site.holder]
        return [each for each in others if site.holder is None or each.process.state.owner_pid != site.holder.pid]

    # Checks

    def _must_refuse(self, release):
        is_migrated = self._deploys_code and self.service.releases.model.in_force == Breaking.version
        return release is Retyped or (is_migrated and release is not Breaking)

    def _may_refuse(self, release):
        return self._must_refuse(release) or release in self._rewriting

    def excuses(self, worker, error):
        # A worker that has only heard of the refusal has a `MemberFailed` without a cause.
        is_refusal = isinstance(error, SchemaDiffers | ReplayDiffers | MachineDiffers | MemberFailed)
        if is_refusal and self._may_refuse(worker.release):
            worker.log(f"is refused with {type(error).__name__}")
            return True
        return False

    def after_batch(self, site):
        host = site.host
        if site.holder.release is Retyped and host.replay.is_verified() and host.machine.typed.schema.schema:
            raise InvariantError("T4", f"{site.holder} runs a class that does not fit the schema")

    def why_unsettled(self):
        return [*filter(None, map(self._why_unsettled, self.service.deployed_sites))]

    def _why_unsettled(self, site):
        able = [each for each in site.workers if not self._may_refuse(each.release)]
        if not able:
            self._add(site)
            return f"{site.host.id} has no worker"
        for worker in site.workers:
            if worker.is_frozen or not worker.is_open or worker.process.why_not_ready():
                return f"{worker} is not ready: {worker.process.failure or worker.process.why_not_ready()}"
        owner = site.holder
        if not owner or self._must_refuse(owner.release) or owner.process.owner.successor:
            return f"{owner} owns the member"
        for worker in able:
            is_waiting = worker.edition != owner.edition and worker.holds_up(owner)
            old = [each for each in site.workers if each.release is owner.release and each.holds_up(worker)]
            if is_waiting and not any(
                each.options == owner.options or each.release is not worker.release for each in old
            ):
                return f"{owner} owns the member, although nothing holds {worker} up"
        return None

    def finish(self):
        self.service.run(HEAD_START_S + self.service.timeout_s / 2)  # for a claim that is on its way
        self.service.settle()
        self.service.expect("H9", partial(why_untrue, self.service))
        self._launches = [site.launches for site in self.service.deployed_sites]

    def check(self):
        if self._launches != [site.launches for site in self.service.deployed_sites]:
            raise InvariantError("H11", "a member is handed over without a reason")


class Untyped(Workload):
    """After `Workers`, replaces their machine with one that is not typed, whose copies are restored in one piece."""

    @classmethod
    def prepare(cls, plan, rng):
        plan.machine = None
