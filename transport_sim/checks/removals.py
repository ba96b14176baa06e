"""Checks that no current member believes it was removed (contract M13)."""

from __future__ import annotations

from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .invariants import Checker


class Removals:
    """Raises `InvariantError` if a node considers itself removed but is in every committed configuration."""

    def __init__(self, checker: Checker) -> None:
        self._checker = checker

    def turn_ended(self, host: Host) -> None:
        node = host.node
        if not node.identity.removal.was_notified or not node.identity.removal.is_known:
            return
        since = node.log.configurations.newest_index
        committed = [self._checker.memberships.at(since), *self._checker.memberships.since(since)]
        incarnation = host.disk.incarnation
        if all(
            host.id in membership.members and membership.incarnations.get(host.id, incarnation) == incarnation
            for membership in committed
        ):
            raise InvariantError(
                "M13",
                f"{host.id} considers itself removed, "
                f"but is a member in every configuration committed since entry {since}",
            )
