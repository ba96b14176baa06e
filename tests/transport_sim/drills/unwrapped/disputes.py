"""Steps that make replicas differ, and pass their reports to the leader one at a time."""

from __future__ import annotations

from typing import Any

from quorate.raft.machines.session_commands import EXPECT, VERDICT, compare
from quorate.raft.members.checksum_comparison import ChecksumReport
from quorate.raft.members.state_comparison import DigestReport
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.programs import LATEST

from .cluster import UnwrappedHost
from .duties import PROMPT, Duties


class Disputes(Duties):
    """`begin_dispute` comes first."""

    def reconcile(self, verdicts: int) -> None:
        """Make the states equal. A late report of an earlier difference must then change nothing."""
        _, first, second = self.hosts
        self.compare(0, 0)
        self.hear(first, verdicts, [second])
        self.hear(second, 0, [])
        self.compare(0, 3)
        self.hear(first, 0, [])
        late = self._reports[second]
        late.links = ()  # it keeps what it has, and takes no more
        self.compare(0, 0)
        self.hear(second, 0, [])
        self.cluster.network.release(late)
        self.hear(first, 0, [])

    def begin_dispute(self, release: type[Any], level: int = LATEST) -> list[UnwrappedHost]:
        self.begin(release, level)
        self.hosts = self.cluster.replicas[::-1]  # so that the order of the members does not favour the leader
        self.rest_under(self.hosts[0])
        return self.hosts

    def compare(self, *totals: int) -> None:
        """Give the followers these totals, where the leader has 0, and hold back their next reports."""
        leader, *followers = self.hosts
        self.story.append(f"{followers} have the totals {totals}")
        self._reports = {}
        for host, total in zip(followers, totals, strict=True):
            host.machine.total = total
            self._reports[host] = self.cluster.network.hold([(host.id, leader.id)], (ChecksumReport, DigestReport))
        self.client.propose(compare())
        self.expect_entries("M16", VERDICT, 0, 3 * PROMPT)

    def hear(self, host: UnwrappedHost, verdicts: int, diverged: list[UnwrappedHost]) -> None:
        leader = self.hosts[0]
        reports = self._reports[host]
        reports.packets *= 3  # duplicates must change nothing
        self.cluster.network.release(reports)
        self.expect_entries("M16", VERDICT if leader.sessions.compares_checksums else EXPECT, verdicts, 3 * PROMPT)
        found = set(leader.sessions.state.diverged)
        if found != {each.id for each in diverged}:
            raise InvariantError("M16", f"after hearing {host}, the leader reports {sorted(found)}, not {diverged}")
