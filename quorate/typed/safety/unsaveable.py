"""Remembers across a restart that the state holds a value which cannot be saved (contract T5).

Entries below feature level 8 may have stored one. No snapshot then succeeds, so each release must replay those entries,
and the one that corrects the faulty command is refused for changing their results. Its own replay does not have the
value, so only a note of the previous release can tell it the cause.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .notebook import UNSAVEABLE, Notebook

if TYPE_CHECKING:
    from quorate.raft.node import Node

_INDEX_BYTES = 8


class Unsaveable:
    """The note: the index at which a snapshot has failed, and the error's `public_text`."""

    def __init__(self, node: Node, notebook: Notebook) -> None:
        note = notebook.get(UNSAVEABLE) or b""
        self._node = node
        self._index = int.from_bytes(note[:_INDEX_BYTES])
        self._text = note[_INDEX_BYTES:].decode()
        self._notebook = notebook

    @property
    def problem(self) -> str:
        """The field and the remedy; "" if no snapshot has failed for such a value since the last that succeeded."""
        newest = self._node.snapshots.newest
        return self._text if newest is None or newest.index < self._index else ""

    def record(self, error: Exception) -> None:
        """Note why a snapshot has failed, if a field's value was the cause."""
        text = getattr(error, "public_text", "")
        if text and text != self.problem:
            self._index = self._node.log.applied_index
            self._text = text
            self._notebook.put(UNSAVEABLE, self._index.to_bytes(_INDEX_BYTES) + text.encode())
