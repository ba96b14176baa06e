"""An attached process's copy of the state: a snapshot of the owner's, followed by the entries that it applies.

The owner reads those entries from its log as the process takes them, so it keeps nothing for one that is slow. If the
log has been compacted meanwhile, it sends another snapshot.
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


def feed(node: NodeView, index: int) -> Iterator[Message | None]:
    """Yield the messages for a copy at this index, or None while there is no news. A snapshot ends the feed."""
    log = node.log
    sessions = node.session_machine
    assert sessions is not None
    while True:
        if not node.has_replayed or log.readable_index <= max(index, 0) or _is_lacking(sessions):
            yield None
        elif index < log.base_index:
            break  # the log no longer has the next entry, or there is no copy yet
        else:
            count = min(log.readable_index - index, MESSAGE_ENTRIES)
            entries = log.slice(index + 1, count, MESSAGE_BYTES)
            index = entries[-1].index
            at = log.configurations.at  # a copy has no log, so each row carries its feature level
            yield "entries", [(at(e.index).feature_level, e.index, e.term, e.kind, e.data, e.stamp_ms) for e in entries]
    yield from _snapshot(node, sessions)


def _snapshot(node: NodeView, sessions: SessionMachine) -> Iterator[Message]:
    """Yield the state in chunks. The copy restores it, and then asks for the entries after its index."""
    index = 0  # a machine without snapshots keeps its whole log
    part = bytearray()
    if isinstance(sessions, SnapshotSessionMachine):
        index = node.log.readable_index
        for chunk in sessions.snapshot():
            part += chunk
            while len(part) > MESSAGE_BYTES:
                yield "chunk", bytes(part[:MESSAGE_BYTES])
                del part[:MESSAGE_BYTES]
    yield "snapshot", bytes(part), index, sessions.skipped


def checksums(sessions: SessionMachine | None, index: int) -> Sequence[Any]:
    """Return the checksums of a typed machine's results as of this index, and the latest digest of the state."""
    if sessions is None:
        return ()
    results = {}
    if sessions.typed is not None and sessions.compares_checksums:
        results = dict(sessions.typed.checksums.results)
    return index, results, sessions.state.index, sessions.state.value


def _is_lacking(sessions: SessionMachine) -> bool:
    return sessions.typed is not None and sessions.typed.schema.is_lacking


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
        if isinstance(sessions, SnapshotSessionMachine):
            sessions.restore(chunks)
        if sessions.side is not None:
            self.store = sessions.side.store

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
