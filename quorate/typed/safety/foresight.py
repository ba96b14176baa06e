"""Prepares a replica, or a spare one, for the schemas in its stored log (contract T4).

The entries before the first schema were written by the class that has that schema, so a replay must read them as that
class did.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from quorate.raft.entries import COMMAND
from quorate.raft.features import RELEASE_LEVEL, SCHEMA_LEVEL
from quorate.raft.machines.session_commands import set_schema

from ..releases.entries import Switch, backwards

if TYPE_CHECKING:
    from quorate.raft.machines.sessions import SessionMachine
    from quorate.raft.node import Node


class Foresight:
    """What a member has learned from its stored log before it applies any of it.

    Args:
        noted_schema: see `Hooks.saved_schema`.

    Raises:
        SchemaDiffers: the class does not fit the noted schema.
    """

    def __init__(self, node: Node, sessions: SessionMachine, noted_schema: bytes | None) -> None:
        assert sessions.typed is not None
        self._log = log = node.log
        self._sessions = sessions
        self._typed = typed = sessions.typed
        stored = map(log.entry, range(log.base_index + 1, log.last_index + 1))
        changes = [each for each in stored if each.data[:1] == set_schema(b"") and each.kind == COMMAND]
        self._changes = [each for each in changes if self.level_at(each.index) >= SCHEMA_LEVEL]
        # A power failure may have left only a note from before the first switch, when fewer edits were allowed.
        if node.configuration.feature_level >= RELEASE_LEVEL:
            typed.schema.expects_switch |= any(isinstance(each, Switch) for _, each in backwards(log))
        if noted_schema is not None:
            typed.check_schema(noted_schema)
        if self._changes and not log.base_index:  # the entries before the first schema follow the rules of its level
            typed.schema.expects_switch |= self.level_at(self._changes[0].index) >= RELEASE_LEVEL
        typed.foresee(self._payloads())
        self._expects_switch = typed.schema.expects_switch  # as at the start, where a spare replica begins too

    def level_at(self, index: int) -> int:
        """Return the feature level of an entry."""
        return self._log.configurations.at(index).feature_level

    @property
    def is_misled(self) -> bool:
        """Whether the replica may be acting on a schema that will never be in force.

        At its start it assumes the first schema in its stored log. That entry may have been uncommitted, and a leader
        may have truncated it since.
        """
        if not self._changes or self._typed.schema.schema is not None:
            return False
        last = self._changes[-1]
        return self._log.term_at(last.index) != last.term

    def follow_truncation(self) -> None:
        """Forget the schemas that have left the log."""
        if self.is_misled:
            self._changes = [each for each in self._changes if self._log.term_at(each.index) == each.term]
            self._typed.foresee(self._payloads())

    def spare(self, make: Callable[[], Any]) -> Any:
        """Return a replica that reads the log as this member's does."""
        spare = make()
        spare.skipped = self._sessions.skipped
        spare.follow_levels(self.level_at)
        spare.typed.schema.expects_switch = self._expects_switch
        spare.typed.foresee(self._payloads())
        return spare

    def _payloads(self) -> list[bytes]:
        return [each.data[1:] for each in self._changes]
