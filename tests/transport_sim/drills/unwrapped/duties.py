"""Steps for a cluster without random faults, in which a leader's own entries can be timed."""

from __future__ import annotations

from typing import Any

from quorate.raft.entries import COMMAND
from quorate.raft.machines.session_commands import MACHINE, SCHEMA
from quorate.raft.messages import Message
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.network import Hold
from quorate.transport_sim.world.programs import LATEST

from .cluster import UnwrappedHost
from .operator import Operator

# In election timeouts.
PROMPT = 0.2
MINUTE = 12  # shortened, so that the five seconds between requested comparisons become one timeout


class Duties(Operator):
    """Times are in election timeouts."""

    def calm_down(self) -> None:
        self.cluster.calm_down()
        self.keep_log()

    def begin(self, release: type[Any], level: int = LATEST) -> list[UnwrappedHost]:
        self.calm_down()
        self.bootstrap(release, level)
        self.await_agreement()
        return self.by_role()

    def rest_under(self, leader: UnwrappedHost) -> None:
        self.cluster.expect("P1", "no leader is elected", self.cluster.leader)
        self.cluster.run(1)
        self.elect(leader)
        self.fall_quiet()

    def by_role(self) -> list[UnwrappedHost]:
        return sorted(self.rng.shuffle(self.cluster.replicas), key=lambda host: host is not self.cluster.leader())

    def hold(self, kind: type[Message], sender: UnwrappedHost) -> Hold:
        return self.cluster.network.hold([(sender.id, id) for id in self.cluster.hosts], (kind,))

    def stamps_ms(self, kind: int) -> list[int]:
        entries = [each for each, _ in self.cluster.committed if each.kind == COMMAND and each.data[0] == kind]
        if kind in (SCHEMA, MACHINE):  # a request for a poll may repeat one that is in flight, which has no effect
            return list({each.data: each.stamp_ms for each in entries}.values())
        return [each.stamp_ms for each in entries]

    def expect_entries(self, promise: str, kind: int, count: int, timeouts: float) -> None:
        known = len(self.stamps_ms(kind))
        self.cluster.run(timeouts)
        if (found := len(self.stamps_ms(kind)) - known) != count:
            raise InvariantError(promise, f"{timeouts} timeouts bring {found} entries of kind {kind}, not {count}")
