"""Stories without random faults, which hold a leader's own entries to their times (contract M15, M16, T4)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import pairwise
from typing import Any

from quorate.raft.entries import COMMAND
from quorate.raft.errors import StateDiffers
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import CHECK, COMPARE, EXPECT, MACHINE, SCHEMA
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.members.schema_changes import SchemaNote
from quorate.raft.members.state_comparison import DigestReport
from quorate.raft.messages import Message, TimeoutNow
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.network import Hold
from quorate.transport_sim.world.programs import LATEST

from .client import encoded
from .cluster import TIMEOUT_US, UnwrappedHost, names_machine
from .machines import Migrating, Unnamed, Visits, tally
from .operator import QUIET_TIMEOUTS, Operator

# In election timeouts.
PROMPT = 0.2
MINUTE = 12  # shortened, so that the five seconds between requested comparisons become one timeout


class Duties(Operator):
    """Each public method is one drill."""

    def compare_on_time(self) -> None:
        """States are compared a minute after the first write, or after enough entries, and never without a cause."""
        self.cluster.compare_ms = MINUTE * TIMEOUT_US // 1000
        leader, follower, _ = self._begin(Unnamed)
        self._expect_entries("M16", COMPARE, 1, 2 * MINUTE + 1)
        for _ in range(2):
            self.client.add()
            self._expect_entries("M16", COMPARE, 0, MINUTE / 2 - PROMPT)
        self._expect_entries("M16", COMPARE, 1, 2)
        follower.restart()
        self._expect_entries("M16", COMPARE, 1, 3)
        if follower.machine.captures != 2:
            raise InvariantError("M16", f"{follower} does not skip just the old comparisons of its log")
        leader.sessions.state.every_entries = 4
        known = len(self._stamps_ms(COMPARE))
        for _ in range(10):
            self.client.add()
        if len(self._stamps_ms(COMPARE)) != known + 2:
            raise InvariantError("M16", "the states are not compared after every four entries")
        leader.sessions.state.is_cheap = lambda: False
        follower.restart()
        self._expect_entries("M16", COMPARE, 0, 3)

    def fail_often(self) -> None:
        """Commands keep failing. The comparisons and snapshots that they cause keep their distance."""
        self.cluster.compare_ms = MINUTE * TIMEOUT_US // 1000
        leader, *_ = self._begin(Visits)
        self.cluster.run(2)
        known = len(self._stamps_ms(COMPARE))
        begun = leader.disk.snapshots_begun
        for _ in range(8):
            self.client.call(encoded("fail"))
            self.cluster.run(0.3)
        gaps = [round(1000 * (b - a) / TIMEOUT_US, 1) for a, b in pairwise(self._stamps_ms(COMPARE)[known:])]
        snapshots = leader.disk.snapshots_begun - begun
        if (gaps, snapshots) != ([1, 1], 3):
            raise InvariantError("M16", f"failures cause {snapshots} snapshots, and comparisons {gaps} timeouts apart")
        self.fall_quiet()
        begun = leader.disk.snapshots_begun
        for _ in range(5):
            self.client.visit()
            self.cluster.run(0.3)
        if leader.disk.snapshots_begun != begun:
            raise InvariantError("M16", "the snapshots outlast the failures")

    def check_on_time(self) -> None:
        """Results are compared a second after a write, and a second after an election if there are any."""
        first, second, _ = self._begin(Visits)
        self._rest_under(second)
        if self._stamps_ms(CHECK):
            raise InvariantError("M16", "results are compared before there are any")
        for successors in [], [first], [second, first]:
            self.client.visit()
            for host in successors:
                self._expect_entries("M16", CHECK, 0, 2 * PROMPT)
                self.elect(host)
            self._expect_entries("M16", CHECK, 0, 1 - PROMPT)
            self._expect_entries("M16", CHECK, 1, 2 * PROMPT)
        for host in second, first:
            self.elect(host)
            self._expect_entries("M16", CHECK, 1, 1 + PROMPT)
        self.client.visit()
        self.cluster.run(1 - PROMPT)
        self._hold(TimeoutNow, first)
        self.elect(second)
        self._expect_entries("M16", CHECK, 1, 4)

    def save_if_safe(self, level: int) -> None:
        """No extra snapshot may lose shared references (below level 5) or seal a skipped command (below level 6)."""
        leader, follower = self._begin(Visits, level)
        known = encoded("quirk")
        unknown = known.replace(b"quirk", b"other")
        for command, first_level in (known, 5), (unknown, 6):
            self.client.call(command)
            index = leader.node.log.applied_index
            follower.restart()
            self.cluster.run(7)  # longer than the rest between two idle snapshots
            for host in leader, follower:
                if (host.disk.saving_index >= index) != (level >= first_level):
                    raise InvariantError("T5", f"idle after entry {index}, {host} has saved {host.disk.saving_index}")
        if bool(self._stamps_ms(COMPARE)) != (level >= 5):
            raise InvariantError("M16", "a start must cause a comparison from level 5 on, and only then")
        self.client.call(known)
        actor: Any = leader.actor
        if actor.behaviour.take_last_snapshot() != (level >= 5):
            raise InvariantError("T5", "a stop must wait for a snapshot from level 5 on, and only then")

    def await_addition(self) -> None:
        """Members wait two timeouts for a silent replica. Its response adds the machine once, even if duplicated."""
        cluster = self.cluster
        *_, late = self._begin(KeyValue)
        self.deploy(Visits, cluster.replicas)
        late.kill()
        cluster.run(QUIET_TIMEOUTS, lambda: cluster.leader() is not None)
        leader, *_ = self._by_role()
        responses = self._hold(MachineNote, late)
        late.restart()
        for timeouts, is_ready in (2 - PROMPT, False), (2 * PROMPT, True):
            cluster.run(timeouts)
            if bool(leader.why_not_ready()) == is_ready:
                raise InvariantError("C12", f"{leader} does not wait two timeouts for its machine")
        responses.packets.clear()
        cluster.run(5)
        if not 9 <= len(responses.packets) <= 11:
            raise InvariantError("C12", f"{leader} polls {len(responses.packets)} times in five timeouts")
        known = len(cluster.committed)
        cluster.network.release(responses)
        cluster.run(PROMPT)
        if sum(names_machine(entry) for entry, _ in cluster.committed[known:]) != 1:
            raise InvariantError("C12", f"{leader} does not add the machine exactly once")

    def judge_during_transfer(self, succeeds: bool) -> None:
        """The digests differ while the leader may append nothing. It owes the verdict for as long as it leads."""
        network = self.cluster.network
        leader, victim, other = self._begin(Unnamed)
        victim.machine.total += 1
        victim.may_stop = StateDiffers
        reports = self._hold(DigestReport, victim)
        other.restart()
        self._expect_entries("M16", COMPARE, 1, 1)
        transfer = self._hold(TimeoutNow, leader)
        self.elect(other)
        network.release(reports)
        self.cluster.run(PROMPT)
        if leader.sessions.state.diverged != (victim.id,):
            raise InvariantError("M16", f"{leader} reports {leader.sessions.state.diverged} as diverged")
        if succeeds:
            network.release(transfer)
        else:
            self._expect_entries("M16", EXPECT, 1, 3)
        self.fall_quiet()

    def begin_during_transfer(self, release: type[Any]) -> None:
        """A first leader may append nothing for a while. Its setup still precedes the first call."""
        self._calm_down()
        for host in self.cluster.replicas:
            host.release = release
            host.restart()
        self.cluster.run(QUIET_TIMEOUTS, lambda: self.cluster.leader() is not None)
        leader, follower, _ = self._by_role()
        self._hold(TimeoutNow, leader)
        self.elect(follower)
        self.client.call(b"")
        self.settle()
        version = leader.sessions.version
        if not leader.store.quota_bytes or version.in_force < version.newest or version.raised_index:
            raise InvariantError("M15", "a new cluster lacks its quota, or does not begin at the newest version")

    def poll_afresh(self) -> None:
        """Polls become rare, no response outlasts its poll, and the last response raises the version at once."""
        leader, first, second = self._begin(tally(1, 1))
        self.deploy(tally(1, 2), self.cluster.replicas)
        responses = self._hold(MachineNote, second)
        self.settle()
        self.elect(leader)
        self.cluster.run(1)
        responses.packets.clear()
        self._expect_entries("M15", MACHINE, 0, QUIET_TIMEOUTS)
        if not 0 < len(responses.packets) < QUIET_TIMEOUTS / 2:
            raise InvariantError("M15", f"{leader} does not back off: it polls {len(responses.packets)} times")
        last = self._hold(MachineNote, first)
        self.cluster.expect("M15", f"{leader} does not poll", lambda: last.packets, QUIET_TIMEOUTS)
        for count, hold in enumerate((responses, last)):
            self.cluster.network.release(hold)
            self._expect_entries("M15", MACHINE, count, PROMPT)

    def await_class(self) -> None:
        """A follower's new class is announced at once. A leader with that class waits for a member that it hears."""
        _, first, late = self._begin(Visits)
        self.cluster.run(2)
        for release in Migrating, Visits:
            self.deploy(release, [first])
            self._expect_entries("T4", SCHEMA, 1, 1)
        self.deploy(Migrating, self.cluster.replicas)
        late.kill()
        self.cluster.expect("P1", "no leader is elected", self.cluster.leader)
        responses = self._hold(SchemaNote, late)
        late.restart()
        self._expect_entries("T4", SCHEMA, 0, QUIET_TIMEOUTS)
        if len(responses.packets) > 3 * QUIET_TIMEOUTS:
            raise InvariantError("T4", f"{late} does not back off: it sends {len(responses.packets)} notes")
        self.cluster.network.release(responses)
        self._expect_entries("T4", MACHINE, 1, PROMPT)

    def _calm_down(self) -> None:
        self.cluster.calm_down()
        self._keep_log()

    def _begin(self, release: type[Any], level: int = LATEST) -> list[UnwrappedHost]:
        self._calm_down()
        self.bootstrap(release, level)
        self._await_agreement()
        return self._by_role()

    def _rest_under(self, leader: UnwrappedHost) -> None:
        self.cluster.expect("P1", "no leader is elected", self.cluster.leader)
        self.cluster.run(1)
        self.elect(leader)
        self.fall_quiet()

    def _by_role(self) -> list[UnwrappedHost]:
        return sorted(self.rng.shuffle(self.cluster.replicas), key=lambda host: host is not self.cluster.leader())

    def _hold(self, kind: type[Message], sender: UnwrappedHost) -> Hold:
        return self.cluster.network.hold([(sender.id, id) for id in self.cluster.hosts], (kind,))

    def _stamps_ms(self, kind: int) -> list[int]:
        entries = [each for each, _ in self.cluster.committed if each.kind == COMMAND and each.data[0] == kind]
        if kind in (SCHEMA, MACHINE):  # a request for a poll may repeat one that is in flight, which has no effect
            return list({each.data: each.stamp_ms for each in entries}.values())
        return [each.stamp_ms for each in entries]

    def _expect_entries(self, promise: str, kind: int, count: int, timeouts: float) -> None:
        known = len(self._stamps_ms(kind))
        self.cluster.run(timeouts)
        if (found := len(self._stamps_ms(kind)) - known) != count:
            raise InvariantError(promise, f"{timeouts} timeouts bring {found} entries of kind {kind}, not {count}")


# The numbers of replicas, and their drills.
DUTIES: tuple[tuple[int, Callable[[Duties], None]], ...] = (
    (3, Duties.compare_on_time),
    (1, Duties.fail_often),
    (3, partial(Duties.judge_during_transfer, succeeds=False)),
    (3, partial(Duties.judge_during_transfer, succeeds=True)),
    (3, partial(Duties.begin_during_transfer, release=KeyValue)),
    (3, partial(Duties.begin_during_transfer, release=tally(1, 2))),
    (3, Duties.poll_afresh),
    (3, Duties.await_class),
    (3, Duties.check_on_time),
    (3, Duties.await_addition),
    *[(2, partial(Duties.save_if_safe, level=level)) for level in (4, 5, 6)],
)
