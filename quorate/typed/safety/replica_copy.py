"""A disposable copy of a running replica. It is made in steps, because a leader must keep sending heartbeats."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator

from greenlet import getcurrent, greenlet

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.log import Log
from quorate.raft.machines.sessions import SnapshotSessionMachine

from .second_replay import isolate


class ReplicaCopy:
    """Restores a snapshot of `original` into `replica`, which then follows the log. Call `advance` at once.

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
        self._entries: deque[Entry] = deque()
        self._is_late: Callable[[], bool] = lambda: False
        self._restoring = greenlet(self._restore)  # `restore` pulls its chunks, so only this can suspend it

    @property
    def has_work(self) -> bool:
        """Whether the copy is behind the entries that it has collected."""
        return self.error is None and (not self._restoring.dead or bool(self._entries))

    def collect(self, last_index: int) -> None:
        """Queue the entries up to an index, before the log is compacted."""
        entries = map(self._log.entry, range(self._index + 1, last_index + 1))
        self._entries += [each for each in entries if each.kind == COMMAND]
        self._index = last_index

    def advance(self, is_late: Callable[[], bool] = lambda: False) -> None:
        """Work until the time is up. Once the state is restored, keep up with the log whatever the load."""
        if not self._restoring.dead:
            self._is_late = is_late
            self._restoring.parent = getcurrent()
            self._restoring.switch()
        while self._restoring.dead and self.has_work:
            self.replica.apply(self._entries.popleft())

    def close(self) -> None:
        """Abandon the restore. A suspended greenlet is never collected."""
        if self._restoring:
            self._restoring.parent = getcurrent()
            self._restoring.throw()

    def _restore(self) -> None:
        try:
            self.replica.restore(self._paced(self._original.snapshot()))
        except Exception as error:
            self.error = error

    def _paced(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            if self._is_late():
                assert self._restoring.parent is not None
                self._restoring.parent.switch()
            yield chunk
