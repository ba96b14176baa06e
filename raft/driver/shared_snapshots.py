"""Gives backups, and the copies in a member's other processes, a snapshot that they share (contract N12).

A request gets the stored snapshot if that is recent enough, and intact. Otherwise a copy waits for the next one, which
then serves later copies too. A backup does not wait for the disk, since it matters most when the disk is full or
failing. The state is captured for it, once for all that wait; and for copies too, if no snapshot can be stored.
"""

from ..entries import COMMAND, NOOP
from ..errors import ReadFailed
from ..machines.session_commands import CHECK, COMPARE, EXPECT
from ..machines.state_digest import PROMPT_LEVEL
from .machine_reads import RESTORING

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..entries import Entry
    from ..node import Node
    from ..snapshot import Snapshot
    from .requests import Backup
    from .snapshot_schedule import SnapshotScheduler

BACKUP_WAIT_MS = 500  # for the check of the stored snapshot; the client soon asks another member
COPY_WAIT_MS = 60_000  # for a stored snapshot; local reads ask the owner meanwhile
CHECK_BYTES = 1 << 21  # per batch, which takes about 2 ms
MAX_IDLE_ENTRIES = 100  # that a backup looks through for the last write

_COMPARISON_KINDS = (bytes([COMPARE]), bytes([EXPECT]), bytes([CHECK]))


def is_write(entry: "Entry") -> bool:
    """Whether an entry may change what a backup holds. Elections and comparisons go on in an idle cluster."""
    return entry.kind != NOOP and not (entry.kind == COMMAND and entry.data[:1] in _COMPARISON_KINDS)


class _Request:
    """A backup or a copy that waits. From `until_ms` on, it does without the stored snapshot."""

    def __init__(self, min_index: int, capture, reply, until_ms: int, announce=None) -> None:
        self.min_index = min_index
        self.capture = capture
        self.reply = reply
        self.until_ms = until_ms
        self.is_backup = False
        self.announce = announce


class _Check:
    """A stored snapshot that is being verified, and its unread chunks."""

    def __init__(self, snapshot: "Snapshot", content) -> None:
        self.snapshot = snapshot
        self.chunks = iter(content)


class SharedSnapshots:
    """Answers the requests for one node's state, as `Backup` describes.

    Attributes:
        waiting: the requests. While there are any, `advance` must be called after each batch.
        on_unreadable: called with the error if the stored snapshot cannot be read.
    """

    def __init__(self, node: "Node", storage, scheduler: "SnapshotScheduler") -> None:
        self.waiting: "list[_Request]" = []
        self.on_unreadable = lambda error: None
        self._node = node
        self._storage = storage
        self._scheduler = scheduler
        self._check: "_Check | None" = None
        self._capturing: object = None  # the function that is capturing the state

    def add_backup(self, backup: "Backup", capture) -> None:
        """Serve a backup that has been confirmed like a linearizable read."""
        request = _Request(self._last_write(), capture, backup.reply, self._node.now + BACKUP_WAIT_MS, backup.announce)
        request.is_backup = True
        self.waiting.append(request)

    def add_copy(self, min_index: int, capture, reply, now: int) -> None:
        """Ask for a snapshot that covers an entry. At the time of the reply, the log has all that follow it."""
        min_index = min(min_index, self._node.log.applied_index)
        self.waiting.append(_Request(max(min_index, 1), capture, reply, now + COPY_WAIT_MS))

    def withdraw(self, reply) -> None:
        """Forget the request with this callback, if it still waits."""
        self._take(lambda request: request.reply == reply)

    def abandon(self, reason: str) -> None:
        """Fail all requests."""
        for request in self._take(lambda request: True):
            request.reply(ReadFailed(reason), None)

    def advance(self, now: int) -> "int | None":
        """Take the next step; return the time by which another batch is needed, if any."""
        node = self._node
        scheduler = self._scheduler
        is_replaced = node.snapshots.restoring is not None or node.snapshots.installing is not None
        if is_replaced or scheduler.covered > node.log.applied_index:
            self.abandon(RESTORING)
            return None
        if node.log.is_paused:
            self._announce()
            return None  # the next slice brings a batch
        for request in self.waiting:
            if self._needs_capture(request, now):
                self._begin_capture(request.capture)
                return now
        min_index = min(request.min_index for request in self.waiting)
        if min_index <= scheduler.covered:
            self._serve_stored(now)
            return now
        scheduler.hurry(min_index)
        if node.snapshots.is_due and not scheduler.is_busy:
            return now + 1
        return min(request.until_ms for request in self.waiting)

    def _take(self, is_wanted) -> "list[_Request]":
        taken = [request for request in self.waiting if is_wanted(request)]
        self.waiting = [request for request in self.waiting if not is_wanted(request)]
        if not self.waiting:
            self._check = None  # which closes the file
        return taken

    def _last_write(self) -> int:
        """Return the last entry that a backup must cover."""
        log = self._node.log
        index = log.applied_index
        while index > max(log.base_index, log.applied_index - MAX_IDLE_ENTRIES, 1):
            if is_write(log.entry(index)):
                break
            index -= 1
        return index

    def _needs_capture(self, request: _Request, now: int) -> bool:
        if now >= request.until_ms:
            return True
        return request.min_index > self._scheduler.covered and (request.is_backup or not self._may_store())

    def _may_store(self) -> bool:
        """Whether an extra snapshot would be stored, and would not make a follower's download begin again."""
        node = self._node
        scheduler = self._scheduler
        if node.features.level < PROMPT_LEVEL:
            return False  # it would lose a typed machine's shared references for good
        return scheduler.can_save() and scheduler.failure is None and not node.snapshots.is_awaited

    # The stored snapshot

    def _serve_stored(self, now: int) -> None:
        newest = self._node.snapshots.newest
        assert newest is not None

        def is_served(request: _Request) -> bool:
            return request.min_index <= newest.index

        try:
            if not self._is_checked(newest):
                return
            # Each reader opens the file now, and so keeps it when a later snapshot replaces it.
            contents = [self._storage.read_snapshot(newest) for request in self.waiting if is_served(request)]
        except Exception as error:
            self._check = None
            self.on_unreadable(error)
            for request in self.waiting:
                request.until_ms = now
            return
        for request in self._take(is_served):
            request.reply(None, (newest, contents.pop()))

    def _is_checked(self, snapshot: "Snapshot") -> bool:
        """Read more of a stored snapshot; return whether that was all. A stream that has begun cannot start again."""
        if self._check is None or self._check.snapshot is not snapshot:
            self._check = _Check(snapshot, self._storage.read_snapshot(snapshot))
        size_bytes = 0
        for chunk in self._check.chunks:
            size_bytes += len(chunk)
            if size_bytes >= CHECK_BYTES:
                return False
        self._check = None
        return True

    # A snapshot that is not stored

    def _begin_capture(self, capture) -> None:
        work = self._scheduler.work
        if work is None:
            self._capture(capture)
        else:
            work.begin(lambda: self._capture(capture))

    def _capture(self, capture) -> None:
        """Capture the state. Nothing is applied meanwhile, so this also serves requests that arrive during it."""
        snapshot = self._node.snapshots.present()
        self._capturing = capture
        try:
            chunks = iter(capture())
        except Exception as error:  # the state is unchanged, so the node goes on
            for request in self._take(lambda request: request.capture == capture):
                request.reply(error, None)
            return
        finally:
            self._capturing = None
        first: "list[object]" = []
        for request in self._take(lambda request: request.capture == capture):
            request.reply(None, (snapshot, _shared(chunks, first)))

    def _announce(self) -> None:
        for request in self.waiting:
            if request.announce is not None and request.capture == self._capturing:
                request.announce(self._node.snapshots.present())
                request.announce = None


def _shared(chunks, link):
    """Yield chunks that several readers share. Each chunk is kept until the slowest reader has had it.

    Args:
        link: empty until the first reader gets there. Then it has a chunk, an exception or None, and the next link.
    """
    while True:
        if not link:
            try:
                chunk = next(chunks, None)
                link += [None if chunk is None else bytes(chunk), []]  # a machine may reuse its buffer
            except Exception as error:
                link += [error, []]
        item, link = link
        if item is None:
            return
        if isinstance(item, Exception):
            raise item
        yield item
