"""Storage in memory, for clusters in one process."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from io import BytesIO
from typing import Any

import gevent
from gevent import get_hub
from pykka import ActorRef

from quorate.raft.driver.actor import ChunkRead, DownloadChecked, Persisted, SnapshotSaved
from quorate.raft.driver.snapshot_schedule import SnapshotAborted
from quorate.raft.entries import Entry
from quorate.raft.membership import MAX_INCARNATION
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Restored, Write
from quorate.raft.snapshot import ChunkRequest, Download, Snapshot
from quorate.raft.storage.fingerprint import EMPTY, extended

from .transfers import StoredContent, content_in_memory

STEP_BYTES = 1 << 17  # of a snapshot that is being saved, per iteration of the event loop
PAUSE_S = 1e-6  # not 0, which would skip the loop's timers


class _Content:
    """A snapshot's content so far, and its fingerprint."""

    def __init__(self) -> None:
        self.buffer = BytesIO()  # its `getvalue` copies nothing
        self.fingerprint = EMPTY

    def add(self, data: bytes) -> None:
        self.buffer.write(data)
        self.fingerprint = extended(self.fingerprint, data)


class MemoryStorage:
    """The storage of one member, in memory.

    Everything reported as persisted survives a crash of the node, but not process exit.

    Like a disk, it is asynchronous: requests complete in order, in the next iteration of the event loop. A crash loses
    pending requests, but not the chunks already received from a leader's snapshot.

    Args:
        is_witness: whether the storage belongs to a witness; this never changes (contract M8).

    Attributes:
        incarnation: a random id chosen at creation. It lets the cluster detect when an existing member id comes back
            with new storage, and so has lost its votes and acknowledgements (contract M6).
    """

    def __init__(self, is_witness: bool = False) -> None:
        self._is_witness = is_witness
        self.incarnation = 1 + secrets.randbelow(MAX_INCARNATION)
        self._term = 0
        self._vote: str | None = None
        self._cluster = 0
        self._base = (0, 0)  # index and term of the entry before the first one stored
        self._entries: list[Entry] = []  # _entries[i] has index base + 1 + i
        # The last two snapshots, oldest first, with their contents and fingerprints.
        self._snapshots: list[tuple[Snapshot, bytes, int]] = []
        self._download: Download | None = None
        self._received = _Content()  # the snapshot being downloaded
        self._mailbox: ActorRef[Any] | None = None
        self._pending: list[Callable[[], object]] = []  # queued requests; each returns its report
        self._sync: Any = None  # a pending call of `_complete`
        self._saving: Any = None  # the greenlet that reads the next part of a snapshot

    def load(self) -> Restored:
        snapshot = self._snapshots[-1][0] if self._snapshots else None
        return Restored(
            self._term,
            self._vote,
            tuple(self._entries),
            self._base,
            snapshot,
            self.incarnation,
            self._is_witness,
            self._cluster,
            self._download,
        )

    def open(self, mailbox: ActorRef[Any]) -> None:
        self._mailbox = mailbox

    def write(self, write: Write) -> bool:
        """Start a write; the node receives one `Persisted` message per write, in order."""
        self._do_later(partial(self._store, write))
        return False

    def save_snapshot(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> None:
        """Start storing a snapshot; `SnapshotSaved` follows, or `SnapshotAborted` if its content cannot be read."""
        self._continue_saving(snapshot, iter(chunks), _Content())

    def _continue_saving(self, snapshot: Snapshot, chunks: Iterator[bytes], content: _Content) -> None:
        self._saving = None
        until = content.buffer.tell() + STEP_BYTES
        try:
            for chunk in chunks:
                content.add(chunk)
                if content.buffer.tell() >= until:
                    self._saving = gevent.spawn_later(PAUSE_S, self._continue_saving, snapshot, chunks, content)
                    return
        except Exception as error:
            self._do_later(partial(SnapshotAborted, error))
        else:
            self._do_later(partial(self._save, snapshot, content))

    def receive_chunk(self, chunk: SnapshotChunk) -> None:
        if chunk.offset == 0:
            self._download = Download(chunk.snapshot, chunk.fingerprint, 0)
            self._received = _Content()
        assert self._download is not None
        self._received.add(chunk.data)
        self._download = Download(chunk.snapshot, chunk.fingerprint, self._received.buffer.tell())
        if chunk.last:
            self._do_later(partial(self._check, chunk))

    def read_chunk(self, request: ChunkRequest) -> None:
        self._do_later(partial(self._read, request))

    def read_snapshot(self, snapshot: Snapshot) -> StoredContent:
        return content_in_memory(b"".join(content for stored, content, _ in self._snapshots if stored == snapshot))

    def close(self) -> None:
        """Stop posting completion messages and drop unfinished requests. Safe to call when not open."""
        if self._saving is not None:
            self._saving.kill(block=False)
            self._saving = None
        if self._sync is not None:
            self._sync.stop()
            self._sync = None
        self._pending = []
        self._mailbox = None

    def _do_later(self, action: Callable[[], object]) -> None:
        self._pending.append(action)
        if self._sync is None:
            self._sync = get_hub().loop.run_callback(self._complete)

    def _complete(self) -> None:
        self._sync = None
        pending = self._pending
        self._pending = []
        for action in pending:
            report = action()
            if self._mailbox is not None:
                self._mailbox.tell(report)

    def _store(self, write: Write) -> Persisted:
        if write.term is not None:
            self._term = write.term
            self._vote = write.vote
        if write.cluster:
            self._cluster = write.cluster
        if write.base[0] > self._base[0]:
            self._cut(*write.base)
        if write.entries:
            del self._entries[write.entries[0].index - 1 - self._base[0] :]
            self._entries.extend(write.entries)
        if write.install is not None:
            self._base = (write.install.index, write.install.term)
            self._entries = []
            self._keep(write.install, self._received)
        return Persisted(write.number)

    def _cut(self, index: int, term: int) -> None:
        """Compact the log up to an entry, or drop the whole log if it does not contain that entry."""
        position = index - self._base[0]
        holds = position <= len(self._entries) and self._entries[position - 1].term == term
        self._entries = self._entries[position:] if holds else []
        self._base = (index, term)

    def _save(self, snapshot: Snapshot, content: _Content) -> SnapshotSaved:
        # A newer snapshot from the leader may have been installed meanwhile; the newest snapshot must stay last.
        if not self._snapshots or snapshot.index > self._snapshots[-1][0].index:
            self._keep(snapshot, content)
        return SnapshotSaved(snapshot)

    def _check(self, chunk: SnapshotChunk) -> DownloadChecked:
        fits = self._received.fingerprint == chunk.fingerprint
        if not fits:
            self._drop_received()
        return DownloadChecked(chunk.snapshot, fits)

    def _drop_received(self) -> None:
        self._download = None
        self._received = _Content()

    def _keep(self, snapshot: Snapshot, content: _Content) -> None:
        self._snapshots = [*self._snapshots[-1:], (snapshot, content.buffer.getvalue(), content.fingerprint)]
        if self._download is not None and self._download.snapshot.index <= snapshot.index:
            self._drop_received()

    def _read(self, request: ChunkRequest) -> ChunkRead:
        for snapshot, content, fingerprint in self._snapshots:
            if snapshot == request.snapshot:
                end = request.offset + request.limit_bytes
                return ChunkRead(request, fingerprint, content[request.offset : end], end >= len(content))
        return ChunkRead(request, 0, None, False)
