"""The typed ports of a node actor: `raft.driver.ports` as this runtime uses them.

Storage and transport belong to a member and outlive its actor. Both are opened with the actor's mailbox when it starts,
and closed when the actor stops. The timer comes from its `supervision.runner.Runner`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Protocol

from pykka import ActorRef

from quorate.raft.messages import Message, SnapshotChunk
from quorate.raft.ready import Restored, Write
from quorate.raft.snapshot import ChunkRequest, Snapshot


class Clock(Protocol):
    """A monotonic clock."""

    def now_ms(self) -> int:
        """Return whole milliseconds since an arbitrary fixed point."""


class Wall(Protocol):
    """The source of a `raft.members.wall_clock.WallClock`."""

    def wall_ms(self) -> int:
        """Return the time of day, in milliseconds since 1970."""

    def seed(self) -> bytes:
        """Return 16 random bytes."""


class Transport(Protocol):
    """Connects one member to its peers."""

    def open(self, mailbox: ActorRef[Any]) -> None:
        """Start delivering messages for this member to `mailbox`."""

    def send(self, messages: list[tuple[str, Message]]) -> None:
        """Send a list of (receiver id, message). Messages may be lost, duplicated or reordered. Never blocks."""

    def close(self) -> None:
        """Stop delivering messages; may be called when not open."""


class Storage(Protocol):
    """The stable storage of one member."""

    @property
    def incarnation(self) -> int:
        """A random id chosen when the storage was created, to detect a replaced disk (contract M6). Set by `load`."""

    def load(self) -> Restored:
        """Return the durable state; called before `open`."""

    def open(self, mailbox: ActorRef[Any]) -> None:
        """Start posting I/O completion messages to `mailbox`."""

    def write(self, write: Write) -> bool:
        """Start a write. Return True if it and all earlier writes are already durable.

        Otherwise return False, and report `Persisted` once the write is durable, or `StorageBroke` if it fails.
        """

    def save_snapshot(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> None:
        """Start storing a snapshot; report `SnapshotSaved` once it is durable, never from within this call.

        If reading the content raises, discard the partial snapshot and report `SnapshotAborted`.
        """

    def receive_chunk(self, chunk: SnapshotChunk) -> None:
        """Store a chunk of a leader's snapshot, for a later write to install. Offset 0 starts a new snapshot."""

    def read_chunk(self, request: ChunkRequest) -> None:
        """Start reading a chunk of a stored snapshot; report `ChunkRead`, never from within this call."""

    def read_snapshot(self, snapshot: Snapshot) -> Iterable[bytes]:
        """Return the content of a stored snapshot."""

    def close(self) -> None:
        """Stop posting completion messages; unfinished writes and downloads may be lost. Safe when not open."""


class Notes(Protocol):
    """The file in which a typed machine notes its results, which is never synced. Its methods do not raise."""

    def read(self) -> bytes: ...

    def append(self, data: bytes) -> None: ...

    def replace(self, data: bytes) -> None: ...

    def keep_state(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> str:
        """Keep a diverged state in place of any earlier one, and return where it is. This one may raise."""


class Observer(Protocol):
    """Receives the events of a node."""

    @property
    def level(self) -> int | None:
        """The event level to receive: `ESSENTIAL`, `INFO`, `DEBUG` or `TRACE`, or None for no events.

        Each node reads this once, when it starts.
        """

    def observe(self, event: object) -> None:
        """Receive an event (see `raft.events.observer`); must neither block nor raise."""
