"""Snapshots and log compaction (paper section 7).

The core handles only snapshot metadata; the bytes stay with the storage and the state machine. A leader sends a
snapshot to a follower that needs compacted entries. It sends one chunk at a time, waits for each reply, and never
delays heartbeats to do so. The first chunk is small, because the reply may show that the follower already has a prefix,
from another leader or from before a restart; the transfer then resumes from there.
"""

from .messages import SnapshotChunk, SnapshotReceived
from .snapshot import ChunkRequest, Download, Snapshot

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .node import Node
    from .ready import Restored
    from .status import Restoring


PATIENCE = 8
"""While a follower downloads a snapshot, the next snapshot may be deferred up to this multiple of the threshold."""

FIRST_CHUNK_BYTES = 1024
"""The maximum size of the first chunk."""


class Snapshots:
    """Tracks one node's snapshots: stored, being received, and being installed.

    Installation has four steps. First, all chunks are handed to the storage, which verifies their fingerprint. Second,
    a write makes them the stored snapshot and deletes the log. Third, once that write is durable, the state machine is
    restored. Finally, when the restore finishes or moves to the background, the log is reset to start after the
    snapshot.

    Args:
        restored: the contents of storage.

    Attributes:
        newest: the newest `Snapshot` that is durable here, or None.
        download: the current `Download`, or None.
        installing: a `Snapshot` that has arrived completely and is being installed, or None.
        chunks: received chunks not yet handed to the storage.
        requests: chunk reads for followers, not yet handed to the storage.
        restoring: the progress of a state machine that is being restored while the node runs, or None.
        goal: a snapshot is due as soon as this index is applied, regardless of the thresholds.
    """

    def __init__(self, node: "Node", restored: "Restored") -> None:
        self._node = node
        self.newest = restored.snapshot
        self.goal = 0
        self.download = restored.download
        self.installing: "Snapshot | None" = None
        self.chunks: "list[SnapshotChunk]" = []
        self.requests: "list[ChunkRequest]" = []
        self._source: "str | None" = None  # the leader that sent the last chunk of the download
        self._rests_until_ms = 0  # no download starts before this time
        self._is_checked = False  # whether the snapshot to install matches its fingerprint
        self._install_write = 0  # the write that installs it: 0 before it is issued, -1 once it is durable
        self._restore: "Snapshot | None" = None  # installed, and waiting to be restored into the state machine
        self.restoring: "Restoring | None" = None

    # Taking a snapshot

    @property
    def is_due(self) -> bool:
        """Whether enough entries have been applied since the last snapshot to take a new one (contract N1)."""
        log = self._node.log
        config = self._node.config
        covered = 0 if self.newest is None else self.newest.index
        if self.installing is not None or log.applied_index <= covered:
            return False
        entries = log.applied_index - covered
        if covered < self.goal <= log.applied_index:
            return bool(log.configurations.at(log.applied_index).members)
        if entries < config.snapshot_entries and log.applied_bytes < config.snapshot_bytes:
            return False
        if (
            self.is_awaited
            and entries < PATIENCE * config.snapshot_entries
            and log.applied_bytes < PATIENCE * config.snapshot_bytes
        ):
            return False
        # A member that joins does not know the membership yet, and a snapshot must include it (contract N4).
        return bool(log.configurations.at(log.applied_index).members)

    @property
    def is_awaited(self) -> bool:
        """Whether a follower is making progress with the current snapshot.

        A new snapshot would compact the entries that follow the current one, and eventually delete it, so a slow
        follower would restart its download forever (contract N6).
        """
        node = self._node
        if node.leading is None:
            return False
        grace_ms = node.config.election_timeout_ms
        progress = node.leading.progress
        return any(
            progress[follower].snapshot is not None and node.now - progress[follower].advanced_ms < grace_ms
            for follower in sorted(progress)
        )

    def describe(self) -> Snapshot:
        """Return metadata for a new snapshot (contract N4), and reset the byte count towards the next one."""
        self._node.log.applied_bytes = 0
        return self.present()

    def present(self) -> Snapshot:
        """Return snapshot metadata for the current state. At least one entry must have been applied."""
        log = self._node.log
        index = log.applied_index
        term = log.term_at(index)
        assert term is not None, "applied entries are in the log, or are its base"
        return Snapshot(index, term, log.stamp_at(index), log.configurations.at(index))

    def saved(self, snapshot: Snapshot) -> None:
        """Record that a snapshot is durable, and compact the log that it covers, except for a tail."""
        if self.newest is None or snapshot.index > self.newest.index:
            self.newest = snapshot
            self._node.tracer.snapshot_taken(snapshot)
            self._node.log.compact(snapshot.index - self._node.config.snapshot_tail_entries)

    # Sending a snapshot

    def ask_for_chunk(self, follower: str, snapshot: Snapshot, offset: int) -> None:
        """Ask the storage to read a snapshot chunk for a follower."""
        node = self._node
        limit_bytes = node.config.snapshot_chunk_bytes
        if offset == 0:
            limit_bytes = min(limit_bytes, FIRST_CHUNK_BYTES)
        self.requests.append(ChunkRequest(follower, node.term, snapshot, offset, limit_bytes))

    def chunk_read(self, request: ChunkRequest, fingerprint: int, data: "bytes | None", last: bool) -> None:
        """Send a chunk that was read on request; `data` is None if the snapshot has been deleted."""
        node = self._node
        if not node.leads(request.term):
            return
        if data is None:
            node.role.on_snapshot_gone(request.receiver, request.snapshot)
        else:
            chunk = SnapshotChunk(node.id, request.term, request.snapshot, fingerprint, request.offset, data, last)
            node.outbox.send(request.receiver, chunk)

    # Installing a snapshot

    def receive(self, chunk: "SnapshotChunk") -> int:
        """Accept a chunk if it is the next one, and return how many bytes of the snapshot have arrived.

        Only a chunk at offset 0 starts a new download: a late chunk of an obsolete snapshot must not discard the
        current download.
        """
        download = self.download
        if download is None or not download.is_of(chunk.snapshot, chunk.fingerprint):
            if chunk.offset > 0:
                return 0
            download = self.download = Download(chunk.snapshot, chunk.fingerprint, 0)
            self._source = None
        if self._source != chunk.sender:
            self._source = chunk.sender
            self._node.tracer.download_begun(chunk.sender, download)
        if chunk.offset == download.size_bytes:
            download = Download(chunk.snapshot, chunk.fingerprint, chunk.offset + len(chunk.data))
            self.download = download
            self.chunks.append(chunk)
            if chunk.last:
                self.download = None
                self.installing = chunk.snapshot
                self._is_checked = False
        return download.size_bytes

    def checked(self, snapshot: Snapshot, fits: bool) -> None:
        """Record whether a completely received snapshot matches its fingerprint.

        If it does not, or if there was no space for it, the storage has deleted it and it must be sent again. The
        leader resends unacknowledged chunks, but this node ignores them for an election timeout, because the cause may
        persist.
        """
        is_whole = snapshot == self.installing
        if is_whole:
            self._is_checked = fits
        if fits or not (is_whole or (self.download is not None and self.download.snapshot == snapshot)):
            return
        self.download = self.installing = None
        self._rests_until_ms = self._node.now + self._node.config.election_timeout_ms
        self._node.tracer.download_refused(snapshot)

    @property
    def rests(self) -> bool:
        """Whether downloads are paused, because one has just failed or the state machine is being restored."""
        return self._node.now < self._rests_until_ms or self.restoring is not None

    @property
    def have_unstaged(self) -> bool:
        """Whether a received snapshot still needs the write that installs it."""
        return self._is_checked and self.installing is not None and self._install_write == 0

    def stage(self, number: int) -> "Snapshot | None":
        """Return the snapshot to install in the write with this number, or None."""
        if not self.have_unstaged:
            return None
        self._install_write = number
        return self.installing

    def persisted(self, done: int) -> None:
        """Record that all writes up to a number are durable."""
        if 0 < self._install_write <= done:
            self._install_write = -1
            self._restore = self.installing

    def begin_restoring(self, restoring: "Restoring") -> None:
        """Record that the state machine is being restored while the node runs, until `restored` is called.

        An installed snapshot is durable, so the log starts after it at once, and the leader is informed.
        """
        self.restoring = restoring
        self._node.log.is_held = True
        self._node.tracer.restore_progress(restoring, restoring.size_bytes)
        if self._node.role.leader is not None:
            self.report_restoring(self._node.role.leader, restoring)  # must precede the acknowledgement
        if self.installing is not None:
            self._reset_log(restoring.snapshot)

    def report_restoring(self, leader: str, restoring: "Restoring") -> None:
        """Report restore progress to the leader."""
        self._notify_machine(leader, restoring.snapshot, restoring.taken_bytes, restoring.size_bytes)

    def _notify_machine(self, leader: str, snapshot: Snapshot, taken_bytes: int, size_bytes: int) -> None:
        node = self._node
        node.outbox.send_in_term(leader, SnapshotReceived(node.id, node.term, snapshot.index, size_bytes, taken_bytes))

    def restored(self, snapshot: Snapshot) -> None:
        """Record that the state machine has been restored, and complete any pending installation."""
        if self.installing is not None:
            self._reset_log(snapshot)
        restoring, self.restoring = self.restoring, None
        if restoring is None:
            return
        node = self._node
        node.log.is_held = False
        node.tracer.restore_progress(restoring, restoring.taken_bytes)
        node.reads.applied(node.log.applied_index)
        if node.role.leader is not None:
            self._notify_machine(node.role.leader, snapshot, restoring.taken_bytes, restoring.taken_bytes)

    def _reset_log(self, snapshot: Snapshot) -> None:
        self.installing = None
        self._install_write = 0
        self.newest = snapshot
        self._node.log.replace_by_snapshot(snapshot)
        self._node.tracer.snapshot_installed(snapshot)
        self._node.follow_configuration(self._node.now)
        self._node.features.follow_commit()
        self._node.role.on_restored(snapshot.index)

    # Output

    @property
    def have_work(self) -> bool:
        """Whether there are chunks to store or send, or a snapshot to restore from; see `take`."""
        return bool(self.chunks or self.requests) or self._restore is not None

    def take(self) -> "tuple[list[SnapshotChunk], list[ChunkRequest], Snapshot | None]":
        """Drain the chunks to store, the chunks to read and send, and the snapshot to restore from."""
        taken = (self.chunks, self.requests, self._restore)
        self.chunks = []
        self.requests = []
        self._restore = None
        return taken
