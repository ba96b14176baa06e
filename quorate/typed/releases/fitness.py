"""Checks whether a member's release can take the state over, without losing data or failing in `migrate`.

The first check runs as early as possible, so that a bad release fails before the deploy moves on. Commands keep
changing the state after that, so the check runs again on the sealed state, just before the switch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger

if TYPE_CHECKING:
    from quorate.raft.machines.protocols import TypedMachine
    from quorate.raft.node import Node

    from ..safety.migration import Migration

MAX_STALENESS = 2  # of a state that counts as the latest, in election timeouts; a staler member is not ready


class Fitness:
    """Runs these checks for one member.

    A check runs in slices, and may be abandoned halfway. It then records nothing, and so runs again later.

    Attributes:
        objection: why the release could not take over at its last check, or "".
        seal_index: the last seal whose state it has checked.
    """

    def __init__(self, node: Node, typed: TypedMachine, migration: Migration) -> None:
        self.objection = ""
        self.seal_index = 0
        self._node = node
        self._typed = typed
        self._release = typed.release
        self._migration = migration
        self._has_met_certain_state = False

    @property
    def is_unchecked(self) -> bool:
        """Whether a first check is due: the release is not in force, and there is a state to check it against."""
        release = self._release
        if not release.is_foreign or release.trust.is_lost:
            return False
        if release.trust.is_certain and not self._has_met_certain_state:
            return True
        return not self.objection and (self._migration.is_untried or bool(self._undeclared_rename(is_sealed=False)))

    def _undeclared_rename(self, is_sealed: bool) -> str:
        """Return `SchemaInForce.undeclared_rename`, unless this replica has yet to catch up with the log."""
        problem = self._typed.schema.undeclared_rename()
        if not problem or is_sealed:
            return problem
        node = self._node
        staleness_ms = node.reads.staleness_ms(node.now)
        is_latest = staleness_ms is not None and staleness_ms <= MAX_STALENESS * node.config.election_timeout_ms
        return problem if is_latest else ""

    def waive(self) -> None:
        """Record a pass without running a check. This is for the code in force, which has the state already."""
        self.objection = ""
        self._has_met_certain_state |= self._release.trust.is_certain

    def check(self, seal_index: int) -> None:
        """Check the release against the current state.

        A member that has been ready does not stop if the check fails, because the deploy may already have stopped the
        next member, and the quorum then needs this one's vote. It logs the problem, and sets `objection`.

        Args:
            seal_index: the index of the seal that describes this state, or 0 outside a switch.

        Raises:
            SchemaDiffers: the release cannot take the state over, and the member has not been ready yet.
        """
        is_certain = self._release.trust.is_certain
        problem = self._typed.objection() if is_certain else ""
        problem = problem or self._undeclared_rename(is_sealed=bool(seal_index))
        if not problem and (seal_index or self._migration.is_untried):
            problem = self._migration.problem()
        if problem:
            error = SchemaDiffers(self._typed.name, [problem])
            if not self._release.was_ready:
                raise error
            logger.error("this member keeps voting, but its release cannot take over: {}", error)
            self.objection = str(error)
        elif seal_index:
            self.objection = ""
        self.seal_index = seal_index
        self._has_met_certain_state |= is_certain
