"""Long procedures on three voters, which random rollouts seldom complete (contract T5, M16).

Nothing else goes wrong meanwhile, so they can also require that the members do no needless work.
"""

from unittest.mock import patch

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.errors import InvalidChange, StateDiffers
from quorate.raft.machines.session_commands import plain
from quorate.raft.members.releases import KINDS, ReleaseNote
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed.releases import evidence, rollout
from tests.deploys.deploys import CLEAN, CONTRADICTED, KILLED
from tests.deploys.drills.drill import Drill, status_of

WARNING_S = 2  # in place of a quarter of an hour with mixed releases
HEALS = 3  # contract M16


class Canaries(Drill):
    """One replica has other code for a while, and then the rest get it."""

    def __init__(self, service):
        super().__init__(service)
        service.enter_context(patch.object(rollout, "MIXED_WARNING_MS", 1000 * WARNING_S))
        service.enter_context(patch.object(evidence, "MAX_KEPT", 3))

    def mix_releases(self):
        service = self.service
        signals = self._signals
        began_s = service.now_s()
        self._hand_over()
        release = self._edited("tip")  # no result shows this edit, so only a digest can
        canary, *rest = self._rng.shuffle(self._replicas)
        self._roll([canary], release, CLEAN)
        signals.expect_status(others=[canary])
        self._send_garbage(canary)
        if not self._outcome(canary.host.transfer, None):
            raise InvariantError("T5", f"{canary.host.id} leads, although it has other code")
        self._hand_over()
        if self._leader() is canary:
            raise InvariantError("T5", f"{canary.host.id} is handed the leadership, although it has other code")
        warning = f"other code than the release in force on {canary.host.id} (it differs in function Shop.tip, label);"
        service.expect("T5", lambda: not signals.said(warning) and "nobody warns of the mixed releases", 3 * WARNING_S)
        service.run(service.timeout_s)
        self._check_canary(canary, release, service.now_s() - began_s)
        self._complete(self._roll(rest, release, CLEAN))
        self._check_switch(release)

    def _hand_over(self):
        if error := self._outcome(self._leader().host.transfer, None):
            raise InvariantError("L3", f"a holder could lead, but a transfer fails with {error!r}")

    def _send_garbage(self, sender):
        """Each kind of note is for the leader or for a follower, and is dropped if it is malformed (contract C4)."""
        nodes = [site.host.node for site in self._replicas if site is not sender]
        node = sender.host.node
        for kind in KINDS:
            note = ReleaseNote(node.id, node.term, kind, b"\x01")
            node.identity.sign(note)
            self.service.network.send(node.id, [(each.id, note) for each in nodes])
        self.service.expect("C4", lambda: [f"{n.id} drops nothing" for n in nodes if "malformed" not in n.dropped], 1)

    def _check_canary(self, canary, release, seconds):
        service = self.service
        signals = self._signals
        status = status_of(canary)
        labels = status["label"], status["own_label"], status_of(self._leader())["others"][canary.host.id]["label"]
        if labels != (None, str(release), str(release)) or status["mixed_s"] > seconds:
            raise InvariantError("T5", f"{seconds:.1f} s after it has got {release}, a canary reports {status}")
        replicas = len(self._replicas)
        work = {  # what was done, and a generous limit
            "fences": (len(signals.fences), 0),
            "messages": (signals.notes, 10 * len(self._calls) + 150 * seconds),
            "transfers": (status["transfers"], 2 + 2 * seconds),
            "transfers to holders": (sum(status_of(each)["transfers"] for each in self._replicas), status["transfers"]),
            "warnings": (len(signals.said("has had other code")), replicas * (seconds // WARNING_S)),
        }
        for what, (count, limit) in work.items():
            if count > limit:
                raise InvariantError("T5", f"a canary causes {count} {what} in {seconds:.1f} s")
        trail = list(self._leader().host.machine.inner.trail)
        problem = "a canary still shows what its own code has made"
        service.expect("T5", lambda: canary.host.machine.inner.trail[: len(trail)] != trail and problem, 5)

    def _check_switch(self, release):
        signals = self._signals
        signals.expect_status(others=())  # a replica applies nothing while it waits for a source that has stopped
        for words in ("timed out", "takes no commands", "other code has replayed"):
            if lines := signals.said(words):
                raise InvariantError("T5", f"in a rollout without faults, a member logs: {lines[0]}")
        announced = signals.said("is in force")
        if not 0 < len(announced) <= 2 * len(self._replicas) or any(str(release) not in each for each in announced):
            raise InvariantError("T5", f"the switch to {release} is logged as {announced}")
        if {status_of(site)["label"] for site in self._replicas} != {str(release)}:
            raise InvariantError("T5", f"the members do not report that {release} is in force")
        mark_index, _ = signals.fences[-1]
        stamps_ms = self._history.stamps_ms
        switch_index = min(index for index in self._history.switches if index > mark_index)
        waited_s = (stamps_ms[switch_index] - stamps_ms[mark_index]) / 1000
        self.service.log(f"writes have waited for {waited_s} s")
        if len(signals.fences) > 2 or waited_s > self.service.timeout_s:
            raise InvariantError("T5", f"a switch takes {len(signals.fences)} fences, of which the last {waited_s} s")


class Stalls(Drill):
    """Most replicas get a release, but cannot save the state. The last holder must carry on until they can."""

    def stall_a_switch(self):
        service = self.service
        self._is_gentle = False
        self._reseat(self._leader().host)
        holder = self._leader()
        release = self._edited("refactoring")
        others = [site for site in self._replicas if site is not holder]
        self._roll(others[:1], release, CLEAN)
        for site in others:
            site.host.failing_snapshots = 1.0
        self._restart({others[1]: release}, KILLED)
        service.expect("T5", lambda: not (self._has_switched() or self._signals.said("timed out")) and "a switch hangs")
        if not self._has_switched():
            self._check_carries_on(holder, others)
        for site in others:
            site.host.failing_snapshots = None
        self._await_switch(holder)
        self._complete(release)

    def _reseat(self, host):
        """Outside a rollout, the leader knows of no other holder, and yet it is not the last."""
        if isinstance(self._outcome(host.change, [Change(host.id, LEARNER)]), InvalidChange):
            raise InvariantError("T5", "the demotion of a leader is refused, although all replicas have its code")
        self._troubles.demoted.add(host.id)
        self.service.expect("M2", self._why_not_seated)

    def _has_switched(self):
        """A shrunk run may leave the failures out."""
        if self._history.in_force.code == self._current.code:
            return False
        mark_index, _ = self._signals.fences[-1]
        if sum(site.host.snapshot_index >= mark_index for site in self._replicas) < 2:
            raise InvariantError("T5", "the code has switched before a quorum has the state on disk")
        return True

    def _check_carries_on(self, holder, others):
        service = self.service
        host = holder.host
        began_s = service.now_s()
        error = self._outcome(host.propose, plain(self._ledger.new_command()))
        if error or service.now_s() > began_s + service.timeout_s:
            raise InvariantError("T5", f"after a switch has timed out, a write is late or fails: {error!r}")
        self._signals.expect_status(others)
        if any(status_of(site)["transfers"] for site in others):
            raise InvariantError("T5", "a replica fetches the state, although its own code has made the same")
        if not others[1].host.replay.why_not_ready():
            raise InvariantError("T5", "the last replica of a majority is ready before the switch")
        if not isinstance(self._outcome(host.change, [Change(host.id, LEARNER)]), InvalidChange):
            raise InvariantError("T5", "the demotion of the last holder is not refused")
        if error := self._outcome(host.change, [Change(others[0].host.id, VOTER, priority=0)]):
            raise InvariantError("T5", f"a change that keeps the holder fails with {error!r}")
        service.seen["switches that time out"] += 1

    def _await_switch(self, holder):
        """The leader tries again by itself, or as soon as it is to be removed."""
        is_asked = not self._has_switched() and self._rng.happens(0.5)
        if is_asked and not self._outcome(holder.host.change, [Change(holder.host.id, REMOVED)]):
            raise InvariantError("T5", "the last holder is removed before the switch")
        self.service.expect("T5", lambda: not self._has_switched() and "the switch is not tried again", 60)


class Outages(Drill):
    """All members are killed just after a write, and return with other code, so that it replays their logs."""

    def replay_with_other_code(self):
        self._is_gentle = False
        self._contradict_result()
        self._replay_without_holder()

    def _kill_after(self, method):
        """Return whether the write is left to a replay, because no snapshot has it."""
        service = self.service
        worker = self._leader().holder
        written = []

        async def write():
            number = len(self._calls) + 1
            await self._write(worker, method)
            written.append(number)

        worker.loop.spawn(write)
        service.expect("H3", lambda: not written and "a write has not returned")
        self._stop(service.workers, KILLED)
        _, index = self._history.commands[written[0]]
        return all(snapshot.index < index for site in self._replicas for snapshot, _ in site.host.disk.snapshots)

    def _contradict_result(self):
        service = self.service
        release = self._edited("pay")
        if self._kill_after("pay"):
            self._restart(dict.fromkeys(self._replicas, release), KILLED)
            service.expect("T5", self._why_not_refusing)
            steps = self._onlooker.steps
            service.run(5 * service.timeout_s)
            logged = self._signals.said("takes no commands")
            if self._why_not_refusing() or self._onlooker.steps > steps or len(logged) != len(self._replicas):
                raise InvariantError("T5", f"members that refuse a replay do not simply wait, and log {logged}")
        self._complete(release)

    def _why_not_refusing(self):
        reasons = {site.host.id: site.host.replay.why_not_ready() for site in self._replicas}
        return [f"{id} does not refuse a replay: {why}" for id, why in reasons.items() if CONTRADICTED not in why]

    def _replay_without_holder(self):
        """The only member that keeps the code returns once the others have given up on it."""
        late, *others = self._rng.shuffle(self._replicas)
        release = self._edited("tip")
        self._kill_after("tip")
        self._absent.add(late)
        self._replace(dict.fromkeys(others, release), KILLED)
        self._replace({late: self._current}, KILLED)
        self._complete(release)


class Heals(Drill):
    """One replica is corrupted again and again. It heals, until that would hide a lasting fault."""

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        plan.compare_ms = 600

    def __init__(self, service):
        super().__init__(service)
        self._victim = service.rng.fork("victim").pick(self._replicas)
        self._must_stop = False

    def corrupt_repeatedly(self):
        host = self._victim.host
        for count in range(1, HEALS + 1):
            if self._rng.happens(0.4):
                self._outcome(self._leader().host.transfer, host.id)
            host.notes.kept_state = b""
            self._corrupt(host)
            self.service.settle()
            said = self._signals.said
            counts = status_of(self._victim)["heals"], len(said("in the field junk")), len(said("Shop is in memory"))
            if counts != (count,) * 3 or b"junk" not in host.notes.kept_state:
                raise InvariantError("M16", f"{host.id} has healed {count} times, but counts, logs and keeps {counts}")

    def excuses(self, worker, error):
        return self._must_stop and worker.site is self._victim and isinstance(error, StateDiffers)

    def epilogue(self):
        site = self._victim
        self._must_stop = True
        site.host.machine.inner.junk = 1
        site.host.machine.captures.note_corruption()

        def why_not_stopped():
            self._leader().host.propose(plain(self._ledger.new_command()), lambda *_: None)
            return site.workers and f"{site.host.id} has diverged for a fourth time, and does not stop"

        self.service.expect("M16", why_not_stopped, 10)
