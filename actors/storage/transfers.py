"""Streams snapshots in chunks: to disk, from a leader, to followers, and into a state machine.

A large snapshot therefore never has to fit in memory. Data directories and the simulated disks share this code; only
the way they perform the disk operations differs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.raft.driver.actor import ChunkRead, DownloadChecked, SnapshotSaved
from quorate.raft.driver.snapshot_schedule import SnapshotAborted
from quorate.raft.messages import SnapshotChunk
from quorate.raft.snapshot import ChunkRequest, Snapshot
from quorate.raft.storage.disk import SYNC
from quorate.raft.storage.snapshots import PIECE_BYTES, SAVED_PART, SnapshotFile, file_name
from quorate.raft.storage.store import Store

from .real_disk import ReadableDirectory

if TYPE_CHECKING:
    from quorate.raft.storage.disk import Operations

SYNC_BYTES = 4 * 1024 * 1024
"""A snapshot is synced every this many bytes, because one large sync at the end would stall the log's syncs."""


def saving(
    store: Store, snapshot: Snapshot, chunks: Iterable[bytes], tell: Callable[[object], None]
) -> Iterator[Operations]:
    """Yield batches of disk operations that store a snapshot; the caller completes each before taking the next.

    `tell` receives `SnapshotSaved`, or `SnapshotAborted` if reading `chunks` raises.
    """
    yield store.begin_snapshot(snapshot)
    remaining = iter(chunks)
    unsynced_bytes = 0
    while True:
        try:
            data = next(remaining)
        except StopIteration:
            break
        except Exception as error:
            yield store.drop_snapshot()
            tell(SnapshotAborted(error))
            return
        operations = store.add_to_snapshot(data)
        unsynced_bytes += len(data)
        if unsynced_bytes >= SYNC_BYTES:
            operations.append((SYNC, SAVED_PART))
            unsynced_bytes = 0
        yield operations
    yield store.complete_snapshot()
    yield store.finish_snapshot()
    tell(SnapshotSaved(snapshot))


def receive(
    store: Store,
    chunk: SnapshotChunk,
    attempt: Callable[[Operations, Callable[[int], object]], None],
    delete: Callable[[str], None],
    tell: Callable[[object], None],
) -> None:
    """Store a chunk of a leader's snapshot, for a later write to install.

    If the disk is full, the chunks received so far are deleted: waiting for space would delay term and vote writes.

    Args:
        attempt: `attempt(operations, done)` queues disk operations, which stop early if the disk is full. It then calls
            `done` in the event loop with the number of completed operations.
        delete: queues the deletion of a file, which need not exist.
        tell: puts a message into the node's mailbox.
    """
    if chunk.offset and store.received is None:
        return  # the download was aborted; the node is about to be notified
    operations = store.receive_chunk(chunk)
    received = store.received
    assert received is not None
    fits, dropping = store.check_received() if chunk.last else (True, [])
    operations += dropping

    def done(number: int) -> None:
        is_here = store.received is received
        if is_here and number < len(operations):
            store.received_is_gone()
            delete(received.part)
            tell(DownloadChecked(chunk.snapshot, False))
        elif chunk.last:
            tell(DownloadChecked(chunk.snapshot, is_here and fits))

    attempt(operations, done)


def read(store: Store, request: ChunkRequest) -> ChunkRead:
    """Read a chunk of a stored snapshot.

    Raises:
        DamagedStorage: the stored snapshot is damaged.
    """
    file = store.find_snapshot(request.snapshot)
    if file is None:
        return ChunkRead(request, 0, None, False)
    end = request.offset + request.limit_bytes
    data = file.read(request.offset, request.limit_bytes)
    return ChunkRead(request, file.fingerprint, data, end >= file.size)


class StoredContent:
    """A stored snapshot's content and size, for a state machine's `restore`. It can be iterated only once."""

    def __init__(self, pieces: Iterator[bytes], size_bytes: int) -> None:
        self.size_bytes = size_bytes
        self._pieces = pieces

    def __iter__(self) -> Iterator[bytes]:
        return self._pieces


def content_in_memory(content: bytes) -> StoredContent:
    """Return the content of a snapshot that is in memory."""
    starts = range(0, len(content), PIECE_BYTES)
    return StoredContent((content[start : start + PIECE_BYTES] for start in starts), len(content))


def content_in_directory(directory: Path, snapshot: Snapshot) -> StoredContent:
    """Return the content of a snapshot in a data directory, which its member may still be using.

    This opens the file again, because the member closes its own file when it deletes the snapshot.

    Raises:
        DamagedStorage: the snapshot is damaged; also raised while it is read.
    """
    disk = ReadableDirectory(directory)
    try:
        file = SnapshotFile(disk, file_name(snapshot.index, snapshot.term))
    except BaseException:
        disk.close()
        raise
    pieces = _closing(disk, file)
    next(pieces)  # start the generator: an unstarted generator would not close the file
    return StoredContent(pieces, file.size)


def _closing(disk: ReadableDirectory, file: SnapshotFile) -> Iterator[bytes]:
    try:
        yield b""
        yield from file.pieces()
    finally:
        disk.close()
