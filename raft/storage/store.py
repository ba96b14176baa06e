"""A member's stable storage. It decides what to write, and leaves the I/O to the caller.

`Store` turns the core's writes into operations (see `disk.py`), ordered so that a power failure at any point is safe. A
`Write` becomes durable as `raft.driver.ports.Storage.write` requires.
"""

from ..entries import CONFIGURATION
from . import ballot, closing, snapshots
from .ballot import HardState
from .disk import CREATE, DELETE, SYNC, SYNC_DIRECTORY, perform
from .files import BALLAST
from .identity import FILE as IDENTITY
from .identity import Identity
from .log import SEGMENT_BYTES, SPARE, Log
from .recovery import recover
from .renewal import renew
from .snapshots import SAVED_PART, Received, SnapshotFile, SnapshotWriter

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..entries import Entry
    from ..messages import SnapshotChunk
    from ..ready import Write
    from ..snapshot import Snapshot
    from .disk import Operations

KEPT_SNAPSHOTS = 2
"""How many snapshots to keep: the newest, and the previous one, which a follower may still be downloading."""

_MIN_BALLAST_BYTES = 1 << 16


def create(disk, identity: Identity, segment_bytes: int = SEGMENT_BYTES) -> None:
    """Turn an empty directory into the data directory of a member.

    The directory becomes valid only with the last operation; after an earlier crash it can be created again. The
    clean-shutdown marker is written last, once the file names are durable.
    """
    log = Log(identity.incarnation, segment_bytes)
    perform(disk, ballot.creation(identity.incarnation, HardState(1, 0, None, 0)))
    perform(disk, log.begin_segment())
    perform(disk, identity.creation())
    perform(disk, closing.note(identity.incarnation, 1, log.position))


def create_from(disk, identity: Identity, snapshot: "Snapshot", chunks, segment_bytes: int = SEGMENT_BYTES) -> None:
    """Turn an empty directory into the data directory of a member that begins with a snapshot, and has not voted.

    The directory becomes valid only with the last operation. After an earlier crash it must be deleted, not reused.

    Args:
        identity: the owner of the directory.
        chunks: the snapshot's content, an iterable of bytes.
        segment_bytes: size of the first segment.
    """
    writer = SnapshotWriter(SAVED_PART, snapshot)
    perform(disk, writer.begin())
    for data in chunks:
        perform(disk, writer.add(data))
    perform(disk, writer.finish())
    promised = HardState(1, snapshot.term, None, snapshot.configuration.cluster)
    perform(disk, ballot.creation(identity.incarnation, promised))
    log = Log(identity.incarnation, segment_bytes)
    log.base = (snapshot.index, snapshot.term)
    perform(disk, log.begin_segment())
    perform(disk, identity.creation())
    perform(disk, closing.note(identity.incarnation, 1, log.position))


def exists(disk) -> bool:
    """Whether the directory is the data directory of a member."""
    return IDENTITY in disk.names()


def changes_members(entries: "tuple[Entry, ...]") -> bool:
    """Whether any entry is a configuration change.

    Such entries are always synced: a member that lost one could be elected by the former voters.
    """
    return CONFIGURATION in [entry.kind for entry in entries]


class Store:
    """The stored data of a member, opened for writing.

    Opening it reads the directory and repairs the effects of a crash.

    Args:
        segment_bytes: size of new segments.

    Attributes:
        recovered: the result of recovery, see `Recovered`.
        restored: the `Restored` that the node starts from.
        received: the snapshot that is being received, a `Received`, or None.

    Raises:
        NoDataDirectory, NewerFormat, DamagedStorage: see `recover`.
        OSError: the disk fails.
    """

    def __init__(self, disk, segment_bytes: int = SEGMENT_BYTES) -> None:
        self.recovered = recover(disk)
        found = self.recovered
        perform(disk, found.repairs)
        if not found.was_closed:
            renew(disk, found)
        self.restored = found.restored
        self._disk = disk
        self._incarnation: int = found.identity.incarnation
        self._hard_state: HardState = found.ballot
        self._snapshots = found.snapshots  # names, newest last
        self._saving: SnapshotWriter | None = None
        self.received: Received | None = found.received
        self._log = Log(self._incarnation, segment_bytes)
        self._log.resume(found.segments, found.end, found.base, found.last)
        names = disk.names()
        self._log.has_spare = SPARE in names and disk.size(SPARE) == segment_bytes
        if closing.FILE in names:
            perform(disk, [(DELETE, closing.FILE)])
        self._ballast_bytes = disk.size(BALLAST) if BALLAST in names else 0
        self._snapshot_bytes = disk.size(self._snapshots[-1]) if self._snapshots else 0
        if found.is_cut_short:
            self._log.reset(found.base[0], found.base[1])
            perform(disk, self._log.flush(True))
        perform(disk, self._log.mark())
        self._log.synced = self._log.position

    # Writes

    def write(self, writes: "list[Write]", sync: bool = True) -> "tuple[Operations, tuple[int, int]]":
        """Return the operations that store several writes together.

        Args:
            writes: `Write`s, in the order of their numbers.
            sync: whether their entries must be durable. Terms, votes, truncations, snapshots and configuration entries
                are always synced.

        Returns:
            The operations, and the position to pass to `synced` when they are done.
        """
        log = self._log
        operations: "Operations" = []
        must_sync = sync
        for write in writes:
            if write.term is not None or write.cluster:
                # All earlier writes must be durable before this hard state is written.
                operations += log.flush(True)
                operations += self._vote(write)
            if write.base[0] > log.base[0]:
                log.move_base(write.base[0], write.base[1])
                must_sync = True
            if write.entries:
                must_sync = must_sync or write.entries[0].index <= log.last or changes_members(write.entries)
                log.append(write.entries)
            if write.install is not None:
                operations += log.flush(True)
                operations += self._install(write.install)
                must_sync = True
        operations += log.flush(must_sync)
        operations += self._purge()
        return operations, log.position

    def sync(self) -> "tuple[Operations, tuple[int, int]]":
        """Return the operations that make the whole log durable, and the position to pass to `synced` afterwards."""
        return self._log.sync(), self._log.position

    def mark(self) -> "tuple[Operations, tuple[int, int]]":
        """Return the operations that write a sync mark, and the position to pass to `synced`; see `Log.mark`."""
        operations = self._log.mark()
        return operations, self._log.position

    def close(self) -> "Operations":
        """Return the final operations of a clean shutdown, which spare the next start from rewriting anything."""
        operations, position = self.sync()
        if self.wants_mark:
            self.synced(position)
            operations += self._log.mark()
        if self.received is not None and self.received.part in self._disk.names():
            operations.append((SYNC, self.received.part))
        return operations + closing.note(self._incarnation, self._hard_state.number, self._log.position)

    @property
    def wants_mark(self) -> bool:
        """Whether a sync mark is due: no header records the log's current end as durable, and a mark would fit.

        Marks have no reserved space. Until the next segment is preallocated, all free space may be promised to entries.
        """
        return not self._log.is_marked and self._log.has_spare

    def synced(self, position: "tuple[int, int]") -> None:
        """Record that the log is durable up to a position."""
        self._log.synced = max(self._log.synced, position)

    # Space (contract D2)

    @property
    def limit_bytes(self) -> int:
        """The total `Entry.size_bytes` that the store is guaranteed to accept, counted from when it was opened."""
        return self._log.taken_bytes + self._log.room_bytes

    @property
    def room_bytes(self) -> int:
        """The unused part of `limit_bytes`."""
        return self._log.room_bytes

    @property
    def is_short(self) -> bool:
        """Whether the store needs to reserve more disk space."""
        return not self._log.has_spare or self._wants_ballast

    def reserve(self) -> "Operations":
        """Return the operations that reserve space; pass them to `reserved` when they are done."""
        operations = self._log.reserve()
        if self._wants_ballast:
            # Allocate a little extra, so that the ballast is not recreated each time the snapshot grows.
            operations.append((CREATE, BALLAST, self._snapshot_bytes * 5 // 4 + _MIN_BALLAST_BYTES))
        return operations

    def reserved(self, operations: "Operations") -> None:
        """Record that operations of `reserve` are done."""
        for _, name, size in operations:
            if name == SPARE:
                self._log.has_spare = True
            else:
                self._ballast_bytes = size

    def ballast_is_gone(self) -> None:
        """Record that the `BALLAST` file was deleted to free disk space for a snapshot."""
        self._ballast_bytes = 0

    @property
    def _wants_ballast(self) -> bool:
        return self._ballast_bytes < self._snapshot_bytes + _MIN_BALLAST_BYTES

    def _vote(self, write: "Write") -> "Operations":
        last = self._hard_state
        term = last.term if write.term is None else write.term
        vote = last.vote if write.term is None else write.vote
        self._hard_state = HardState(last.number + 1, term, vote, write.cluster or last.cluster)
        operations: "Operations" = self._hard_state.writing(self._incarnation)
        return operations

    def _install(self, snapshot: "Snapshot") -> "Operations":
        writer, self.received = self.received, None
        assert writer is not None and writer.snapshot == snapshot, "N3: the snapshot to install was not received"
        assert writer.fits, "N2: the installed snapshot is not what was sent"
        operations = writer.finish() + self._keep(writer)
        self._log.reset(snapshot.index, snapshot.term)
        return operations

    def _purge(self) -> "Operations":
        """Delete segments that neither the log nor the oldest snapshot (the fallback after damage) needs."""
        if not self._snapshots:
            return []
        oldest = int(self._snapshots[0][:20])
        return self._log.purge(min(oldest, self._log.base[0]))

    # Snapshots

    def begin_snapshot(self, snapshot: "Snapshot") -> "Operations":
        """Return the operations that begin to save a snapshot; an unfinished earlier one is abandoned."""
        self._saving = SnapshotWriter(SAVED_PART, snapshot)
        return self._saving.begin()

    def add_to_snapshot(self, data: bytes) -> "Operations":
        """Return the operations that store more of the content of the current snapshot."""
        assert self._saving is not None, "no snapshot is being saved"
        return self._saving.add(data)

    def complete_snapshot(self) -> "Operations":
        """Return the last operations of the current snapshot that need space.

        A caller that waits for space must perform them before `finish_snapshot`, which counts the snapshot as stored.
        """
        assert self._saving is not None, "no snapshot is being saved"
        return self._saving.complete()

    def drop_snapshot(self) -> "Operations":
        """Return the operations that delete the current snapshot, because its content could not be read."""
        self._saving = None
        return [(DELETE, SAVED_PART)]

    def finish_snapshot(self) -> "Operations":
        """Return the operations that make the saved snapshot the newest, unless a newer one was stored meanwhile."""
        writer, self._saving = self._saving, None
        assert writer is not None, "no snapshot is being saved"
        if self._snapshots and self._snapshots[-1] >= snapshots.file_name(writer.snapshot.index, writer.snapshot.term):
            return [(DELETE, SAVED_PART)]
        return writer.finish() + self._keep(writer)

    def receive_chunk(self, chunk: "SnapshotChunk") -> "Operations":
        """Return the operations that store a `SnapshotChunk`; one with offset 0 begins a new snapshot.

        Once the last chunk is stored, installing the snapshot needs no more space.
        """
        operations: "Operations" = []
        if chunk.offset == 0:
            operations += self._drop_received()
            self.received = Received(chunk.snapshot, chunk.fingerprint)
            operations += self.received.begin()
        assert self.received is not None and self.received.size == chunk.offset, "N2: a chunk is out of order"
        operations += self.received.add(chunk.data)
        return operations + self.received.complete() if chunk.last else operations

    def check_received(self) -> "tuple[bool, Operations]":
        """Verify the received snapshot's fingerprint.

        Return (matches, operations); on a mismatch, the operations delete the snapshot.
        """
        assert self.received is not None, "no snapshot was received"
        return (True, []) if self.received.fits else (False, self._drop_received())

    def received_is_gone(self) -> None:
        """Record that the received snapshot was deleted, because there was no space for all of it."""
        self.received = None

    def _drop_received(self) -> "Operations":
        received, self.received = self.received, None
        return [] if received is None else [(DELETE, received.part)]

    def find_snapshot(self, snapshot: "Snapshot") -> "SnapshotFile | None":
        """Return a stored snapshot, or None if it has been deleted.

        Raises:
            DamagedStorage: the snapshot is damaged.
        """
        name = snapshots.file_name(snapshot.index, snapshot.term)
        return SnapshotFile(self._disk, name) if name in self._snapshots else None

    def _keep(self, writer: SnapshotWriter) -> "Operations":
        """Make a written snapshot the newest, and delete all but the newest `KEPT_SNAPSHOTS`.

        A partly received older snapshot is deleted too.
        """
        snapshot = writer.snapshot
        name = snapshots.file_name(snapshot.index, snapshot.term)
        self._snapshot_bytes = writer.size
        self._snapshots = [kept for kept in self._snapshots if kept < name] + [name]
        operations: "Operations" = []
        if self.received is not None and self.received.snapshot.index <= snapshot.index:
            operations += self._drop_received()
        while len(self._snapshots) > KEPT_SNAPSHOTS:
            operations.append((DELETE, self._snapshots.pop(0)))
        return operations + [(SYNC_DIRECTORY,)] if operations else []
