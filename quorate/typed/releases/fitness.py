"""Whether a member's release can take the state over. It checks as early as possible, and again at the seal."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger

if TYPE_CHECKING:
    from quorate.raft.machines.protocols import TypedMachine

    from ..safety.migration import Migration


class Fitness:
    """The checks of one member. They may pause, and one that is abandoned stays due.

    Attributes:
        objection: why the release could not take over at its last check, or "".
        seal_index: the last seal whose state it has checked.
    """

    def __init__(self, typed: TypedMachine, migration: Migration) -> None:
        self.objection = ""
        self.seal_index = 0
        self._typed = typed
        self._release = typed.release
        self._migration = migration
        self._has_met_certain_state = False

    @property
    def is_unchecked(self) -> bool:
        """Whether the state allows a check that this release has never had."""
        release = self._release
        if not release.is_foreign or release.is_lost:
            return False
        if release.is_certain and not self._has_met_certain_state:
            return True
        return not self.objection and self._migration.is_untried

    def waive(self) -> None:
        """Pass the code in force without a check."""
        self.objection = ""
        self._has_met_certain_state |= self._release.is_certain

    def check(self, seal_index: int) -> None:
        """Check the present state, which is that of a seal unless the index is 0.

        Raises:
            SchemaDiffers: the release cannot take it. A member that has been ready stays: a deploy counts on its vote.
        """
        is_certain = self._release.is_certain
        problem = self._typed.objection() if is_certain else ""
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
