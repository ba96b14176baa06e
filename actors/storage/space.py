"""Reserves disk space in advance, so that a full disk loses nothing and the member recovers by itself (contract D2).

The log never runs out of space, because the node accepts only entries for which space is reserved. If a snapshot does
not fit, a ballast file is deleted to free space. If that is not enough, saving a local snapshot waits for space, and a
download of the leader's snapshot is aborted and restarted.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from quorate.raft.driver.actor import SpaceLeft
from quorate.raft.storage.disk import CREATE, SYNC, WRITE, perform
from quorate.raft.storage.store import Store

from .alarms import Alarm, Alarms

if TYPE_CHECKING:
    from quorate.raft.storage.disk import Operations

RETRY_S = 1.0
"""How long to wait before retrying on a full disk."""

SMALL_BYTES = 128 * 1024
"""The maximum size of a small write."""

_NO_SPACE = (errno.ENOSPC, errno.EDQUOT)


def carry_out(disk: Any, operations: Operations, make_space: Callable[[], bool] = lambda: False) -> int:
    """Perform disk operations in order, stopping early if the disk is full.

    The failed operation can be retried, since the retry overwrites any partial write. A failed sync must not be
    retried, because the unwritten data may already be gone from the page cache; a sync error is final.

    Args:
        make_space: called when the disk is full; returns whether it has freed some space.

    Returns:
        The number of operations completed; fewer than all means that the disk is full.

    Raises:
        OSError: the disk fails.
    """
    done = 0
    while done < len(operations):
        operation = operations[done]
        try:
            perform(disk, [operation])
            done += 1
        except OSError as error:
            if error.errno not in _NO_SPACE or operation[0] not in (CREATE, WRITE):
                raise
            if not make_space():
                break
    return done


def is_small(operations: Operations) -> bool:
    """Whether these disk operations are all writes and syncs, and write at most `SMALL_BYTES` in total."""
    size_bytes = 0
    for operation in operations:
        if operation[0] == WRITE:
            size_bytes += len(operation[3])
        elif operation[0] != SYNC:
            return False
    return size_bytes <= SMALL_BYTES


class Reserve:
    """Preallocates disk space for one member's log, and tells the node how much space it may use.

    Args:
        run: `run(operations, done)` performs disk operations in the I/O thread, stopping early if the disk is full. It
            then calls `done` in the event loop with the number of completed operations.
        tell: puts a message into the node's mailbox.

    Attributes:
        is_full: whether the last attempt to reserve space found a full disk.
    """

    def __init__(
        self,
        store: Store,
        run: Callable[[Operations, Callable[[int], None]], None],
        tell: Callable[[object], None],
        alarms: Alarms,
    ) -> None:
        self.is_full = False
        self._store = store
        self._run = run
        self._tell = tell
        self._reported_bytes = 0
        self._is_filling = False
        self._alarms = alarms
        self._alarm: Alarm | None = None

    def begin(self, is_full: bool) -> None:
        """Report the reserved space to a starting node; `is_full` says whether preallocation hit a full disk."""
        self.is_full = is_full
        self._report_limit()
        if is_full:
            self._try_later()

    def keep(self) -> None:
        """Preallocate more disk space, and report it to the node before the node runs out."""
        if self._store.is_short:
            if self._alarm is None:
                self._fill()
        elif 2 * (self._store.limit_bytes - self._reported_bytes) > self._store.room_bytes:
            self._report_limit()

    def close(self) -> None:
        if self._alarm is not None:
            self._alarm.stop()
            self._alarm = None

    def _fill(self) -> None:
        self._alarm = None
        if not self._is_filling:
            self._is_filling = True
            wanted = self._store.reserve()
            self._run(wanted, lambda number: self._filled(wanted, number))

    def _filled(self, wanted: Operations, number: int) -> None:
        self._is_filling = False
        self._store.reserved(wanted[:number])
        self.is_full = number < len(wanted)
        if self.is_full:
            self._try_later()
        self._report_limit()

    def _try_later(self) -> None:
        self._alarm = self._alarms.after(int(RETRY_S * 1_000_000), self._fill)

    def _report_limit(self) -> None:
        self._reported_bytes = self._store.limit_bytes
        self._tell(SpaceLeft(self._reported_bytes, self.is_full))
