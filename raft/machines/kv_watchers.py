"""Answers queries for changes, from the history or as the changes happen."""

from . import kv_history
from .kv_history import DETAILED, FIRST_REVISION, NO_PREVIOUS, OVERHEAD_BYTES, PREFIX, PREVIOUS
from .kv_outcomes import COMPACTED, DONE, INVALID, Result

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

    from .kv_history import History, Record
    from .protocols import WatchedStore


class Watcher:
    """Reports the changes since its last call.

    Between `start_waking` and `stop_waking` (see `raft.driver.blocking_queries`) it waits in the history's index, and
    collects matching changes as they happen. It is then up to date however much of the history is trimmed.

    Args:
        key: the key, or the prefix of keys, to watch.
        flags: see `kv_history`.
        revision: the first revision of interest.
    """

    def __init__(self, store: "WatchedStore", key: bytes, flags: int, revision: int) -> None:
        self.key = key
        self.is_prefix = bool(flags & PREFIX)
        self._store = store
        self._flags = flags
        self._is_from_start = revision <= FIRST_REVISION
        self._asked = max(revision, FIRST_REVISION + 1)  # where the client would resume if it lost this member
        self._at = self._asked  # matching changes before this revision are collected; not updated while indexed
        self._found: list[Record] = []
        self._found_bytes = 0
        self._overflow: Record | None = None  # the first matching change that does not fit into the response
        self._wake: Callable[[], None] | None = None
        self._indexed_in: tuple[History, ...] = ()  # the main history comes first

    def __call__(self) -> "Result | None":
        """Return the result described in `KeyValue.watcher`, or None if there is nothing to report."""
        history = self._store.history
        parts = history.parts_for(self.key, self.is_prefix)
        self._leave_index()
        if self._is_from_start and self._store.has_uncounted_changes:
            return Result(COMPACTED, history.first)  # the client read at revision 0, and may have missed changes since
        if not self._found:
            error = self._catch_up(parts)
            if error is not None:
                return error
        elif self._flags & PREVIOUS and not self._found[0][4]:
            return Result(INVALID, None, NO_PREVIOUS)
        for part in parts:
            if self._found or not part.can_resume(self.key, self.is_prefix, self._asked):
                return self._respond()
        if self._wake is not None:
            self._enter_index(parts)
        return None

    def report(self) -> Result:
        """Return a result at once: a progress response, if there is nothing else to report."""
        return self() or self._respond()

    def start_waking(self, wake: "Callable[[], None]") -> None:
        """After each call that returns None, call `wake` once there may be something to report."""
        self._wake = wake

    def stop_waking(self) -> None:
        self._wake = None
        self._leave_index()

    # Called by the history

    def on_change(self, record: "Record") -> None:
        """Collect a matching change."""
        if record[0] < self._at:
            return
        if not self._found:
            self._wake_up()
        if not self._collect(record):
            self._leave_index()

    def on_checkpoint(self, history: "History") -> None:
        """Wake up if the client needs a progress response before older changes are trimmed."""
        if not history.can_resume(self.key, self.is_prefix, self._asked, 1):
            self._wake_up()

    def on_reset(self) -> None:
        """Wake up, to catch up with the store, whose history may have been replaced.

        Catching up scans the history, so it is left to the next call, which has a time budget.
        """
        self._leave_index()
        history = self._store.history
        if self._at >= history.next:  # nothing was missed, and the rest of the batch may overflow the history
            self._enter_index(history.parts_for(self.key, self.is_prefix))
        self._wake_up()

    def _wake_up(self) -> None:
        assert self._wake is not None
        self._wake()

    def _enter_index(self, parts: "tuple[History, ...]") -> None:
        self._indexed_in = parts
        for part in parts:
            part.index.add(self)

    def _leave_index(self) -> None:
        parts, self._indexed_in = self._indexed_in, ()
        for part in parts:
            part.index.remove(self)
            self._at = max(self._at, part.next)

    def _catch_up(self, parts: "tuple[History, ...]") -> "Result | None":
        """Collect the changes that are in the histories. Return an error if some of those needed are gone."""
        key, is_prefix, at = self.key, self.is_prefix, self._at
        gone = [part.first for part in parts if at < part.first and part.may_have_trimmed(key, is_prefix, at)]
        if gone:
            return Result(COMPACTED, max(gone))
        records = parts[0].matching(key, is_prefix, at)
        if len(parts) > 1:
            records = _merged(records, parts[1].matching(key, is_prefix, at))
        for record in records:
            if self._flags & PREVIOUS:
                part = parts[0] if parts[0].has(record[0]) else parts[1]
                if record[0] < part.first_previous:
                    return Result(COMPACTED, part.first_previous) if record[4] else Result(INVALID, None, NO_PREVIOUS)
            if not self._collect(record):
                break
        self._at = max(at, parts[0].next)
        return None

    def _collect(self, record: "Record") -> bool:
        """Add a change to the response, and return whether it fitted."""
        if len(self._found) == kv_history.MAX_REPORTED or self._found_bytes >= kv_history.MAX_REPORTED_BYTES:
            self._overflow = record
            return False
        _, key, value, previous, _ = record
        self._found.append(record)
        self._found_bytes += OVERHEAD_BYTES + len(key) + len(value or b"")
        if self._flags & PREVIOUS:
            self._found_bytes += len(previous or b"")
        return True

    def _respond(self) -> Result:
        found, overflow = self._found, self._overflow
        self._found, self._found_bytes, self._overflow = [], 0, None
        if overflow is not None:
            self._at = overflow[0]
        self._asked = self._at
        self._is_from_start = False
        if not self._flags & DETAILED:
            return Result(DONE, (self._at, [record[:3] for record in found]))
        # Commands are applied whole, so a transaction continues only if the next matching change belongs to it.
        following = [record[4] for record in found[1:]] + [0 if overflow is None else overflow[4]]
        changes: list[Any] = []
        for (revision, key, value, previous, transaction), after in zip(found, following):
            is_last = transaction != after if transaction else None
            changes.append((revision, key, value, previous if self._flags & PREVIOUS else None, is_last))
        return Result(DONE, (self._at, changes))


def _merged(some: "Iterator[Record]", others: "Iterator[Record]") -> "Iterator[Record]":
    """Yield the records of two histories by revision."""
    other = next(others, None)
    for record in some:
        while other is not None and other[0] < record[0]:
            yield other
            other = next(others, None)
        yield record
    if other is not None:
        yield other
        yield from others
