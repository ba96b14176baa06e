"""A model of a member's disk. Writes are slow and asynchronous, and a crash loses data that is not yet durable.

The model fails like a real disk. After a failed sync, nothing more is reported as durable. The restarted node may still
read the failed writes from the page cache, and then rewrites them. Writes wait while the disk is full, see `Space`.
Corruption is detected on reading, and prevents startup.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable

from quorate.actors.storage.policy import ALWAYS, NEVER, SyncPolicy
from quorate.actors.storage.transfers import StoredContent
from quorate.raft.driver.actor import ChunkRead, DownloadChecked, Persisted, SnapshotSaved, SpaceLeft, StorageBroke
from quorate.raft.driver.ports import Storage
from quorate.raft.driver.snapshot_schedule import SnapshotAborted
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Restored, Write
from quorate.raft.snapshot import ChunkRequest, Download, Snapshot
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.raft.storage.store import changes_members

from .checker_state import InvariantError
from .delays import Delays, DiskSpeed
from .rng import RandomSource
from .scheduler import Scheduler

__all__ = ["DamagedStorage", "DiskSpeed", "SimDisk", "torn"]

KEPT_BACK_BYTES = 1_000
"""Extra space for entries that are not commands."""

PARTS = 5
"""Approximate number of chunks in which a snapshot is read."""


def in_parts(content: bytes) -> StoredContent:
    """Split a snapshot's content into chunks, as a storage would return it."""
    size = len(content) // PARTS + 1
    return StoredContent((content[at : at + size] for at in range(0, len(content), size)), len(content))


class DamagedStorage(Exception):
    """The disk is corrupt; no node may start from it."""


class SimDisk(Storage):
    """A simulated disk that implements the node's `Storage` interface in memory.

    Pending writes may finish in any order, like a queue of syncs. Each write builds on the previous one, so the durable
    state is the contiguous prefix of finished writes. A crash keeps that prefix, possibly further writes, and possibly
    part of the next write, see `torn`. It also keeps a prefix of a snapshot download.

    Args:
        tell: posts to the node's mailbox.
        changed: called with each write when it becomes durable.
        policy: when entries are synced (contract D6). With `interval`, "durable" here means that the data has reached
            the operating system: a power loss may drop the entries of the last interval, and nothing else.
        cut: called with the index of the last remaining entry when a power loss drops entries.

    Attributes:
        term, vote, cluster, base, entries: the durable state.
        snapshots: the durable snapshots with their contents, newest last.
        download: the received part of a newer snapshot, or None.
        incarnation: a random number, drawn when the disk is formatted.
        power_loss: probability that a crash is a power loss rather than a process crash.
        takes_all: whether a power loss drops all unsynced entries, rather than a random number of them.
        fails: whether the next write to finish will fail.
        has_failed: whether a write has failed since the last start; nothing is written after that.
        has_just_failed: whether a write failed synchronously in the current batch.
        is_damaged: whether the content is corrupt and cannot be loaded.
        tearing: probability that a crash tears the pending write.
    """

    # For speed, see `Host`. The other attributes are in the `__dict__` of `Storage`.
    __slots__ = ("_done", "_in_flight", "_rng", "_tell", "_unsynced", "base", "delays", "entries", "space", "speed")

    def __init__(
        self,
        scheduler: Scheduler,
        rng: RandomSource,
        speed: DiskSpeed,
        tell: Callable[[object], None],
        changed: Callable[[Write], None],
        is_witness: bool = False,
        reserve_bytes: int = 1 << 26,
        policy: SyncPolicy = ALWAYS,
        cut: Callable[[int], None] = lambda index: None,
    ) -> None:
        self.is_witness = is_witness
        self.policy = policy
        self.power_loss = 1.0
        self.takes_all = False
        self.speed = speed
        self._scheduler = scheduler
        self._rng = rng
        self._losses = rng.fork("download")
        self._tell = tell
        self._changed = changed
        self.space = Space(tell, reserve_bytes)
        self.delays = Delays(scheduler)
        self._cut_short = cut
        self._power = rng.fork(" power")
        self._cache = rng.fork(" cache")
        self._quick = rng.fork(" quick")
        self._in_flight: deque[Write] = deque()
        self._waiting: list[Write] = []  # the tail of the pending writes, which is waiting for disk space
        self._done: set[int] = set()
        self._last_done_us = 0
        self._power_cycles = 0
        self.fails = False
        self.has_failed = False
        self.has_just_failed = False
        self.tearing = 0.0
        self.snapshots_begun = 0
        self.on_saving: Callable[[], None] = lambda: None
        self.notice: Callable[[str], None] = lambda signal: None  # see `Host`
        self._thaws_us = 0
        self.saving_index = 0  # of the last of them
        self.format()

    def format(self) -> None:
        """Erase the disk and give it a new incarnation."""
        self.term = 0
        self.vote: str | None = None
        self.cluster = 0
        self.base = (0, 0)
        self.entries: list[Entry] = []
        self.snapshots: list[tuple[Snapshot, bytes]] = []
        self.incarnation = self._rng.between(1, (1 << 53) - 1)
        self.is_damaged = False
        self.download: Download | None = None
        self._received = b""
        self._unsynced = 0  # number of trailing entries that a power loss may drop
        self._shown: list[Write] = []  # writes that are readable after a restart, but may not be on the disk

    @property
    def forgets(self) -> bool:
        """Whether the disk is volatile, so that a restarted node finds it empty."""
        return self.policy is NEVER

    @property
    def is_overtaken(self) -> bool:
        """Whether a write has finished out of order, ahead of an earlier write."""
        return bool(self._done)

    @property
    def has_unsynced(self) -> bool:
        """Whether a power loss may drop acknowledged entries."""
        return self._unsynced > 0

    @property
    def is_new(self) -> bool:
        """Whether the disk has never been written to."""
        return self.term == 0 and not self.snapshots

    @property
    def end(self) -> tuple[int, int]:
        """Term and index of the last durable entry, or of the log's base if there are no entries."""
        if self.entries:
            return self.entries[-1].term, self.entries[-1].index
        return self.base[1], self.base[0]

    def term_at(self, index: int) -> int | None:
        """Return the term of a durable entry, or None if there is none at this index."""
        position = index - 1 - self.base[0]
        return self.entries[position].term if 0 <= position < len(self.entries) else None

    def load(self) -> Restored:
        """Return the durable state.

        Raises:
            DamagedStorage: the disk is corrupt.
        """
        if self.is_damaged:
            raise DamagedStorage("the checksum of an entry does not match its content")
        self._adopt_exposed_writes()
        snapshot = self.snapshots[-1][0] if self.snapshots else None
        return Restored(
            self.term,
            self.vote,
            tuple(self.entries),
            self.base,
            snapshot,
            self.incarnation,
            self.is_witness,
            self.cluster,
            self.download,
        )

    def _adopt_exposed_writes(self) -> None:
        shown, self._shown = self._shown, []
        for write in shown:
            self._make_durable(write)

    def write(self, write: Write) -> bool:
        """Start a write; return whether it has already finished."""
        self.delays.begin(write.number)
        is_free = not self._in_flight and self._last_done_us <= self._scheduler.now_us and not self.fails
        self._in_flight.append(write)
        if not self.space.take(write):
            self._waiting.append(write)
        elif is_free and not self.has_failed and self._quick.happens(self.speed.at_once):
            self._make_durable(self._in_flight.popleft())
            return True
        else:
            self._begin(write)
        return False

    def _begin(self, write: Write) -> None:
        speed = self.speed
        done_us = self._scheduler.now_us + self._rng.long_tailed(speed.least_us, speed.usual_us)
        if self._rng.strikes("stall", speed.stall):
            done_us += speed.stall_us
            self.notice("slow-disk")
        if not self._rng.happens(speed.hasty):
            self._last_done_us = done_us = max(done_us, self._last_done_us)
        self._scheduler.at(done_us, self._unless_frozen, self._finish, self._power_cycles, write.number)

    def stall(self, duration_us: int) -> None:
        """Delay writes that start from now on until the stall is over; pending ones are not affected."""
        self._last_done_us = self._scheduler.now_us + duration_us

    def freeze(self, duration_us: int) -> None:
        """Like `stall`, but no pending operation finishes either."""
        self._thaws_us = self._scheduler.now_us + duration_us
        self._last_done_us = max(self._last_done_us, self._thaws_us)

    @property
    def is_frozen(self) -> bool:
        return self._scheduler.now_us < self._thaws_us

    def _unless_frozen(self, finish: Callable[..., None], *arguments: object) -> None:
        if self._scheduler.now_us < self._thaws_us:
            self._scheduler.at(self._thaws_us, self._unless_frozen, finish, *arguments)
        else:
            finish(*arguments)

    def make_space(self) -> None:
        """Free disk space and resume the writes that were waiting for it."""
        self.space.make()
        waiting, self._waiting = self._waiting, []
        for write in waiting:
            self._begin(write)

    def finish(self) -> None:
        """Finish the pending writes now, as in a clean shutdown, unless the disk is failing."""
        while len(self._in_flight) > len(self._waiting) and not (self.fails or self.has_failed):
            self._make_durable(self._in_flight.popleft())

    def rot(self, share: float) -> None:
        """Corrupt one entry, at the relative position 0 <= share < 1 in the log; the log must not be empty."""
        position = int(share * len(self.entries))
        entry = self.entries[position]
        self.entries[position] = Entry(entry.index, entry.term, entry.kind, entry.data + b"?", entry.stamp_ms)
        self.is_damaged = True

    def crash(self, loses_power: bool = True) -> int:
        """Drop pending writes and return their count. If `loses_power`, power fails with probability `power_loss`."""
        for _ in self._waiting:
            self._in_flight.pop()
        if self.has_failed and self._cache.happens(0.7):
            self._expose_failed_writes()
        else:
            self._persist_some_writes()
        if loses_power and self._unsynced and self._power.strikes("power-loss", self.power_loss):
            self._lose_power()
        self.fails = self.has_failed = self.has_just_failed = False
        lost = len(self._in_flight) + len(self._waiting)
        self._in_flight.clear()
        self._waiting.clear()
        self._done.clear()
        if self.download is not None:
            self._keep_download(self.download, self._losses.between(0, len(self._received)))
        self._power_cycles += 1
        self._last_done_us = self._thaws_us = 0
        return lost

    def _persist_some_writes(self) -> None:
        """Let some pending writes reach the disk, and possibly a part of the next one."""
        for _ in range(self._rng.between(0, len(self._in_flight))):
            self._make_durable(self._in_flight.popleft())
        share = self._rng.unit() if self.tearing else 0.0
        part = torn(self._in_flight[0], share) if self._in_flight else None
        if part is not None and self._rng.strikes("torn-write", self.tearing):
            self._make_durable(part)

    def _expose_failed_writes(self) -> None:
        """Keep some failed writes readable after the restart, although none of them has reached the disk."""
        for _ in range(self._cache.between(0, len(self._in_flight))):
            if self._in_flight[0].install is not None:
                break  # the snapshot content that this write needs may have been lost
            self._shown.append(self._in_flight.popleft())

    def _lose_power(self) -> None:
        self._shown = []  # data that was only in the cache
        taken = self._unsynced if self.takes_all else self._power.between(0, self._unsynced)
        self._unsynced = 0
        if self.snapshots:
            taken = min(taken, max(self.end[1] - self.snapshots[-1][0].index, 0))  # entries in a snapshot are safe
        if taken:
            del self.entries[-taken:]
            self._cut_short(self.end[1])

    def _finish(self, power_cycle: int, number: int) -> None:
        if power_cycle != self._power_cycles or self._breaks():
            return
        self._done.add(number)
        while self._in_flight and self._in_flight[0].number in self._done:
            self._done.remove(self._in_flight[0].number)
            self._make_durable(self._in_flight.popleft())
        if number in self._done:
            self.notice("overtake")
        self._tell(Persisted(number))

    def _breaks(self) -> bool:
        """Whether the current operation fails. Only the first failure is reported to the node."""
        if self.has_failed:
            return True
        if self.fails:
            self.has_failed = True
            self._tell(StorageBroke("a sync failed"))
        return self.has_failed

    def _make_durable(self, write: Write) -> None:
        self.space.written(write)
        must_sync = self._syncs_all_of(write)
        if write.term is not None or write.cluster:
            self._unsynced = 0  # hard state is synced together with everything written before it
        if write.term is not None:
            self.term = write.term
            self.vote = write.vote
        if write.cluster:
            self.cluster = write.cluster
        if write.base[0] > self.base[0]:
            self._cut(*write.base)
        if write.entries:
            del self.entries[write.entries[0].index - 1 - self.base[0] :]
            self.entries.extend(write.entries)
            self._sync_later(len(write.entries))
        if write.install is not None:
            self.base = (write.install.index, write.install.term)
            self.entries = []
            self._keep(write.install, bytes(self._received))
        if must_sync:
            self._unsynced = 0
        self._changed(write)

    def _syncs_all_of(self, write: Write) -> bool:
        """Whether a write, including its entries, is synced immediately. Mirrors the rule in `Store.write`."""
        if not self.policy.interval_ms or changes_members(write.entries):
            return True
        truncates = bool(write.entries) and write.entries[0].index <= self.end[1]
        return truncates or write.base[0] > self.base[0] or write.install is not None

    def _sync_later(self, entries: int) -> None:
        """Schedule a sync for newly written entries, unless one is already scheduled."""
        if self.policy.interval_ms and not self._unsynced:
            speed = self.speed
            takes_us = self._power.long_tailed(speed.least_us, speed.usual_us)
            alarm_us = self._scheduler.now_us + self.policy.interval_ms * 1000
            self._scheduler.at(alarm_us + takes_us, self._sync, self._power_cycles)
        self._unsynced += entries

    def _sync(self, power_cycle: int) -> None:
        if power_cycle == self._power_cycles and not self._breaks():
            self._unsynced = 0

    def _cut(self, index: int, term: int) -> None:
        """Compact the log up to `index`, or drop the whole log if it has no entry with that index and term."""
        position = index - self.base[0]
        holds = position <= len(self.entries) and self.entries[position - 1].term == term
        self.entries = self.entries[position:] if holds else []
        self.base = (index, term)

    # Snapshots

    def save_snapshot(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> None:
        """Store a snapshot; this takes about as long as ten writes."""
        self.on_saving()
        self.notice("save")
        self.snapshots_begun += 1
        self.saving_index = snapshot.index
        done_us = self._scheduler.now_us + self._rng.long_tailed(self.speed.least_us, 10 * self.speed.usual_us)
        try:
            content = b"".join(chunks)
        except Exception as error:
            self._scheduler.at(done_us, self._unless_frozen, self._saving_failed, self._power_cycles, error)
        else:
            self._scheduler.at(done_us, self._unless_frozen, self._saved, self._power_cycles, snapshot, content)

    def _saving_failed(self, power_cycle: int, error: Exception) -> None:
        if power_cycle == self._power_cycles and not self._breaks():
            self._tell(SnapshotAborted(error))

    def _saved(self, power_cycle: int, snapshot: Snapshot, content: bytes) -> None:
        if power_cycle == self._power_cycles and not self._breaks():
            self._save(snapshot, content)
            self._tell(SnapshotSaved(snapshot))

    def _save(self, snapshot: Snapshot, content: bytes) -> None:
        if not self.snapshots or snapshot.index > self.snapshots[-1][0].index:
            self._keep(snapshot, content)

    def _keep(self, snapshot: Snapshot, content: bytes) -> None:
        self.snapshots = [*self.snapshots[-1:], (snapshot, content)]
        if self.download is not None and self.download.snapshot.index <= snapshot.index:
            self._drop_download()

    def receive_chunk(self, chunk: SnapshotChunk) -> None:
        """Store a snapshot chunk; after the last one, report whether the checksum matches."""
        self._receive(chunk)
        if chunk.last:
            self._scheduler.at(self._scheduler.now_us, self._check_download, self._power_cycles, chunk)

    def _receive(self, chunk: SnapshotChunk) -> None:
        if chunk.offset == 0:
            self._drop_download()
        else:
            there = Download(chunk.snapshot, chunk.fingerprint, chunk.offset)
            if self.download != there:
                raise InvariantError("N2", f"the disk holds {self.download}, but the chunk continues {there}")
        self._received += chunk.data
        self._keep_download(Download(chunk.snapshot, chunk.fingerprint, 0), len(self._received))

    def _check_download(self, power_cycle: int, chunk: SnapshotChunk) -> None:
        if power_cycle == self._power_cycles:
            fits = extended(EMPTY, self._received) == chunk.fingerprint
            if not fits:
                self._drop_download()
            self._tell(DownloadChecked(chunk.snapshot, fits))

    def _keep_download(self, download: Download, size_bytes: int) -> None:
        self._received = self._received[:size_bytes]
        self.download = Download(download.snapshot, download.fingerprint, size_bytes)

    def _drop_download(self) -> None:
        self._received = b""
        self.download = None

    def read_chunk(self, request: ChunkRequest) -> None:
        """Read a chunk of a snapshot; this takes as long as a write."""
        done_us = self._scheduler.now_us + self._rng.long_tailed(self.speed.least_us, self.speed.usual_us)
        self._scheduler.at(done_us, self._unless_frozen, self._chunk_is_read, self._power_cycles, request)

    def _chunk_is_read(self, power_cycle: int, request: ChunkRequest) -> None:
        if power_cycle != self._power_cycles:
            return
        for snapshot, content in self.snapshots:
            if snapshot == request.snapshot:
                end = request.offset + request.limit_bytes
                fingerprint = extended(EMPTY, content)
                self._tell(ChunkRead(request, fingerprint, content[request.offset : end], end >= len(content)))
                return
        self._tell(ChunkRead(request, 0, None, False))

    def read_snapshot(self, snapshot: Snapshot) -> Iterable[bytes]:
        return in_parts(*[content for stored, content in self.snapshots if stored == snapshot])


def torn(write: Write, share: float) -> Write | None:
    """Return the part of a torn write that survives: the hard state and some, but not all, of the entries.

    Returns None if nothing is found. A torn write never installs a snapshot, and leaves the log unchanged unless at
    least one entry survives.
    """
    kept = write.entries[: int(share * len(write.entries))]
    if not kept and write.term is None:
        return None
    return Write(write.number, write.term, write.vote, kept, write.base)


# The free space on a simulated disk (contract D2).
#
# The disk reserves log space in advance and reports it to the node. `Space` checks that the node accepts no more
# commands than fit in the reserved space. A full disk reserves nothing more until space is freed.


class Space:
    """Tracks the reserved and used space on one simulated disk.

    Args:
        tell: posts to the node's mailbox.
        reserve_bytes: space to preallocate, in bytes of entries; must exceed the largest entry.
    """

    def __init__(self, tell: Callable[[object], None], reserve_bytes: int) -> None:
        self.reserve_bytes = reserve_bytes
        self.is_full = False
        self._tell = tell
        self._taken = self._written = self._promised = 0

    def begin(self) -> None:
        """Report the reserved space to a starting node."""
        self._taken = self._written = self._promised = 0
        self._offer()

    def _offer(self) -> None:
        """Reserve as much space as possible and report it to the node."""
        if not self.is_full:
            self._promised = max(self._promised, self._written + self.reserve_bytes)
        self._tell(SpaceLeft(self._promised, self.is_full))

    def take(self, write: Write) -> bool:
        """Account for a write's size; return True if the write can start, or False if it must wait for space.

        Raises:
            InvariantError: the write has a command for which no space was reserved.
        """
        for entry in write.entries:
            self._taken += entry.size_bytes
            if entry.kind == COMMAND and self._taken > self._promised:
                raise InvariantError(
                    "D2",
                    f"the command at entry {entry.index} grows the log to {self._taken} bytes, "
                    f"but only {self._promised} were reserved",
                )
        return not self.is_full or self._taken <= self._promised + KEPT_BACK_BYTES

    def written(self, write: Write) -> None:
        self._written += sum(entry.size_bytes for entry in write.entries)
        if not self.is_full and 2 * (self._promised - self._written) < self.reserve_bytes:
            self._offer()

    def fill(self) -> None:
        if not self.is_full:
            self.is_full = True
            self._offer()

    def make(self) -> None:
        """Free up space on a full disk."""
        if self.is_full:
            self.is_full = False
            self._offer()
