"""The owner's side of cache reads: it keeps the host's read lease, and sends each reading process the cache's changes.

A copy gets values, and not entries, so it needs neither the rest of the state nor the owner's code. The owner keeps
only the keys that a process has yet to get, and reads their values when the process is ready for them.

    process                      owner
    cache_wanted()      ---->                                        again every second, while it reads
                        <----    cache_begin(), cache(rows, ...), ...
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.actors.log import logger
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_cache import PREFIXES, CacheView

from .protocol import Message

if TYPE_CHECKING:
    from quorate.raft.machines.kv_cache import Row
    from quorate.raft.members.lease_holder import ReadLease
    from quorate.runtime.member import MemberRuntime

MESSAGE_KEYS = 512
MESSAGE_BYTES = 1 << 17
MAX_UNSENT_KEYS = 100_000  # a process that is further behind starts again

_NO_MARKS = (
    "member {}: cache reads ask the cluster, which is slower, because a file in the data directory cannot be shared as "
    "memory: {}; free some space there, or use a local disk"
)


class HostCache:
    """Serves the copies of the cache in a member's processes, from the host's first read until the member stops.

    Attributes:
        lease: the latest that holds for the store as it is now.
    """

    def __init__(self, runtime: MemberRuntime, store: KeyValue) -> None:
        self.node = runtime.node
        self.view = CacheView(store, self._on_change)
        self.lease: ReadLease | None = None
        self.feeds: list[CacheFeed] = []
        self._directory = runtime.ports.directory
        self._holder = self.node.hold_read_lease()
        self._checked_ms = 0
        self._problem = ""  # that was logged last
        self.node.signals.batch.add(self._after_batch)

    def new_feed(self, wake: Callable[[], object], *, is_own: bool = False) -> CacheFeed:
        """Begin a copy; see `CacheFeed`."""
        self.feeds.append(CacheFeed(self, wake, is_own))
        return self.feeds[-1]

    def want(self) -> None:
        """Keep the read lease for a while."""
        if self._holder.marks is None:
            self._share_marks()
        self.node.want_read_lease()

    def _share_marks(self) -> None:
        self._holder.use(None)
        try:
            self._holder.use(self._directory.new_marks())
        except OSError as error:
            if str(error) != self._problem:
                self._problem = str(error)
                logger.warning(_NO_MARKS, self.node.id, error)
            return
        for feed in self.feeds:
            feed.restart()

    def _on_change(self, key: bytes) -> None:
        for feed in self.feeds:
            feed.note(key)

    def _after_batch(self) -> None:
        lease = self._holder.current()
        marks = self._holder.marks
        if marks is not None and self._holder.ask_ms != self._checked_ms:  # with each request, granted or not
            self._checked_ms = self._holder.ask_ms
            if not marks.is_in_place:  # somebody has deleted the file, so the member's next run could not end a lease
                lease = None
                self._share_marks()
        self.lease = lease
        applied_index = self.node.applied_index
        marked_index = min(self._holder.last_mark, applied_index)
        for feed in self.feeds:
            # Other entries than the cache's wake no other process, or every write would pay for that.
            if (
                feed.index < (applied_index if feed.is_own else marked_index)
                or feed.lease is not lease
                or feed.is_behind
            ):
                feed.wake()


class CacheFeed:
    """The source of the messages for one `CacheCopy`.

    Args:
        wake: called after a batch if the copy may be waiting for `next_messages`.
        is_own: whether the copy is in this process.

    Attributes:
        index, lease: as the copy has been sent them.
    """

    def __init__(self, host: HostCache, wake: Callable[[], object], is_own: bool) -> None:
        self.wake = wake
        self.is_own = is_own
        self.index = 0
        self.lease: ReadLease | None = None
        self._host = host
        self._view = host.view
        self._table: object = None  # the view's, when the copy was begun
        self._unsent: dict[bytes, None] = {}
        self._unlisted: list[tuple[bytes, bytes]] = []  # the prefixes that have yet to be listed, and from which key

    def close(self) -> None:
        self._host.feeds.remove(self)

    def restart(self) -> None:
        """Begin a new copy with the next message."""
        self._table = None
        self._unsent = {}

    def note(self, key: bytes) -> None:
        """Record that a key has changed."""
        if self._table is not None:
            self._unsent[key] = None
            if len(self._unsent) > MAX_UNSENT_KEYS:
                self.restart()

    @property
    def is_behind(self) -> bool:
        """Whether `next_messages` has more keys."""
        has_keys = self._unsent or self._unlisted or self._table is not self._view.table
        return bool(has_keys and self._host.node.applied_index)

    def next_messages(self) -> list[Message]:
        """Return the next changes. With the last of them come the index that they reach, and the lease."""
        index = self._host.node.applied_index
        lease = self._host.lease
        if not index:
            return []  # the store is being restored
        messages: list[Message] = []
        if self._table is not self._view.table:
            self._table = self._view.table
            self._unsent = {}
            self._unlisted = [(prefix, prefix) for prefix in PREFIXES]
            self.index = 0
            self.lease = None
            messages.append(("cache_begin",))
        rows = self._next_rows()
        if self._unsent or self._unlisted or self._view.has_overdue:
            index = self.index
            lease = self.lease
        if rows or index != self.index or lease is not self.lease:
            renewal = () if lease is None or lease is self.lease else self._encode(lease)
            messages.append(("cache", rows, index, self._view.recent_use, renewal))
        self.index = index
        self.lease = lease
        return messages

    def _next_rows(self) -> list[tuple[bytes, Row | None]]:
        while self._unlisted and len(self._unsent) < MESSAGE_KEYS:
            prefix, start = self._unlisted.pop()
            keys = self._view.keys(prefix, start, MESSAGE_KEYS)
            self._unsent |= dict.fromkeys(keys)
            if len(keys) == MESSAGE_KEYS:
                self._unlisted.append((prefix, keys[-1] + b"\0"))
        rows: list[tuple[bytes, Row | None]] = []
        size_bytes = 0
        while self._unsent and len(rows) < MESSAGE_KEYS and size_bytes < MESSAGE_BYTES:
            key, _ = self._unsent.popitem()
            row = self._view.row(key)
            rows.append((key, row))
            size_bytes += 0 if row is None else len(row[0])
        return rows

    def _encode(self, lease: ReadLease) -> tuple[int, ...]:
        return lease.epoch, lease.until_ms, lease.least_ms, lease.most_ms, lease.most_ms + self._view.wall_ms
