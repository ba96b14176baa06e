"""Drills without load or random delays, so that each step of a switch can be timed (contract T4, T5).

Each drill begins and ends with one release on all replicas.
"""

from contextlib import contextmanager
from unittest.mock import patch

from quorate import MemberFailed
from quorate.actors.errors import SchemaDiffers
from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
from quorate.raft.members.releases import ReleaseNote
from quorate.raft.members.state_transfer import StateChunk
from quorate.raft.messages import TimeoutNow
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.cluster_setting import MODEL
from quorate.transport_sim.world.network import NetworkConditions
from quorate.typed.releases.entries import Seal, backwards
from tests.deploys.deploys import CLEAN, CONTRADICTED, KILLED
from tests.deploys.drills.drill import Drill, status_of

PROMPT = 0.15  # in election timeouts: several round trips and snapshots, but less than the period of reports
SOON = 25  # likewise, where elections or restarts take most of the time
LATENCY_US = 100


class TimedDrills(Drill):
    """A script gets the leader and the other replicas, and returns the last release. Times are in election timeouts."""

    witnesses = ("n3",)  # so the leader is the last holder once its peer has other code
    snapshot_entries = 10_000

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        plan.busy = 0
        plan.storage = MODEL
        plan.witnesses = cls.witnesses
        plan.config |= {"snapshot_entries": cls.snapshot_entries, "snapshot_chunk_bytes": 1 << 18}

    def _perform(self, script):
        service = self.service
        service.cluster.setting.sliced_work = 0
        service.network.network_conditions = NetworkConditions(usual_us=LATENCY_US)
        self._is_gentle = False
        self._call("pay")
        leader = self._leader()
        others = self._rng.shuffle([each for each in self._replicas if each is not leader])
        release = script(self, leader, *others)
        self._complete(release)
        self._signals.expect_status(others=())

    def _start_calls(self):
        """The drills make their own."""

    def _run(self, timeouts, is_done):
        until_us = self.service.scheduler.now_us + int(timeouts * self.service.cluster.timeout_us)
        return is_done() or self.service.scheduler.run_until(until_us, is_done)

    def _within(self, timeouts, what, is_done):
        if not self._run(timeouts, is_done):
            raise InvariantError("T5", f"{what} takes more than {timeouts} election timeouts")

    def _never(self, timeouts, complaint, has_happened):
        if self._run(timeouts, has_happened):
            raise InvariantError("T5", complaint)

    def _call(self, method, timeouts=SOON):
        worker = self._leader().holder
        answered = len(self._history.results)
        worker.loop.spawn(lambda: self._write(worker, method))
        self._within(timeouts, "a write", lambda: len(self._history.results) > answered)
        index = self._history.commit_index
        logs = [site.host.node.log for site in self._replicas]
        self._within(SOON, "replicating a write", lambda: all(log.commit_index >= index for log in logs))

    def _start(self, site, release):
        """Kill a replica, and start it again at once."""
        for worker in site.workers:
            worker.kill()
        site.release = release.machine
        site.keywords["release"] = release.label
        site.start()

    def _deploy(self, site, release):
        self._start(site, release)
        self._within(SOON, "a start", lambda: not site.host.replay.why_not_ready())
        return release

    def _deploy_certain(self, site, release):
        self._deploy(site, release)
        # After a slow snapshot, the leader would log no routine seals.
        with patch.object(SnapshotScheduler, "is_short", lambda _: True):
            self._within(SOON, "confirming the state of a canary", lambda: not status_of(site)["provisional"])
        return release

    def _depose(self, holder, heir):
        holder.holder.kill()
        self._within(SOON, "an election", lambda: heir.host.node.leading)

    def _is_in_force(self, release):
        return lambda: self._history.in_force.code == release.code

    def _await_fence(self, timeouts=SOON):
        count = len(self._signals.fences)
        self._within(timeouts, "sealing a fence", lambda: len(self._signals.fences) > count)

    def _await_refusal(self, site, words):
        self._within(SOON, "a refusal", lambda: words in site.host.replay.why_not_ready())

    @contextmanager
    def _losing(self, kind, *senders):
        network = self.service.network
        hold = network.hold([(site.host.id, id) for site in senders for id in self.service.deployed], [kind])
        hold.kind = "drop"
        yield
        network.release(hold)


class Handovers(TimedDrills):
    """Three voters pass the state and the leadership around."""

    witnesses = ()
    snapshot_entries = 6

    def elect_canary(self, leader, canary, other):
        """It hands the leadership back, even while it fetches. If that keeps failing, its own code takes over."""
        release = self._deploy(canary, self._edited("refactoring", "new query"))
        with self._losing(StateChunk, leader, other):
            self._cause_fetch(canary, release.queries[-1])
            self._outcome(leader.host.transfer, canary.host.id)
            self._within(2 * PROMPT, "handing back", lambda: leader.host.node.leading or other.host.node.leading)
        with self._losing(TimeoutNow, canary):
            self._outcome(self._leader().host.transfer, canary.host.id)
            self._never(2, "a canary takes over without trying each holder", self._is_in_force(release))
            self._within(3, "taking over from holders that cannot lead", self._is_in_force(release))
            self._never(1, "the code switches back to replicas that cannot lead", self._is_in_force(self._current))
        return self._current

    def _cause_fetch(self, canary, query):
        worker = canary.holder
        for _ in range(3):  # a routine seal may confirm the state first, but only once a second
            self._call("tip")
            worker.loop.spawn(lambda: self._read(worker, query))
            if self._run(PROMPT, lambda: canary.host.replay.is_replacing):
                return
        raise InvariantError("T5", "a canary fetches no state for a query that only it can answer")

    def silence_source(self, leader, canary, other):
        """A replica whose result differs turns to the next source."""
        self._deploy_certain(canary, self._edited("pay"))
        with self._losing(StateChunk, other):
            self._call("pay")
            transfers = status_of(canary)["transfers"]
            self._within(8, "a transfer from the second source", lambda: status_of(canary)["transfers"] > transfers)
        return self._current

    def roll_back_field(self, leader, first, second):
        """Replicas that lack a field in force take over again, and must get their snapshots from a holder."""
        release = self._deploy(first, self._edited("field"))
        self._call("tip")
        self._start(second, release)
        self._await_fence()
        self._within(2 * PROMPT + 0.25, "a switch", self._is_in_force(release))
        self._within(PROMPT, "handing over", lambda: first.host.node.leading or second.host.node.leading)
        self._start(second if self._leader() is first else first, self._current)
        self._await_fence()
        self._within(1, "a switch back", self._is_in_force(self._current))
        return self._current

    def digest_slowly(self, leader, first, second):
        """A state has grown so much that its digest outlasts the usual timeout of a fence."""
        release = self._deploy_certain(first, self._edited("refactoring"))
        hooks = leader.host.replay.typed.inner
        trial = hooks.trial
        rests_ms = [int(4000 * self.service.timeout_s)]

        def read_slowly():
            if rests_ms and not leader.host.node.may_propose():
                leader.host.slicer.linger(rests_ms.pop())
            yield from trial()

        with patch.object(hooks, "trial", read_slowly):
            self._start(second, release)
            self._await_fence(timeouts=6)
            self._within(PROMPT, "a switch after a slow digest", self._is_in_force(release))
        return release

    def differ_at_fence(self, leader, first, second):
        """Only the seal of the fence shows that a canary's state is wrong, so it fetches one before it takes over."""
        release = self._deploy_certain(first, self._edited("tip"))
        with patch.object(SnapshotScheduler, "is_short", lambda _: False):  # no routine seals
            self._call("tip")
            self._start(second, release)
            self._within(SOON, "a switch to replicas whose states are wrong", self._is_in_force(release))
        return release

    def keep_busy(self, leader, canary, other):
        """A canary that is never certain of its last entry still compacts its log."""
        self._deploy(canary, self._edited("refactoring"))
        leader.host.snapshot_us = self.service.cluster.timeout_us // 3  # so large a state gets no routine seals
        for _ in range(5 * self.snapshot_entries):
            self._call("tip")
        index = leader.host.node.log.last_index - 4 * self.snapshot_entries
        self._within(4, "compacting the log of a canary", lambda: canary.host.snapshot_index >= index)
        leader.host.snapshot_us = None
        return self._current


class Successions(TimedDrills):
    """The last holder is to leave, and its heir may be unable to take over."""

    def excuses(self, worker, error):
        return self._releases[worker.release].migrates and isinstance(error, SchemaDiffers | MemberFailed)

    def object_to_migration(self, holder, heir):
        """A `migrate` that fails stops a member that is starting. One that has been ready keeps voting."""
        release = self._edited("migration")
        self._call("audit")
        self._start(heir, release)
        self._within(SOON, "refusing a release", lambda: not heir.workers)
        self._deploy(heir, self._current)
        self._call("tip")
        self._deploy(heir, release)
        self._call("audit")
        holder.host.hand_over_code()
        self._await_refusal(heir, "migrate")
        self._never(3.5, "a refusal ends by itself", lambda: not heir.host.replay.why_not_ready())
        if holder.host.hand_over_code():
            raise InvariantError("T5", "a holder that stops waits for a switch that is refused")
        if len(lines := self._signals.said("cannot take over")) != 1:
            raise InvariantError("T4", f"an objection is logged as {lines}")
        holder.host.cancel_stop()
        self._call("tip", timeouts=1)
        holder.host.hand_over_code()
        self._within(1, "a switch after the data is corrected", self._is_in_force(release))
        self._deploy(holder, self._current)
        return self._current

    def save_slowly(self, holder, heir):
        """The switch waits while any replica may yet save the state, however late."""
        release = self._deploy(heir, self._edited("refactoring"))
        self._call("tip")
        for site in holder, heir:
            site.host.snapshot_us = 4 * self.service.cluster.timeout_us
        holder.host.hand_over_code()
        self._within(SOON, "giving up a fence", lambda: self._signals.said("timed out"))
        for site in holder, heir:
            site.host.snapshot_us = None
        self._within(SOON, "a switch with slow snapshots", self._is_in_force(release))
        holder.host.cancel_stop()
        return release

    def fail_to_read(self, holder, heir):
        """The next release may be the fix for a state that cannot be saved, so it needs no snapshot."""
        release = self._deploy_certain(heir, self._edited("refactoring"))

        def unreadable():
            yield from ()
            raise TypeError("a field holds a value of another type")

        heir.host.failing_snapshots = 1.0
        with patch.object(heir.host.replay.typed.inner, "digested", unreadable), self._losing(ReleaseNote, heir):
            self._call("tip")
            self._depose(holder, heir)
            self._await_fence(timeouts=2.5)
            self._within(PROMPT, "a switch from a state that cannot be saved", self._is_in_force(release))
        heir.host.failing_snapshots = None
        mark_index, _ = self._signals.fences[-1]
        self._within(SOON, "saving the state at last", lambda: heir.host.snapshot_index >= mark_index)
        self._deploy(holder, release)
        return release


class Windows(TimedDrills):
    """The last holder dies, and its heir has run the last command with other code."""

    def contradict_digest(self, holder, heir):
        """A seal in the log refuses a replay, even after a restart."""
        release = self._deploy_certain(heir, self._edited("tip"))
        with self._losing(StateChunk, holder):
            self._call("tip")
            self._within(SOON, "noticing a wrong state", lambda: heir.host.replay.is_replacing)
            self._within(SOON, "a seal", lambda: isinstance(next(backwards(heir.host.node.log))[1], Seal))
            self._depose(holder, heir)
        heir.host.notes.replace(b"")  # as a power failure may
        self._start(heir, release)
        self._await_refusal(heir, "changes the field trail")
        self._deploy(holder, self._current)
        return self._current

    def restore_slowly(self, holder, heir):
        """A holder that restores its state is worth any wait."""
        self._replace({holder: self._current}, CLEAN)  # so that it has a snapshot
        self._deploy(heir, self._edited("refactoring"))
        self._call("tip")
        self._depose(holder, heir)
        holder.host.restoring_us = 1000
        self._start(holder, self._current)
        holder.host.restorer.prolong(12 * self.service.cluster.timeout_us)
        fences = len(self._signals.fences)
        self._never(11, "a leader gives up on a holder that it hears", lambda: len(self._signals.fences) > fences)
        holder.host.restoring_us = None
        return self._deploy(holder, self._current)

    def contradict_result(self, holder, heir):
        """Only the holder has recorded a result. Even once it is gone, the replay needs the user's consent."""
        release = self._deploy_certain(heir, self._edited("pay"))
        with self._losing(ReleaseNote, holder), self._losing(StateChunk, holder):
            self._call("pay")
            self._depose(holder, heir)
        self._start(holder, release)
        self._await_refusal(heir, CONTRADICTED)
        self._stop(holder.workers, KILLED)
        self._never(4, "a leader forgets a record", self._is_in_force(release))
        self._history.results.popitem()  # the user gives it up
        holder.accept_changes = ("results",)
        self._deploy(holder, release)
        holder.accept_changes = ()
        return release
