"""An attached process's copy of the state: a snapshot of the owner's, followed by the entries that it applies.

The owner reads those entries from its log as the process takes them, so it keeps nothing for one that is slow. If the
log has been compacted meanwhile, it sends another snapshot, and holds the later entries until it can send them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any

from quorate.actors.machine import Reader
from quorate.actors.supervision.node_view import NodeView
from quorate.actors.supervision.state_lock import StateLock
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import StateDiffers
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine

from .protocol import Message

NO_COPY = -1  # in place of a copy's index
MESSAGE_ENTRIES = 512
MESSAGE_BYTES = 1 << 17
MAX_HELD_BYTES = 1 << 27  # of the entries that wait for one process to restore a snapshot
ROW_BYTES = 256  # about what a held entry takes in memory, besides its data

Row = tuple[int, int, int, int, bytes, int]  # a copy has no log, so an entry's fields follow its feature level


class Feed:
    """The messages that one copy is yet to get."""

    def __init__(self, node: NodeView) -> None:
        assert node.session_machine is not None
        self._node = node
        self._sessions = node.session_machine
        self._index = NO_COPY  # the last entry that has been sent or held
        self._snapshot: Iterator[Message] | None = None  # stays until the copy has restored it
        self._held: deque[Row] = deque()
        self._held_bytes = 0
        self._restores = _restores(self._sessions)

    @property
    def is_holding(self) -> bool:
        """Whether the copy is catching up from a snapshot, so that `hold` must be called after each batch."""
        return self._snapshot is not None or bool(self._held)

    def follow(self, index: int) -> None:
        """Continue after the entry that the copy has."""
        self._snapshot = None
        sent_index = self._index - len(self._held)
        if index != sent_index:  # a copy that has just restored the snapshot needs the held entries, and no other does
            self._index = index
            self._held.clear()
            self._held_bytes = 0

    def hold(self) -> None:
        """Take the latest entries from the log before it is compacted, or a busy member's copy would never catch up."""
        if not isinstance(self._sessions, SnapshotSessionMachine):
            return  # a machine without snapshots keeps its whole log
        while self._has_news() and self._index >= self._node.log.base_index and self._held_bytes < MAX_HELD_BYTES:
            for row in self._read_log():
                self._held.append(row)
                self._held_bytes += _size_bytes(row)

    def next_message(self) -> Message | None:
        """Return the next message, or None while there is none."""
        if self._snapshot is not None:
            return next(self._snapshot, None)
        if self._restores != _restores(self._sessions):  # the copy has the state that a transfer has replaced
            self._restores = _restores(self._sessions)
            self.follow(NO_COPY)
        if self._held:
            return "entries", self._take_held()
        if not self._has_news():
            return None
        if self._index >= self._node.log.base_index:
            return "entries", self._read_log()
        # The log no longer has the next entry, or there is no copy yet.
        has_snapshots = isinstance(self._sessions, SnapshotSessionMachine)
        self._index = self._node.log.readable_index if has_snapshots else 0
        self._snapshot = _snapshot(self._sessions, self._index)
        return next(self._snapshot)

    def _has_news(self) -> bool:
        node = self._node
        return node.has_replayed and node.log.readable_index > max(self._index, 0) and not _is_lacking(self._sessions)

    def _read_log(self) -> list[Row]:
        log = self._node.log
        count = min(log.readable_index - self._index, MESSAGE_ENTRIES)
        entries = log.slice(self._index + 1, count, MESSAGE_BYTES)
        self._index = entries[-1].index
        at = log.configurations.at
        return [(at(e.index).feature_level, e.index, e.term, e.kind, e.data, e.stamp_ms) for e in entries]

    def _take_held(self) -> list[Row]:
        rows: list[Row] = []
        size_bytes = 0
        while self._held and size_bytes < MESSAGE_BYTES:
            row = self._held.popleft()
            rows.append(row)
            size_bytes += _size_bytes(row)
        self._held_bytes -= size_bytes
        return rows


def _size_bytes(row: Row) -> int:
    *_, data, _ = row
    return ROW_BYTES + len(data)


def _snapshot(sessions: SessionMachine, index: int) -> Iterator[Message]:
    """Yield the state in chunks. The copy restores it, and then asks for the entries after its index."""
    part = bytearray()
    if isinstance(sessions, SnapshotSessionMachine):
        for chunk in sessions.snapshot():
            part += chunk
            while len(part) > MESSAGE_BYTES:
                yield "chunk", bytes(part[:MESSAGE_BYTES])
                del part[:MESSAGE_BYTES]
    yield "snapshot", bytes(part), index, sessions.skipped


def checksums(sessions: SessionMachine | None, index: int) -> Sequence[Any]:
    """Return the checksums of a typed machine's results as of this index, and the latest digest of the state.

    There are none unless the code in force has made the state: copies of a provisional one may rightly differ.
    """
    if sessions is None or (sessions.typed is not None and not sessions.typed.release.is_authoritative):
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


class Copy:
    """A state machine that follows the owner's. Local reads use it as they use a `NodeActor`.

    Attributes:
        index: the last entry that it has applied.
        unapplied: the rows of the entries that follow.
    """

    def __init__(
        self, machine: Any, sessions: SessionMachine, chunks: Sequence[bytes], index: int, skipped: dict[int, int]
    ) -> None:
        self.machine = machine
        self.reader = Reader(machine)
        self.index = index
        self.store = machine if isinstance(machine, KeyValue) else None
        self.state_lock = StateLock()
        self.unapplied: deque[Sequence[Any]] = deque()
        self._sessions = sessions
        self._level = FEATURE_LEVEL  # that of the entry which is being applied
        sessions.skipped = skipped
        sessions.follow_levels(lambda index: self._level)
        if sessions.typed is not None:
            sessions.typed.silence()  # the owner logs the commands that fail
            sessions.typed.release.was_ready = True  # whether the class may run is for the owner to judge
        if isinstance(sessions, SnapshotSessionMachine):
            sessions.restore(chunks)
        if sessions.typed is not None and sessions.typed.release.is_foreign:
            sessions.typed.release.ran(index)  # the owner's state may be provisional
        if sessions.side is not None:
            self.store = sessions.side.store

    @property
    def is_authoritative(self) -> bool:
        """Whether this copy has the code in force, and no entry has put its state in doubt."""
        return bool(checksums(self._sessions, self.index))

    def advance(self) -> bool:
        """Apply the entries unless a reader has the state, and continue a digest; return whether work is left."""
        if self.unapplied:
            has_lock = self.state_lock.begin_change()
            if has_lock:
                try:
                    self._apply_all()
                finally:
                    self.state_lock.end_change(is_complete=not self.unapplied)
        digest = self._sessions.state
        if digest.is_running:
            digest.advance()
        return bool(self.unapplied) or digest.is_running

    def _apply_all(self) -> None:
        while self.unapplied:
            level, *fields = self.unapplied[0]
            self._level = level
            entry = Entry(*fields)
            assert entry.index == self.index + 1
            if entry.kind == COMMAND:
                self._sessions.apply(entry)
            self.index = entry.index
            self.unapplied.popleft()  # only now, so that an entry which raises leaves the change incomplete

    def verify(self, index: int, results: dict[str, int], digest_index: int, digest: int | None) -> None:
        """Raise `StateDiffers` if the owner's `checksums` show that this copy has diverged."""
        if index == self.index:  # checksums of different indexes cannot be compared
            _, own, _, _ = checksums(self._sessions, self.index)
            names = sorted(name for name in results if results[name] != own.get(name))
            if names:
                raise StateDiffers(index, f"the results of {', '.join(names)}")
        if digest is not None:
            self._sessions.state.expect(digest_index, digest)
