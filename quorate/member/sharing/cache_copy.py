"""A process's copy of the cache's keys, and the rule by which its threads may read that (contract J3, ADR 0032).

The member's loop changes the copy while other threads read it, and neither takes a lock. The loop stores the rows
first, and then the index and the lease that they justify. A reader takes these in the opposite order, and looks at the
shared marks last.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any
from zlib import crc32

from quorate.actors.runtime import background
from quorate.actors.runtime.alarm import Alarm
from quorate.actors.storage.marks import EPOCH, EVERYTHING, SLOTS, Marks
from quorate.raft.errors import ReadFailed
from quorate.raft.machines.kv_cache import FOREIGN

from .protocol import Receiver

if TYPE_CHECKING:
    from quorate.raft.machines.kv_cache import Row

    from .cache_feed import CacheFeed
    from .process import Process

WANT_MS = 1000  # how often a process that keeps reading says so
FEED_PAUSE_S = 0.0005

# Its epoch, its end, the least and the most by which log time is ahead of the host's clock, and the most for wall time.
Lease = tuple[int, int, int, int, int]

_NO_LEASE: Lease = (-1, 0, 0, 0, 0)


class CacheCopy:
    """The cache as one run of the member has sent it.

    Attributes:
        index: it has all changes up to this entry, and perhaps later ones; 0 while it is incomplete.
        recent_use: a session with an earlier use needs a new one.
    """

    __slots__ = ("index", "lease", "recent_use", "rows", "slots")

    def __init__(self, marks: Marks | None = None) -> None:
        self.slots = (marks or Marks()).slots
        self.rows: dict[bytes, Row] = {}
        self.index = 0
        self.recent_use = 0
        self.lease = _NO_LEASE


class LocalCache(Receiver):
    """Answers reads of cache keys in a process's own threads. The rest of it lives on the member's loop."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._now_ms: Callable[[], int] = process.launcher.clock.now_ms
        self._copy = CacheCopy()
        self._want_ms = 0  # when a read next tells the owner
        self._feed: CacheFeed | None = None  # while this process is the owner
        self._more = Alarm(FEED_PAUSE_S, self._take_news, process.launcher.loop)

    # Any thread

    def read(self, key: bytes, reports_use: bool = False, max_staleness_s: float = 0.0) -> bytes | None:
        """Return a value that no finished write has replaced, and that has not expired; None if there is none.

        Args:
            reports_use: whether this is a session, which is read at the cluster when its use is due to be reported.
            max_staleness_s: if the host has no lease, how stale a value may be instead.

        Raises:
            ReadFailed: the cluster must be asked.
        """
        now = self._now_ms()
        if now >= self._want_ms:
            self._want_soon(now)
        copy = self._copy
        epoch, until_ms, least_ms, most_ms, wall_ms = copy.lease
        index = copy.index
        row = copy.rows.get(key)
        slots = copy.slots
        is_marked = index < slots[crc32(key) % SLOTS] or index < slots[EVERYTHING]
        if now >= until_ms or slots[EPOCH] != epoch:
            if not max_staleness_s:
                raise ReadFailed("the host has no read lease")
            return self._read_stale(key, max_staleness_s)
        if is_marked:
            raise ReadFailed("the key is being written")
        if row is None:
            return None
        held, expiry_ms, deadline_ms, used = row
        if now + most_ms > expiry_ms or now + wall_ms > deadline_ms:
            if FOREIGN < expiry_ms < now + least_ms:
                return None
            raise ReadFailed("the key may have expired")
        if reports_use and used < copy.recent_use:
            raise ReadFailed("the session's use must be reported")
        return held[:-8]

    def _read_stale(self, key: bytes, max_staleness_s: float) -> bytes | None:
        """Read a copy that is recent enough, and has the process's own writes."""
        process = self._process
        node = process.node
        staleness_s = process.staleness_s
        is_recent = staleness_s is not None and staleness_s < max_staleness_s
        applied_index = max(node.applied_index, process.attachment.node.applied_index, 1)
        copy = self._copy
        if not is_recent or copy.index < applied_index or node.is_removed or node.yield_reason:
            raise ReadFailed("the copy is out of date")
        row = copy.rows.get(key)
        return None if row is None else row[0][:-8]

    def _want_soon(self, now: int) -> None:
        self._want_ms = now + WANT_MS
        background.call_soon(self._want)

    # The member's loop

    def _want(self) -> None:
        process = self._process
        if process.attachment.cache not in (None, self):
            return  # another thread's first read came first
        process.attachment.cache = self
        process.moved.add(self.on_new_owner)
        owner = process.owner
        if owner is None:
            process.attachment.want_cache()
        elif not process.is_over and (host := owner.want_cache()) and self._feed is None:
            self._feed = host.new_feed(self._take_news, is_own=True)
            self._take_news()

    def on_new_owner(self) -> None:
        """Have the next read ask the new owner. The old copy serves until that begins another."""
        if self._feed is not None:
            self._feed.close()
        self._feed = None
        self._want_ms = 0
        self._more.cancel()
        if self._process.is_over:
            self._copy = CacheCopy()

    def forget_cluster(self) -> None:
        """Keep stale reads from a copy whose index is that of a cluster which has been replaced."""
        self._copy.index = 0

    def _take_news(self) -> None:
        if self._feed is not None:
            self.receive_all(self._feed.next_messages())
            if self._feed.is_behind:
                self._more.set()

    def on_cache_begin(self) -> None:
        self._copy = CacheCopy(self._process.launcher.marks())

    def on_cache(
        self, rows: Sequence[tuple[bytes, Sequence[Any] | None]], index: int, recent_use: int, lease: Sequence[Any]
    ) -> None:
        copy = self._copy
        for key, row in rows:
            if row is None:
                copy.rows.pop(key, None)
            else:
                copy.rows[key] = tuple(row)
        copy.recent_use = recent_use
        copy.index = index
        if lease:
            copy.lease = tuple(lease)
