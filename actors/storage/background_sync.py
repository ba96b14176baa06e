"""Syncs the log, or records its durable position, when no later write does so."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from raft.storage.store import Store

from .alarms import Alarm, Alarms
from .policy import SyncPolicy

if TYPE_CHECKING:
    from raft.storage.disk import Operations

IDLE_US = 1_000_000  # after this long without a write, the log records its durable position


class BackgroundSync:
    """Syncs log entries in the background under the `interval` policy.

    Under the `always` policy, it only records on disk that the entries are durable.

    Args:
        do: `do(operations, done)` queues disk operations, and calls `done` in the event loop once they finish.
        is_busy: returns whether writes are in flight.
    """

    def __init__(
        self,
        store: Store,
        policy: SyncPolicy,
        do: Callable[[Operations, Callable[[], object]], None],
        is_busy: Callable[[], bool],
        alarms: Alarms,
    ) -> None:
        self._store = store
        self._policy = policy
        self._do = do
        self._is_busy = is_busy
        self._alarms = alarms
        self._alarm: Alarm | None = None
        self._written_us = 0  # when the last write completed

    def written(self) -> None:
        """After a write, schedule a sync, or a marker that records the entries as durable."""
        interval_ms = self._policy.interval_ms
        if interval_ms is None:
            return
        if interval_ms:
            if self._alarm is None:
                self._alarm = self._alarms.after(interval_ms * 1000, self._sync)
            return
        # Re-arming one timer when it fires early is cheaper than a new timer for each write.
        self._written_us = self._alarms.now_us()
        if self._alarm is None:
            self._alarm = self._alarms.after(IDLE_US, self._mark)

    def close(self) -> None:
        if self._alarm is not None:
            self._alarm.stop()
            self._alarm = None

    def _sync(self) -> None:
        self._alarm = None
        operations, position = self._store.sync()
        self._do(operations, lambda: self._store.synced(position))

    def _mark(self) -> None:
        self._alarm = None
        early_us = self._written_us + IDLE_US - self._alarms.now_us()
        if early_us > 0:
            self._alarm = self._alarms.after(early_us, self._mark)
            return
        if not self._is_busy() and self._store.wants_mark:
            operations, position = self._store.mark()
            self._do(operations, lambda: self._store.synced(position))
