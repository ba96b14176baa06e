"""The promise about removed members (contract M13), checked after every event: no member considers itself removed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from transport_sim.world.checker_state import InvariantError

from .invariants import Checker

if TYPE_CHECKING:
    from transport_sim.world.host import Host


class Removals:
    """Checks nodes that consider themselves removed; `turn_ended` raises `InvariantError` if one is still a member.

    Args:
        checker: knows what is committed.
    """

    def __init__(self, checker: Checker) -> None:
        self._checker = checker

    def turn_ended(self, host: Host) -> None:
        """Check a node at the end of its turn."""
        node = host.node
        if not node.identity.removal.was_told or not node.identity.removal.is_known:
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
                f"{host.id} considers itself removed, but is a member in everything committed since entry {since}",
            )
