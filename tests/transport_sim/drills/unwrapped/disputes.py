"""Stories in which replicas differ, and their reports reach the leader one at a time (contract M16)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any
from unittest.mock import Mock

from quorate.raft.errors import StateDiffers
from quorate.raft.machines.session_commands import EXPECT, VERDICT, compare
from quorate.raft.members.checksum_comparison import ChecksumReport
from quorate.raft.members.state_comparison import DigestReport
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.programs import LATEST

from .client import encoded
from .cluster import UnwrappedHost
from .duties import PROMPT, Duties
from .machines import Unnamed, Visits


class Disputes(Duties):
    """Each public method is one life."""

    def split_untyped(self) -> None:
        """Without a majority, all who differ are reported. Only its own report clears a member."""
        leader, first, second = self._begin_dispute(Unnamed)
        self._compare(1, 2)
        self._hear(first, 0, [leader, first])
        self._hear(second, 0, [leader, first, second])
        self._reconcile(verdicts=0)
        first.may_stop = StateDiffers
        self._compare(1, 0)
        self._hear(first, 0, [leader, first])
        self._hear(second, 1, [first])

    def split_typed(self) -> None:
        """Without a majority, the leader's state decides, once all whom it hears have reported."""
        leader, first, second = self._begin_dispute(Visits)
        checksums = leader.sessions.typed.checksums
        checksums.report = logged = Mock(wraps=checksums.report)
        self._compare(1, 2)
        self._hear(first, 0, [])
        self._hear(second, 1, [first, second])
        if leader.why_not_ready() or not first.why_not_ready() or logged.call_count != 1:
            raise InvariantError("M16", "a dispute is not logged once, or leaves the wrong members ready")
        self._reconcile(verdicts=1)
        second.kill()
        self.cluster.run(2)
        self._compare(1, 0)
        self._hear(first, 1, [first])
        self._compare(0, 0)
        self._hear(first, 1, [])

    def split_results(self, level: int) -> None:
        """Results that differ mark a member at level 6. Later they call for one verdict on the states instead."""
        _, first, second = self._begin_dispute(Visits, level)
        for host in self._hosts:  # neither may prevent that comparison
            host.sessions.state.every_ms = 0
            host.sessions.state.is_cheap = lambda: False
        second.kill()
        first.machine._inside.has_quirk = True
        self.client.call(encoded("quirk"))
        is_marked = level == 6
        self._expect_entries("M16", VERDICT, 1 if is_marked else 2, 4)
        self._compare(0, 0)
        self._hear(first, int(is_marked), [first] if is_marked else [])

    def split_before_upgrade(self) -> None:
        """A difference between digests is forgotten when the first tables agree."""
        leader, first, second = self._begin_dispute(Visits, 5)
        for host in leader, first:
            host.level = LATEST
            host.restart()
        self._rest_under(leader)
        self._compare(1, 0)
        self._hear(first, 0, [leader, first])
        first.machine.total = 0
        self._hold(DigestReport, first)
        second.level = LATEST
        second.restart()
        self.settle()
        self._compare(0, 0)
        self._hear(first, 0, [])

    def _reconcile(self, verdicts: int) -> None:
        """Make the states equal. A late report of an earlier difference must then change nothing."""
        _, first, second = self._hosts
        self._compare(0, 0)
        self._hear(first, verdicts, [second])
        self._hear(second, 0, [])
        self._compare(0, 3)
        self._hear(first, 0, [])
        late = self._reports[second]
        late.links = ()  # it keeps what it has, and takes no more
        self._compare(0, 0)
        self._hear(second, 0, [])
        self.cluster.network.release(late)
        self._hear(first, 0, [])

    def _begin_dispute(self, release: type[Any], level: int = LATEST) -> list[UnwrappedHost]:
        self._begin(release, level)
        self._hosts = self.cluster.replicas[::-1]  # so that the order of the members does not favour the leader
        self._rest_under(self._hosts[0])
        return self._hosts

    def _compare(self, *totals: int) -> None:
        """Give the followers these totals, where the leader has 0, and hold back their next reports."""
        leader, *followers = self._hosts
        self.story.append(f"{followers} have the totals {totals}")
        self._reports = {}
        for host, total in zip(followers, totals, strict=True):
            host.machine.total = total
            self._reports[host] = self.cluster.network.hold([(host.id, leader.id)], (ChecksumReport, DigestReport))
        self.client.propose(compare())
        self._expect_entries("M16", VERDICT, 0, 3 * PROMPT)

    def _hear(self, host: UnwrappedHost, verdicts: int, diverged: list[UnwrappedHost]) -> None:
        leader = self._hosts[0]
        reports = self._reports[host]
        reports.packets *= 3  # duplicates must change nothing
        self.cluster.network.release(reports)
        self._expect_entries("M16", VERDICT if leader.sessions.compares_checksums else EXPECT, verdicts, 3 * PROMPT)
        found = {*leader.sessions.state.diverged, *getattr(leader.node.extensions.get(ChecksumReport), "diverged", ())}
        if found != {each.id for each in diverged}:
            raise InvariantError("M16", f"after hearing {host}, the leader reports {sorted(found)}, not {diverged}")


# The numbers of replicas, and their lives.
DISPUTES: tuple[tuple[int, Callable[[Disputes], None]], ...] = (
    (3, Disputes.split_untyped),
    (3, Disputes.split_typed),
    (3, partial(Disputes.split_results, level=6)),
    (3, partial(Disputes.split_results, level=LATEST)),
    (3, Disputes.split_before_upgrade),
)
