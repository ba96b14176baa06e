"""A board's stable storage: a write-ahead log and snapshots in one directory.

`Flash` implements `raft.driver.ports.Storage` with synchronous writes. It also keeps the log within its capacity: it
reports the free space to the node, and holds some back for entries that cannot be rejected.

Other files may fill the flash at any moment. The member then writes into its `Reserve`, so it still votes, follows its
leader and serves reads; as leader it refuses commands, see `is_full`. If the reserve runs out too, writes wait for
space, and nothing is acknowledged meanwhile.
"""

import sys

from raft import const
from raft.driver.actor import ChunkRead, DownloadChecked, Persisted, SnapshotSaved, SpaceLeft
from raft.entries import OVERHEAD_BYTES
from raft.errors import InvalidConfig
from raft.ready import Restored

from .files import Files
from .reserve import BLOCK_BYTES, Reserve
from .ring import Ring
from .snapshot_file import RECEIVED, SAVED, SnapshotFile
from .wal import Wal

TYPE_CHECKING = const(False)
if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft.messages import SnapshotChunk
    from raft.ready import Write
    from raft.snapshot import ChunkRequest, Snapshot

_LEAST_BYTES = const(4096)
MAX_ENTRY_BYTES = 3840  # maximum command size; more would exceed the largest body of a `link.Link`
_MEMBER_BYTES = const(40)  # per member in a configuration, excluding the id
_LOG_BLOCKS = const(2)  # the part of the reserve that snapshots leave for the log
_MAX_RESERVE_BLOCKS = const(36)
_POLL_MS = const(1000)  # how often a full flash is searched for space
_MAX_REPORTS = const(8)  # `Persisted` messages for one batch, because the mailbox is small


class Flash:
    """One member's stable storage on a board's flash file system.

    Args:
        files: the path of a directory for this member alone; created if necessary.
        capacity_bytes: the limit on the log's total `Entry.size_bytes`. `fitting` returns matching settings.
        tell: posts to the node's mailbox.
        node: the member's id. Storage created for another member is rejected.
        is_witness: fixed when the storage is created.
    """

    def __init__(self, files: str, capacity_bytes: int, tell, node: str, is_witness: bool = False) -> None:
        self.files = Files(files)
        self._tell = tell
        self._is_witness = is_witness
        self._capacity_bytes = capacity_bytes
        if is_witness:
            from .terms import Terms  # only a witness needs it

            self._ring: Ring = Terms()
        else:
            self._ring = Ring(capacity_bytes)
        self._wal = Wal(self.files, self._ring, node, is_witness)
        # Enough for the log, its replacement and small snapshots.
        self._reserve = Reserve(self.files, min(4 + 2 * capacity_bytes // BLOCK_BYTES, _MAX_RESERVE_BLOCKS))
        self._snapshots: "list[SnapshotFile]" = []  # the two newest snapshots
        self._received: "SnapshotFile | None" = None
        self._snapshot_blocks = 2  # the space that the next snapshot is expected to take
        self._is_unsaved = False  # whether the node's last snapshot did not fit
        self._is_installing = False  # whether the received snapshot has yet to be renamed into place
        self._first = 0  # the first index that differs between the ring and the file, or 0
        self._waiting: "list[int]" = []  # writes that found no space, and were not reported as durable yet
        self._retry_blocks: "int | None" = None  # while they are not durable: the reserve that another attempt needs
        self._poll_ms = 0
        self._taken_bytes = 0  # total size of the entries written since startup
        self._reported = (-1, False)  # the last `SpaceLeft` reported

    def load(self) -> Restored:
        """Return the durable state; create the storage if the directory has none. An ordinary start writes nothing.

        Raises:
            StorageError: the storage is damaged, another member's, too large for the capacity, or cannot be created.
        """
        from .recovery import recover

        if sys.modules.pop("micro.recovery", None):  # on CPython it has another name, and may stay
            sys.modules["micro"].recovery = None  # type: ignore[attr-defined]  # the last reference to the module
        stored = self._wal
        self._snapshots = recover(self.files, stored, self._reserve)
        self._report_space(self._ring.used_bytes)
        return Restored(
            stored.term,
            stored.vote,
            self._ring,  # type: ignore[arg-type]
            stored.base,
            self._snapshots[-1].snapshot if self._snapshots else None,
            stored.incarnation,
            self._is_witness,
            stored.cluster,
        )

    def is_full(self) -> bool:
        """Whether the flash is full, so that a leader must refuse commands. If it was, this looks for space first."""
        reserve = self._reserve
        if reserve.is_full:
            reserve.refill(self._snapshot_blocks)
        return reserve.is_full

    @property
    def problem(self) -> "str | None":
        """What is wrong with the flash and what to do about it, or None."""
        reserve = self._reserve
        node = self._wal.owner[0]
        if reserve.is_full:
            missing = reserve.blocks + self._snapshot_blocks + 2 - reserve.held  # a directory takes two blocks
            return f"the flash of {node} is full: delete at least {4 * missing} KB of files outside {self.files.folder}"
        if self.files.is_fat:
            return f"a power cut can damage the FAT file system of {node}: save its files, and format it as littlefs"
        return None

    def write(self, write: "Write") -> bool:
        """Make a `Write` durable, or return False if there is no space; see `go_on`."""
        stored = self._wal
        entries = write.entries
        if write.term is not None:
            stored.term = write.term
            stored.vote = write.vote
        stored.cluster = write.cluster or stored.cluster
        has_shrunk = write.install is None and write.base[0] > stored.base[0]
        if has_shrunk:
            stored.base = write.base
        if write.install is not None:
            assert self._received and self._received.snapshot == write.install, "only a download can be installed"
            self._is_installing = True
        for entry in entries:
            self._taken_bytes += entry.size_bytes
            self._first = min(self._first or entry.index, entry.index)
        # On a full flash, compact the file as soon as that gains space.
        compacts = stored.size > self._ring.used_bytes + self._capacity_bytes or (has_shrunk and self._reserve.is_full)
        if self._flush(entries if self._retry_blocks is None else None, compacts):
            return True
        self._waiting.append(write.number)
        return False

    def go_on(self, now_ms: int = 0) -> None:
        """Resume whatever is waiting for space. Given the time, this searches a full flash only once a second.

        Call this after each batch, and never during one: it writes entries from the ring, so the node must have passed
        all its changes to `write`.
        """
        reserve = self._reserve
        if not 0 < now_ms < self._poll_ms:
            self._poll_ms = now_ms + _POLL_MS
            self.is_full()
            if self._retry_blocks is not None and (reserve.held >= self._retry_blocks or not reserve.is_full):
                self._flush(None, False)
            if self._is_unsaved and self._spares(self._snapshot_blocks):
                self._is_unsaved = False
                self._tell(SnapshotSaved(None))
            self._report_space(self._ring.used_bytes)
        if self._waiting and self._retry_blocks is None:
            for number in self._waiting[:_MAX_REPORTS]:
                self._tell(Persisted(number))
            del self._waiting[:_MAX_REPORTS]

    def close(self) -> None:
        """Close the files. No other method may be called afterwards."""
        self._drop_received()
        self._wal.close()

    def _flush(self, entries, compacts: bool) -> bool:
        """Store all writes so far; return whether they fitted. `entries` begin at `_first`; None reads the ring."""
        stored = self._wal
        ring = self._ring
        run = self._reserve.run
        received = self._received
        # Store the term first: it must not be older than the snapshot's.
        if received and self._is_installing and run(stored.append, 0, ()) and run(received.publish):
            self._is_installing = False
            self._received = None
            self._keep(received)
            stored.base = (received.snapshot.index, received.snapshot.term)
            self._first = stored.base[0] + 1
            entries = ()
        # Between installing a snapshot and restoring it, the ring still holds the old log.
        is_current = not ring or ring[0].index == stored.base[0] + 1
        if entries is None:
            entries = ring[self._first - 1 - stored.base[0] :] if self._first and is_current else ()
        is_durable = not self._is_installing and (
            (compacts and is_current and run(stored.rewrite)) or run(stored.append, self._first, entries)
        )
        self._report_space(ring.used_bytes if is_current else 0)
        if is_durable:
            self._first = 0
            self._retry_blocks = None
        else:
            # An attempt that is bound to fail would only wear the flash, unless there is no block left to erase.
            self._retry_blocks = self._reserve.held and self._reserve.held + 1
        return is_durable

    def _report_space(self, used_bytes: int) -> None:
        """Refill the reserve; then tell the node if its log has more space, or has become or ceased to be full.

        The log is full when the flash is, or when half of the space for no-ops and configurations is used.
        """
        is_full = self.is_full()
        if self._is_witness:
            return  # a witness stores no commands, so its log never fills up
        capacity_bytes = self._capacity_bytes
        reserve_bytes = _reserve_bytes(capacity_bytes)
        limit_bytes = self._taken_bytes + capacity_bytes - reserve_bytes - used_bytes
        is_full = is_full or used_bytes > capacity_bytes - reserve_bytes // 2
        if limit_bytes > self._reported[0] or is_full != self._reported[1]:
            self._reported = (limit_bytes, is_full)
            self._tell(SpaceLeft(limit_bytes, is_full))

    # Snapshots

    def save_snapshot(self, snapshot: "Snapshot", chunks: "Iterable[bytes]") -> None:
        """Store a snapshot. If it does not fit, `go_on` asks the node for another once there is space."""
        saved = SnapshotFile(self.files, snapshot, SAVED)
        if self._add(saved, chunks, True, self._snapshot_blocks) and self._reserve.run(saved.publish):
            self._keep(saved)
            self._tell(SnapshotSaved(snapshot))
        else:
            saved.delete()
            self._is_unsaved = True
        self.is_full()

    def receive_chunk(self, chunk: "SnapshotChunk") -> None:
        """Store a chunk of the leader's snapshot. A crash discards the whole download."""
        fits = True
        if chunk.offset == 0:
            self._drop_received()
            self._received = SnapshotFile(self.files, chunk.snapshot, RECEIVED)
            fits = self._spares(self._snapshot_blocks)
        received = self._received
        if received is None:
            return  # the download was dropped for lack of space; the node is about to be notified
        assert received.size_bytes == chunk.offset, "a chunk is out of order"
        fits = fits and self._add(received, (chunk.data,), chunk.last, 1 + len(chunk.data) // BLOCK_BYTES)
        if not fits or (chunk.last and received.fingerprint != chunk.fingerprint):
            self._drop_received()
        if chunk.last or not fits:
            self._tell(DownloadChecked(chunk.snapshot, self._received is not None))
        self.is_full()

    def read_chunk(self, request: "ChunkRequest") -> None:
        stored = self._stored(request.snapshot)
        if stored is None:
            self._tell(ChunkRead(request, 0, None, False))
            return
        data = stored.read(request.offset, request.limit_bytes)
        last = request.offset + len(data) >= stored.size_bytes
        self._tell(ChunkRead(request, stored.fingerprint, data, last))

    def read_snapshot(self, snapshot: "Snapshot") -> "Iterable[bytes]":
        stored = self._stored(snapshot)
        assert stored is not None, "only a stored snapshot can be read"
        return stored

    def _stored(self, snapshot: "Snapshot") -> "SnapshotFile | None":
        for stored in self._snapshots:
            if stored.snapshot == snapshot:
                return stored
        return None

    def _spares(self, blocks: int) -> bool:
        """Whether a snapshot may take this many blocks."""
        return not self._reserve.is_full or self._reserve.held >= blocks + _LOG_BLOCKS

    def _add(self, file: SnapshotFile, chunks: "Iterable[bytes]", is_last: bool, blocks: int) -> bool:
        """Add content of about this many blocks to a snapshot; return whether it fitted.

        Unlike a write to the log, this cannot be repeated, so the reserve is released in advance.
        """
        if not self._spares(blocks):
            return False
        if self._reserve.is_full:
            self._reserve.release(blocks)
        try:
            file.add(chunks, is_last)
            return True
        except OSError as error:
            self.files.raise_unless_full(error)
        # Each failure raises the estimate, so the flash is not worn out by attempts.
        if self._reserve.is_full:
            self._snapshot_blocks += 1 + self._snapshot_blocks // 2
        self._snapshot_blocks = max(self._snapshot_blocks, 2 + file.size_bytes // BLOCK_BYTES)
        self._reserve.is_full = True
        return False

    def _keep(self, newest: SnapshotFile) -> None:
        """Retain this snapshot and the previous one, which a follower may still be downloading."""
        while len(self._snapshots) > 1:
            self._snapshots.pop(0).delete()
        self._snapshots.append(newest)
        self._snapshot_blocks = 2 + newest.size_bytes // BLOCK_BYTES

    def _drop_received(self) -> None:
        if self._received is not None:
            self._received.delete()
            self._received = None


def _reserve_bytes(capacity_bytes: int) -> int:
    """Return the log space reserved for no-ops and configurations, which are never rejected."""
    return 1024 + capacity_bytes // 16


def fitting(capacity_bytes: int, is_witness: bool = False, members=()) -> "dict[str, int]":
    """Return `raft.config.Config` settings that keep a log of this capacity from filling up permanently.

    The capacity is split into thirds: uncommitted entries, entries awaiting the next snapshot, and the tail kept after
    a snapshot. A follower thus always has space for the next command, even if it must first overwrite an earlier
    leader's entries. This holds only if all members use the settings for the smallest capacity among them.

    Args:
        capacity_bytes: at least 4096.
        is_witness: a witness needs no space for commands.
        members: all ids that may ever be in the cluster at once, since configuration entries list them.

    Raises:
        InvalidConfig: the capacity is too small.
    """
    if capacity_bytes < _LEAST_BYTES:
        raise InvalidConfig("capacity_bytes", capacity_bytes, f"{_LEAST_BYTES} or more")
    max_entry_bytes = min(capacity_bytes // 32, MAX_ENTRY_BYTES)
    if is_witness:
        return {
            "max_entry_bytes": max_entry_bytes,
            "max_apply_entries": 64,
            "snapshot_entries": 2000,
            "snapshot_tail_entries": 200,
        }
    configuration_bytes = OVERHEAD_BYTES + sum([len(id.encode()) + _MEMBER_BYTES for id in members])
    least_bytes = 16 * (configuration_bytes - 512)  # half a kilobyte of the reserve is for no-ops
    if capacity_bytes < least_bytes:
        raise InvalidConfig("capacity_bytes", capacity_bytes, f"{least_bytes} or more with {len(members)} members")
    entry_bytes = max(OVERHEAD_BYTES + max_entry_bytes, configuration_bytes)
    third_bytes = (capacity_bytes - _reserve_bytes(capacity_bytes) - 2 * entry_bytes) // 3
    return {
        "max_entry_bytes": max_entry_bytes,
        "max_uncommitted_bytes": third_bytes,
        "max_append_entries": 16,
        "max_append_bytes": 512,
        "window_messages": 2,
        "window_bytes": third_bytes,
        "max_apply_entries": 16,
        "max_pending_reads": 16,
        "snapshot_entries": third_bytes // OVERHEAD_BYTES,
        "snapshot_bytes": third_bytes,
        "snapshot_tail_entries": third_bytes // entry_bytes,
        "snapshot_chunk_bytes": 512,
    }
