"""An attached process's copy of the state: the member's latest snapshot, followed by the entries after it.

The owner reads entries from its log only as fast as the process accepts them, so a paused process costs it no memory.
If the log has been compacted meanwhile, the owner sends another snapshot, and keeps the later entries in memory until
it can send them.

    process                      owner
    follow(NO_COPY)     ---->
                        <----    begin(number, ...), chunk(...), ..., last_chunk(...)
    restored(number)    ---->
                        <----    entries(...), ...
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from quorate.actors.machine import Reader
from quorate.actors.runtime import slices
from quorate.actors.runtime.disposal import dispose
from quorate.actors.runtime.gevent_actor import describe
from quorate.actors.supervision.state_lock import StateLock
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import ReadFailed, StateDiffers
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import WHOLE_STATE_KINDS
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine

from .protocol import Message

if TYPE_CHECKING:
    from quorate.actors.runtime.loop import Loop
    from quorate.actors.supervision.node import NodeActor
    from quorate.actors.supervision.runner import Slicer

NO_COPY = -1  # in place of a copy's index
MESSAGE_ENTRIES = 512
MESSAGE_BYTES = 1 << 17
MAX_QUEUED_BYTES = 1 << 20  # with more chunks or entries queued than this, a process asks the owner to pause
MAX_HELD_BYTES = 1 << 27  # of the entries that wait in the owner for one process
HOLD_ENTRIES = 4096  # how many entries `hold` takes at a time, since many may follow the snapshot
ROW_BYTES = 256  # about what an entry takes in memory, besides its data

# The feature level, which a copy has no log to look up in, and then the entry's fields.
Row = tuple[int, int, int, int, bytes, int]


class Feed:
    """The owner's source of the messages for one copy: a snapshot if it needs one, and then entries.

    Args:
        wake: called when a snapshot that the feed was waiting for is ready.

    Attributes:
        is_throttled: whether the process has asked for a pause, until it has worked through the messages that it has.
    """

    def __init__(self, node: NodeActor, wake: Callable[[], object]) -> None:
        assert node.session_machine is not None
        self.is_throttled = False
        self._node = node
        self._sessions = node.session_machine
        self._wake = wake
        self._index = NO_COPY  # the last entry that has been sent or held
        self._min_index = 0  # that the copy needs its snapshot to cover
        self._is_waiting = False  # for the node to supply a snapshot
        self._snapshot: Iterator[Message] | None = None  # stays until the copy has restored it
        self._number = 0  # of that snapshot
        self._held: deque[Entry] = deque()  # the log's own objects, so that all feeds share them
        self._held_levels: deque[int] = deque()
        self._held_bytes = 0
        self._restores = _restores(self._sessions)

    @property
    def is_holding(self) -> bool:
        """Whether the copy is catching up, so that `hold` must be called after each batch."""
        return self._snapshot is not None or bool(self._held) or self.is_throttled

    def follow(self, index: int, min_index: int = 0) -> None:
        """Continue after the entry that the copy has. If that takes a snapshot, it must cover `min_index`."""
        self.cancel()
        self._min_index = min_index
        self._index = index
        self._held.clear()
        self._held_levels.clear()
        self._held_bytes = 0

    def on_restored(self, number: int) -> None:
        """Continue with the entries after a snapshot, unless the copy has asked for another meanwhile."""
        if number == self._number:
            self._snapshot = None

    def cancel(self) -> None:
        """Neither wait for a snapshot, nor send the rest of one."""
        self._node.withdraw_snapshot_request(self._on_snapshot)
        self._is_waiting = False
        self._snapshot = None

    def hold(self) -> None:
        """Keep the latest entries in memory, so that compaction of the log cannot take them from the copy.

        Otherwise the copy of a busy member would need one snapshot after another, and never catch up.
        """
        if not isinstance(self._sessions, SnapshotSessionMachine):
            return  # a machine without snapshots keeps its whole log
        log = self._node.log
        end = self._index + HOLD_ENTRIES
        while self._has_news() and log.base_index <= self._index < end and self._held_bytes < MAX_HELD_BYTES:
            for entry in self._read_log():
                self._held.append(entry)
                self._held_levels.append(log.configurations.at(entry.index).feature_level)
                self._held_bytes += ROW_BYTES + len(entry.data)

    def next_message(self) -> Message | None:
        """Return the next message, or None while there is none."""
        if self.is_throttled or self._is_waiting:
            return None
        if self._node.log.is_paused and self.is_holding:
            # Commands are waiting for the node to capture its state, so do not compete with that for the CPU.
            return None
        if self._snapshot is not None:
            return next(self._snapshot, None)
        if self._restores != _restores(self._sessions):  # the copy has the state that a transfer has replaced
            self._restores = _restores(self._sessions)
            self.follow(NO_COPY)
        if self._held:
            return "entries", self._take_held()
        if not self._has_news():
            return None
        log = self._node.log
        if self._index >= log.base_index:
            at = log.configurations.at
            entries = self._read_log()
            rows = [(at(e.index).feature_level, e.index, e.term, e.kind, e.data, e.stamp_ms) for e in entries]
            return "entries", rows
        # The log no longer has the next entry, or there is no copy yet.
        if isinstance(self._sessions, SnapshotSessionMachine):
            self._is_waiting = True
            self._node.request_snapshot(max(self._min_index, _last_unrepeatable(self._sessions)), self._on_snapshot)
        else:
            self._begin(0, ())
        return None

    def _on_snapshot(self, error: Exception | None, result: Any) -> None:
        self._is_waiting = False
        if error is None:
            snapshot, chunks = result
            self._begin(snapshot.index, chunks)
        elif not isinstance(error, ReadFailed):  # else the state is being replaced, and `next_message` asks again
            self._snapshot = iter([("no_snapshot", describe(error))])
            self._wake()

    def _begin(self, index: int, chunks: Iterable[bytes]) -> None:
        self._index = index
        self._restores = _restores(self._sessions)
        self._number += 1
        node = self._node
        begin = "begin", self._number, index, self._sessions.skipped, node.log.applied_index, checksums_of(node)
        self._snapshot = _snapshot(begin, chunks)
        self.hold()
        self._wake()

    def _has_news(self) -> bool:
        node = self._node
        return node.has_replayed and node.log.readable_index > max(self._index, 0) and not _is_lacking(self._sessions)

    def _read_log(self) -> Sequence[Entry]:
        log = self._node.log
        count = min(log.readable_index - self._index, MESSAGE_ENTRIES)
        entries = log.slice(self._index + 1, count, MESSAGE_BYTES)
        self._index = entries[-1].index
        return entries

    def _take_held(self) -> list[Row]:
        rows: list[Row] = []
        size_bytes = 0
        while self._held and size_bytes < MESSAGE_BYTES:
            entry = self._held.popleft()
            rows.append((self._held_levels.popleft(), entry.index, entry.term, entry.kind, entry.data, entry.stamp_ms))
            size_bytes += ROW_BYTES + len(entry.data)
        self._held_bytes -= size_bytes
        return rows


def _snapshot(begin: Message, chunks: Iterable[bytes]) -> Iterator[Message]:
    """Yield the messages of a snapshot."""
    yield begin
    part = bytearray()
    try:
        for chunk in chunks:
            part += chunk
            while len(part) > MESSAGE_BYTES:
                yield "chunk", bytes(part[:MESSAGE_BYTES])
                del part[:MESSAGE_BYTES]
    except Exception as error:  # from the user's `snapshot`, or from the disk
        yield "no_snapshot", describe(error)
    else:
        yield "last_chunk", bytes(part)


def _last_unrepeatable(sessions: SessionMachine) -> int:
    """Return the index that a copy's snapshot must cover, because the copy cannot replay the entries up to it.

    Such entries are migrations, and commands that other code has applied.
    """
    if sessions.typed is None:
        return sessions.version.raised_index
    release = sessions.typed.release
    if not release.trust.is_certain:
        return 0  # the owner has computed them itself, and can store no snapshot
    return max(sessions.version.raised_index, release.ran_index)


def checksums_of(node: NodeActor) -> Sequence[Any]:
    """Return the `checksums` of a node; none during a restore, or while an entry may be half applied."""
    if node.log.is_paused or not node.applied_index:
        return ()
    return checksums(node.session_machine, node.applied_index)


def checksums(sessions: SessionMachine | None, index: int) -> Sequence[Any]:
    """Return the checksums of a typed machine's results as of this index, and the latest digest of the state.

    The result is empty unless the code in force has produced the state. Any other state is provisional, and a copy of
    it may differ without being wrong.
    """
    if sessions is None or (sessions.typed is not None and not sessions.typed.release.trust.is_authoritative):
        return ()
    results = {}
    if sessions.typed is not None and sessions.compares_checksums:
        results = dict(sessions.typed.checksums.results)
    return index, results, sessions.state.index, sessions.state.value


def _restores(sessions: SessionMachine) -> int:
    return 0 if sessions.typed is None else sessions.typed.release.restores


def _is_lacking(sessions: SessionMachine) -> bool:
    """Whether a snapshot would omit a field. Once a release is in force, a class carries those that it lacks."""
    typed = sessions.typed
    return typed is not None and not typed.release.code and typed.schema.is_lacking


class Download:
    """A snapshot that is arriving. Iterating over it takes its chunks, and suspends the work while there are none.

    Args:
        index: the last entry that it covers.
        skipped: see `SessionMachine`.
        owner_index, expected: the last entry that the owner had applied when it began, and its `checksums` then.
    """

    def __init__(
        self, loop: Loop, index: int, skipped: dict[int, int], owner_index: int, expected: Sequence[Any]
    ) -> None:
        self.index = index
        self.skipped = skipped
        self.owner_index = owner_index
        self.expected = expected
        self.received_bytes = 0
        self._loop = loop
        self._chunks: deque[bytes] = deque()
        self._arrived = loop.event()
        self._is_complete = False
        self._is_needed_whole = False

    @property
    def queued_bytes(self) -> int:
        """How far the restore is behind the download."""
        return 0 if self._is_needed_whole else len(self._chunks) * MESSAGE_BYTES

    def add(self, chunk: bytes, *, is_last: bool) -> None:
        self._chunks.append(chunk)
        self.received_bytes += len(chunk)
        self._is_complete = is_last
        self._arrived.set()

    def keep_all(self) -> None:
        """Make `wait` wait for the last chunk."""
        self._is_needed_whole = True

    async def wait(self) -> None:
        """Wait until there is something to restore."""
        while not self._is_complete and (self._is_needed_whole or not self._chunks):
            self._arrived.clear()
            await self._loop.wait(self._arrived, None)

    def __iter__(self) -> Iterator[bytes]:
        while self._chunks or not self._is_complete:
            if self._chunks:
                yield self._chunks.popleft()
                slices.pause()
            else:
                slices.suspend()


class CopyInDoubt(Exception):
    """The owner's state comes from the code in force, but this copy's may not. The process must fetch a new copy."""


class Copy:
    """A state machine that follows the owner's, in slices. Local reads use it as they use a `NodeActor`.

    Attributes:
        index: the last entry that it has applied.
        unapplied: the rows of the entries that follow.
        queued_bytes: about their size in memory.
        owner_index: see `Download`.
        is_replaying: whether it has yet to reach that entry, and to agree with the owner there.
        was_current: whether it has ever caught up with the owner. Until then it computes no digest.
    """

    def __init__(self, machine: Any, sessions: SessionMachine, download: Download, slicer: Slicer) -> None:
        self.machine = machine
        self.reader = Reader(machine)
        self.index = download.index
        self.owner_index = download.owner_index
        self.is_replaying = self.index < self.owner_index
        self.was_current = False
        self.store = machine if isinstance(machine, KeyValue) else None
        self.state_lock = StateLock()
        self.unapplied: deque[Sequence[Any]] = deque()
        self.queued_bytes = 0
        self._sessions = sessions
        self._slicer = slicer
        self._steps: Generator[None] | None = None  # while entries are applied in slices
        self._expected = download.expected if self.is_replaying else ()  # the owner's checksums at a later entry
        self._level = FEATURE_LEVEL  # that of the entry which is being applied
        sessions.follow_levels(lambda index: self._level)
        sessions.state.min_index = None
        sessions.skipped = download.skipped
        if sessions.typed is not None:
            sessions.typed.silence()  # the owner logs the commands that fail
            sessions.typed.release.was_ready = True  # whether the class may run is for the owner to judge

    @property
    def restores_in_slices(self) -> bool:
        """Whether `restore` pauses. A user's own method may not."""
        return self._sessions.typed is not None or type(self.machine) is KeyValue

    def note_current(self) -> None:
        """Record that this copy has caught up with the owner."""
        self.was_current = True
        self._sessions.state.min_index = 0

    def restore(self, chunks: Iterable[bytes]) -> None:
        sessions = self._sessions
        if isinstance(sessions, SnapshotSessionMachine):
            sessions.restore(chunks)
        if sessions.typed is not None and sessions.typed.release.is_foreign:
            sessions.typed.release.ran(self.index)  # a snapshot that was not stored may be provisional
        if sessions.side is not None:
            self.store = sessions.side.store

    def close(self) -> None:
        """Abandon the entry that is being applied, if any."""
        if self._steps is not None:
            self._steps.close()

    def discard(self) -> None:
        """Free the state, with pauses. It is part of a cycle, which the garbage collector may take long to find."""
        if not self.state_lock.begin_change():
            return  # a query does not return
        self.state_lock.end_change(is_complete=False)  # a late reader must not see an empty state
        if self._sessions.typed is not None:
            self._sessions.typed.discard()
        if type(self.store) is KeyValue:
            parts = list(vars(self.store).values())
            vars(self.store).clear()
            dispose(parts)

    def advance(self, rows: Sequence[Sequence[Any]], *, is_owner_paused: bool) -> bool:
        """Queue entries, and work for one slice unless a reader has the state; return whether to call again soon.

        Raises:
            StateDiffers, CopyInDoubt: see `expect`. Also raises what the machine does.
        """
        self.unapplied += rows
        for *_, data, _ in rows:
            self.queued_bytes += ROW_BYTES + len(data)
        if is_owner_paused and not self.was_current:
            return False  # as in `Feed.next_message`: a few queued commands may take seconds
        if self.unapplied and self.state_lock.begin_change():
            is_complete = False
            try:
                self._apply_slice()
                is_complete = True
            finally:
                self.state_lock.end_change(is_complete)
        digest = self._sessions.state
        if digest.is_running and self._steps is None:
            digest.advance()
        return bool(self.unapplied) or digest.is_running

    def expect(self, expected: Sequence[Any]) -> None:
        """Compare this copy with the owner's `checksums`, once it has reached their index.

        Raises:
            StateDiffers, CopyInDoubt: the copy must not be used any more.
        """
        if expected[0] > self.index:
            self._expected = self._expected or expected  # a copy that always lags would never reach the latest
        elif self._steps is None:  # otherwise the next entry may be half applied
            self._verify(*expected)

    def _apply_slice(self) -> None:
        if self._steps is None:
            *_, data, _ = self.unapplied[0]
            if len(self.unapplied) == 1 and data[:1] not in WHOLE_STATE_KINDS:
                self._apply_all()  # a lone write cannot pause, and need not pay for a greenlet
                return
            self._steps = self._slicer.steps(self._apply_all)
        try:
            next(self._steps)
        except StopIteration:
            self._steps = None

    def _apply_all(self) -> None:
        while self.unapplied:
            level, *fields = self.unapplied[0]
            self._level = level
            entry = Entry(*fields)
            assert entry.index == self.index + 1, "H9: a copy skips or repeats an entry"
            if entry.kind == COMMAND:
                self._sessions.apply(entry)
            self.index = entry.index
            self.unapplied.popleft()  # only now, since the next owner is asked for what follows these rows
            self.queued_bytes -= ROW_BYTES + len(entry.data)
            if self._expected and self._expected[0] == self.index:
                self._verify(*self._expected)
                self._expected = ()
            self.is_replaying = self.index < self.owner_index
            if self.unapplied:
                slices.pause()

    def _verify(self, index: int, results: dict[str, int], digest_index: int, digest: int | None) -> None:
        own = checksums(self._sessions, self.index)
        if index == self.index:  # checksums of different indexes cannot be compared
            if not own:
                raise CopyInDoubt
            _, own_results, _, _ = own
            names = sorted(name for name in results if results[name] != own_results.get(name))
            if names:
                raise StateDiffers(index, f"the results of {', '.join(names)}")
        if own and digest is not None:
            self._sessions.state.expect(digest_index, digest)
