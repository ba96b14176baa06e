"""A disposable copy of a running replica. Its methods run in slices; see `actors/runtime/slices.py`."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable

from quorate.actors.runtime.slices import pause
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.log import Log
from quorate.raft.machines.sessions import SnapshotSessionMachine

from .spares import discard, isolate


class ReplicaCopy:
    """Gives `replica` the state of `original`, and has it follow the log.

    Attributes:
        error: why the state could not be copied, if so.
    """

    def __init__(self, original: SnapshotSessionMachine, replica: SnapshotSessionMachine, log: Log) -> None:
        isolate(replica)
        self.replica = replica
        self.error: Exception | None = None
        self._original = original
        self._log = log
        self._index: int = log.applied_index
        self._chunks: Iterable[bytes] | None = None  # from the capture until the restore
        self._entries: deque[Entry] = deque()
        self._least_behind = math.inf  # in entries

    @property
    def is_behind(self) -> bool:
        """Whether `catch_up` has work to begin."""
        return self._chunks is not None or bool(self._entries)

    def capture(self) -> None:
        """Capture the state. The original must apply nothing from this object's creation until this returns."""
        try:
            self._chunks = self._original.snapshot()
        except Exception as error:
            self.error = error

    def collect(self, last_index: int) -> None:
        """Queue the entries up to an index, before the log is compacted."""
        entries = map(self._log.entry, range(self._index + 1, last_index + 1))
        self._entries += [each for each in entries if each.kind == COMMAND]
        self._index = last_index

    def catch_up(self) -> None:
        """Restore the captured state, and apply the queued entries. The original may change meanwhile."""
        self._restore()
        if self.error is not None:
            self._entries.clear()
        while self._entries:
            self.replica.apply(self._entries.popleft())
            if len(self._entries) < self._least_behind:  # pause only at a new low, so the copy always catches up
                self._least_behind = len(self._entries)
                pause()

    def discard(self) -> None:
        """Free the copy's state."""
        self._chunks = None
        discard(self.replica)

    def _restore(self) -> None:
        chunks = self._chunks
        self._chunks = None
        if chunks is not None:
            try:
                self.replica.restore(chunks)
            except Exception as error:
                self.error = error
