"""Group commit: writes that arrive while the disk is busy form one batch, with a single sync.

Data directories and the simulated disks share this code; only the way they perform the disk operations differs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

from quorate.raft.driver.actor import Persisted
from quorate.raft.ready import Write
from quorate.raft.storage.store import Store

from .alarms import Alarm, Alarms
from .policy import ALWAYS, SyncPolicy

if TYPE_CHECKING:
    from quorate.raft.storage.disk import Operations

MAX_BATCHES = 2  # one being synced and one queued; later writes join the next batch

IDLE_US = 1_000_000  # after this long without a write, the log records its durable position


class Do(Protocol):
    """A callable that queues disk operations. On a full disk, the operations wait for space."""

    def __call__(self, operations: Operations, done: Callable[[], object], writes: Sequence[Write] = ()) -> None:
        """Perform operations, then call `done` in the event loop.

        `writes` lists the node's writes that these operations persist.
        """


class Batches:
    """Batches a node's disk writes and reports their completion. Each node start creates a new instance.

    Args:
        tell: puts a message into the node's mailbox.
        used: callback for writes that consume reserved disk space; runs after acknowledgements are sent.
    """

    def __init__(
        self,
        store: Store,
        policy: SyncPolicy,
        do: Do,
        alarms: Alarms,
        tell: Callable[[object], None],
        used: Callable[[], None],
    ) -> None:
        self._store = store
        self._policy = policy
        self._do = do
        self._alarms = alarms
        self._tell = tell
        self._used = used
        self._waiting: list[Write] = []
        self._in_flight = 0
        self._is_closed = False
        self._flushing: Alarm | None = None  # a pending call of `flush`
        self._background_sync = BackgroundSync(store, policy, do, lambda: self.is_busy, alarms)

    @property
    def is_busy(self) -> bool:
        """Whether any writes are queued or in flight."""
        return bool(self._waiting or self._in_flight)

    @property
    def waiting(self) -> int:
        """The number of writes queued for the next batch."""
        return len(self._waiting)

    def close(self) -> None:
        """Drop queued writes, and do not start any new ones."""
        self._is_closed = True
        self._waiting = []
        self._background_sync.close()
        if self._flushing is not None:
            self._flushing.stop()
            self._flushing = None

    def write(self, write: Write) -> None:
        """Start a write; the node receives `Persisted` once the write is as durable as the sync policy requires."""
        self._waiting.append(write)
        if self._in_flight:
            self._flush_soon()
        else:
            self.flush()  # immediately, so that the disk works while the actor finishes its batch

    def write_at_once(self, write: Write, carry_out: Callable[[Operations], Operations]) -> bool:
        """Write synchronously, blocking the event loop. No other write may be in flight.

        Args:
            carry_out: a callback that performs disk operations, and returns any that must be deferred.

        Returns:
            Whether the write is as durable as the policy requires; if not, `Persisted` follows.
        """
        operations, position = self._store.write([write], self._policy is ALWAYS)
        self._in_flight += 1
        left = carry_out(operations)
        if left:
            self._do(left, lambda: self._written([write], position), [write])
            return False
        self._settle(position)
        self._alarms.soon(self._maintain)
        return True

    def _flush_soon(self) -> None:
        if self._flushing is None and self._in_flight < MAX_BATCHES:
            self._flushing = self._alarms.soon(self.flush)

    def flush(self) -> None:
        """Start the next batch now, if any writes are queued."""
        if self._flushing is not None:
            self._flushing.stop()
            self._flushing = None
        if not self._waiting:
            return
        writes, self._waiting = self._waiting, []
        operations, position = self._store.write(writes, self._policy is ALWAYS)
        self._in_flight += 1
        self._do(operations, lambda: self._written(writes, position), writes)

    def _written(self, writes: list[Write], position: tuple[int, int]) -> None:
        self._settle(position)
        for write in writes:
            self._tell(Persisted(write.number))
        self._alarms.soon(self._maintain)

    def _settle(self, position: tuple[int, int]) -> None:
        """Record that a batch of writes is as durable as the sync policy requires."""
        self._in_flight -= 1
        if self._policy is ALWAYS:
            self._store.synced(position)
        if self._waiting:
            self._flush_soon()

    def _maintain(self) -> None:
        """Replenish the reserved disk space, and schedule a sync if the policy needs one."""
        if not self._is_closed:
            self._used()
            self._background_sync.written()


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
