"""How a replica whose state is wrong gets that of another member, and keeps its log (contract T5, M16).

The replica stops applying, and asks for a snapshot that is at least as new as its own state. It stores that snapshot as
if it had taken it, and restores it. So its state only moves forward, and a crash at any step leaves a valid directory.
It votes and replicates throughout.
"""

from ..messages import Message, is_number
from ..snapshot import MAX_FINGERPRINT, ChunkRequest, Snapshot

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..driver.actor import ChunkRead
    from ..driver.snapshot_schedule import SnapshotScheduler
    from ..node import Node

NOT_YET = 0  # in place of a chunk's index, while the source takes its snapshot; with `last`, once it has deleted it
MAX_SILENCE = 2  # of the source, in election timeouts


class StateRequest(Message):
    """Asks for a chunk of the snapshot at an index. For offset 0, any later snapshot will do too."""

    __slots__ = FIELDS = ("sender", "term", "index", "offset")
    handler = "on_state_request"

    def __init__(self, sender: str, term: int, index: int, offset: int) -> None:
        self.sender = sender
        self.term = term
        self.index = index
        self.offset = offset

    def _body_problem(self) -> "str | None":
        return None if is_number(self.index, 1) and is_number(self.offset, 0) else "it must have an index and an offset"


class StateChunk(Message):
    """The response to a `StateRequest`; the fields are those of a `SnapshotChunk`."""

    __slots__ = FIELDS = ("sender", "term", "index", "fingerprint", "offset", "data", "last")
    handler = "on_state_chunk"

    def __init__(
        self, sender: str, term: int, index: int, fingerprint: int, offset: int, data: bytes, last: bool
    ) -> None:
        self.sender = sender
        self.term = term
        self.index = index
        self.fingerprint = fingerprint
        self.offset = offset
        self.data = data
        self.last = last

    def _body_problem(self) -> "str | None":
        if not (is_number(self.index, 0) and is_number(self.offset, 0)):
            return "it must have an index and an offset"
        if type(self.fingerprint) is not int or not 0 <= self.fingerprint <= MAX_FINGERPRINT:
            return "the fingerprint must fit in 64 bits"
        return None if type(self.data) is bytes and type(self.last) is bool else "it must have data and a flag"


class StateChunkRequest(ChunkRequest):
    """Marks the storage's `ChunkRead` as one for a `StateSource`."""

    __slots__ = ()


class StateSource:
    """Sends this member's stored snapshots to the replicas that ask, and takes one if the newest is too old."""

    def __init__(self, node: "Node", storage, scheduler: "SnapshotScheduler") -> None:
        node.extensions[StateRequest] = self
        self._node = node
        self._storage = storage
        self._scheduler = scheduler
        self._waiting: "dict[str, StateRequest]" = {}  # until the next snapshot is saved
        self._sending: "dict[str, Snapshot]" = {}

    def on_state_request(self, request: StateRequest, now: int) -> None:
        """Read the chunk, or take a snapshot first. If this member cannot, its silence sends the replica elsewhere."""
        node = self._node
        newest = node.snapshots.newest
        if request.offset:
            snapshot = self._sending.get(request.sender)
            if snapshot is not None and snapshot.index == request.index:
                self._read(request, snapshot)
        elif newest is not None and newest.index >= request.index:
            self._sending[request.sender] = newest
            self._read(request, newest)
        elif self._scheduler.can_save() and request.index <= node.log.last_index:
            # A goal beyond the log would hold back the snapshots that others wait for.
            self._waiting[request.sender] = request
            self._scheduler.hurry(request.index)
            log = node.log
            if (log.applied_index if log.is_held else log.appliable_index) >= request.index:
                node.outbox.send_in_term(request.sender, StateChunk(node.id, node.term, NOT_YET, 0, 0, b"", False))

    def on_saved(self, now: int) -> None:
        """Serve the replicas that have waited for a snapshot."""
        waiting = self._waiting
        self._waiting = {}
        for member in sorted(waiting):
            self.on_state_request(waiting[member], now)

    def _read(self, request: StateRequest, snapshot: Snapshot) -> None:
        limit_bytes = self._node.config.snapshot_chunk_bytes
        self._storage.read_chunk(StateChunkRequest(request.sender, request.term, snapshot, request.offset, limit_bytes))

    def on_chunk_read(self, read: "ChunkRead") -> None:
        """Send a chunk, or say that its snapshot has been deleted: the replica applies nothing while it waits."""
        node = self._node
        request = read.request
        if read.data is None:
            chunk = StateChunk(node.id, node.term, NOT_YET, 0, 0, b"", True)
        else:
            index = request.snapshot.index
            chunk = StateChunk(node.id, node.term, index, read.fingerprint, request.offset, read.data, read.last)
        node.outbox.send_in_term(request.receiver, chunk)


class _Download:
    """What has arrived of one snapshot. Until the first chunk, `index` is the least that will do."""

    def __init__(self, source: str, index: int, now: int) -> None:
        self.source = source
        self.index = index
        self.fingerprint = 0
        self.chunks: "list[bytes]" = []
        self.size_bytes = 0
        self.is_for_disk = False
        self.is_complete = False
        self.is_saving = False
        self.heard_ms = now
        self.due_ms = now


class StateFetch:
    """Replaces this replica's state by another member's.

    Args:
        restore: restores the state machine from a stored snapshot.

    Attributes:
        stored, completed, failed: count the transfers.
    """

    def __init__(self, node: "Node", scheduler: "SnapshotScheduler", restore) -> None:
        node.extensions[StateChunk] = self
        self.stored = 0
        self.completed = 0
        self.failed = 0
        self._node = node
        self._scheduler = scheduler
        self._restore = restore
        self._download: "_Download | None" = None

    def begin(self, source: str, now: int, is_for_disk: bool) -> None:
        """Stop applying entries, and ask a member for its state. With `is_for_disk`, the one in memory is right."""
        log = self._node.log
        log.is_held = True
        self._download = _Download(source, max(log.applied_index, self._scheduler.covered + 1), now)
        self._download.is_for_disk = is_for_disk
        self.settle(now)

    def redirect(self, sources: "list[str]", now: int) -> None:
        """Ask another member, if the one that was asked is no longer among the sources, and is not sending.

        Such a member may be about to fetch a state itself, and then deletes the snapshot that it has begun to send.
        """
        download = self._download
        if download is None or download.is_complete or not sources or download.source in sources:
            return
        if not download.chunks or now - download.heard_ms > self._node.config.retry_ms:
            self._download = _Download(sources[0], download.index, now)
            self._download.is_for_disk = download.is_for_disk

    def cancel(self) -> None:
        """Go on applying entries, unless the new state is already being stored."""
        if self._download is not None and not self._download.is_saving:
            self._end()

    def deadline(self, now: int) -> "int | None":
        """Return when `settle` must be called next; None unless a transfer is in progress."""
        download = self._download
        if download is None:
            return None
        return now if self._is_stored(download) or self._can_store(download) else download.due_ms

    def settle(self, now: int) -> None:
        """Take the next step."""
        download = self._download
        if download is None:
            return
        if self._is_stored(download):
            self._finish(download, now)
        elif self._can_store(download):
            self._store(download)
        elif download.is_saving:
            download.due_ms = now + self._node.config.election_timeout_ms
        elif now - download.heard_ms > MAX_SILENCE * self._node.config.election_timeout_ms:
            self._give_up()
        elif now >= download.due_ms:
            self._ask(download, now)

    def on_state_chunk(self, chunk: StateChunk, now: int) -> None:
        """Keep a chunk if it is the next one, and ask for more."""
        download = self._download
        if download is None or chunk.sender != download.source:
            return
        if chunk.index == NOT_YET and chunk.last and not download.is_complete:
            self._give_up()
            return
        if chunk.offset != download.size_bytes:
            return
        if chunk.offset == 0 and chunk.index >= download.index:
            download.index = chunk.index
            download.fingerprint = chunk.fingerprint
        if chunk.index == NOT_YET:
            download.heard_ms = now
        elif (chunk.index, chunk.fingerprint) == (download.index, download.fingerprint):
            download.heard_ms = now
            download.chunks.append(chunk.data)
            download.size_bytes += len(chunk.data)
            download.is_complete = chunk.last
            self._ask(download, now)

    def _ask(self, download: _Download, now: int) -> None:
        node = self._node
        download.due_ms = now + node.config.retry_ms
        if not download.is_complete:
            request = StateRequest(node.id, node.term, download.index, download.size_bytes)
            node.outbox.send_in_term(download.source, request)

    def _can_store(self, download: _Download) -> bool:
        node = self._node
        is_idle = not (download.is_saving or self._scheduler.is_busy) and node.snapshots.installing is None
        return download.is_complete and is_idle and node.log.appliable_index >= download.index

    def _store(self, download: _Download) -> None:
        log = self._node.log
        entry = log.entry(download.index)
        snapshot = Snapshot(entry.index, entry.term, entry.stamp_ms, log.configurations.at(entry.index))
        self.stored += 1
        download.is_saving = True
        self._scheduler.save(snapshot, download.chunks)

    def _is_stored(self, download: _Download) -> bool:
        """Whether this member has a snapshot that is new enough. It may also have come from the leader."""
        snapshots = self._node.snapshots
        is_idle = snapshots.installing is None and snapshots.restoring is None
        return is_idle and self._scheduler.covered >= download.index

    def _finish(self, download: _Download, now: int) -> None:
        node = self._node
        snapshot = node.snapshots.newest
        assert snapshot is not None
        self._end()
        if snapshot.index < node.log.applied_index:
            return  # the leader's snapshot has overtaken the transfer
        if download.is_for_disk and snapshot.index == node.log.applied_index:
            return  # a restore would cost a leader its term, and the switch would begin again
        if node.role.name != "follower":
            node.become_follower(node.term, None, now, "its state is replaced")  # contract N7
        self.completed += 1
        if snapshot.index > node.log.applied_index:
            node.tracer.applied(snapshot.index)
        node.log.start_at_snapshot(snapshot)
        node.log.applied_bytes = 0
        self._restore(snapshot)

    def _give_up(self) -> None:
        self.failed += 1
        self._end()

    def _end(self) -> None:
        self._download = None
        self._node.log.is_held = self._node.snapshots.restoring is not None
