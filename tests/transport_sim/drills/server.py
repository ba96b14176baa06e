"""A host's program in a drill: a node whose work takes time, and is measured at its ports."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from operator import attrgetter
from typing import Any, NamedTuple, TypeVar

from quorate.actors.machine_stack import build_stack
from quorate.actors.storage.transfers import StoredContent
from quorate.raft.driver.deferred_responses import can_defer
from quorate.raft.driver.server import server_actor
from quorate.raft.messages import Message
from quorate.raft.node import Node
from quorate.raft.snapshot import Snapshot
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.runtime import SimActor

BUDGET_MS = 5  # of a batch
MAX_LATE_CALLS = 2  # each kind of work may take one step in a batch that is over its budget
NEVER = 1 << 30

_Kind = TypeVar("_Kind")


class Save(NamedTuple):
    """The start of a snapshot, with the time that the member had spent on commands until then."""

    at_ms: int
    entry: int
    applying_ms: int
    since_led_ms: int


class Server:
    """Runs a host's node, and stands in for its transport, observer, storage and state lock.

    Attributes:
        config: that of the next node.
        call_ms: how long the machine takes for a command or a query.
        save_ms: how much longer than usual it takes to store a snapshot.
        chunk_ms: how long it takes to read a chunk of a stored snapshot.
        ballast: further chunks that the node finds as it verifies one, which stand for a large state.
        is_damaged: whether stored snapshots turn out to be unreadable at their end.
        has_reader: whether another thread is reading the state.
        versions: the name, oldest and newest version of the next machine; None for its own.
        batches, captures, applying_ms: the work so far.
        max_read_bytes: the most that one batch has read of stored snapshots.
    """

    def __init__(self, cluster: Cluster, host: Host) -> None:
        self.host = host
        self.config = cluster.setting.config
        self.call_ms = 0
        self.save_ms = 0
        self.chunk_ms = 0
        self.ballast: list[bytes] = []
        self.is_damaged = False
        self.has_reader = False
        self.versions: tuple[str, int, int] | None = None
        self.batches = 0
        self.captures = 0
        self.applying_ms = 0
        self.max_read_bytes = 0
        self._led_ms = -NEVER
        self.saves: list[Save] = []
        self.events: list[Any] = []
        self.sent: list[tuple[str, Message]] = []
        self.unreadable: list[Exception] = []
        self._cluster = cluster
        self._rng = cluster.rng.fork(f"server {host.id}")
        self._is_locked = False
        self._spent_ms = 0
        self._late_calls = 0
        self._read_bytes = 0
        self.write = host.disk.write
        self.read_chunk = host.disk.read_chunk
        self.receive_chunk = host.disk.receive_chunk
        host.program = self
        host.repairs = False

    def start(self) -> None:
        host = self.host
        setting = self._cluster.setting
        known = None if host.joins else setting.configuration
        node = Node(host.id, known, self.config, host.load(known), self._rng.between(0, NEVER), host.now_ms)
        parts = {"new_store": attrgetter("side"), "wall": host.wall, "notes": host.notes, "make_spare": host.new_spare}
        stack = build_stack(node, self._new_machine(), setting.limits, **parts)  # type: ignore[arg-type]
        assert stack.sessions is not None
        self.sessions = stack.sessions
        self.level = host.level
        ports = (host.clock, host.new_timer(self._ring), self, self, stack.top, self, host.new_restorer())
        self.actor = server_actor(node, *ports, self._is_late, self, host.new_slicer(), wall=host.wall)
        self.actor.shared.on_unreadable = self.unreadable.append
        self._is_locked = False
        receive = partial(self._cluster.audit.handle, host, receive=self.actor.on_receive)
        callbacks = (receive, partial(can_defer, node), host.turn_delay_us, self._end_batch, host.node_failed)
        host.run(SimActor(self.actor, self._cluster.scheduler, *callbacks), stack)
        self.sessions.state.every_entries = NEVER  # a comparison would count as a capture

    def crash(self) -> None:
        """Do nothing: the node is the whole program."""

    def sent_of(self, kind: type[_Kind]) -> list[_Kind]:
        return [message for _, message in self.sent if isinstance(message, kind)]

    def events_of(self, kind: type[_Kind]) -> list[_Kind]:
        return [event for event in self.events if isinstance(event, kind)]

    def _new_machine(self) -> Any:
        machine: Any = self.host.new_machine()
        machine.apply = partial(self._apply, machine.apply)
        machine.read = partial(self.timed, machine.read)
        machine.trouble = partial(self._capture, machine.trouble)
        if self.versions is not None:
            machine.has_versions(*self.versions, None)
        return machine

    def _ring(self, tick: object) -> None:
        if self.host.actor is not None and not self.actor.postpone_tick():
            self.host.tell(tick)

    def _is_late(self) -> bool:
        return self._spent_ms > BUDGET_MS

    def _spend(self, milliseconds: int) -> None:
        if milliseconds:
            self._spent_ms += milliseconds
            self.host.spend(1000 * milliseconds)

    def _end_batch(self) -> None:
        if self._is_locked:
            raise InvariantError("H4", f"{self.host.id} locks local readers out after its batch")
        if self._late_calls > MAX_LATE_CALLS:
            raise InvariantError("O3", f"{self.host.id} calls its machine {self._late_calls} times beyond its budget")
        self.batches += 1
        self.max_read_bytes = max(self.max_read_bytes, self._read_bytes)
        self._spent_ms = self._late_calls = self._read_bytes = 0
        if self.host.node.leading is not None:
            self._led_ms = self._cluster.scheduler.now_us // 1000
        self.host.turn_ended()

    # The state machine

    def timed(self, call: Callable[..., Any], *arguments: object) -> Any:
        """Make a call that takes `call_ms`."""
        self._late_calls += self._is_late()
        self._spend(self.call_ms)
        return call(*arguments)

    def _apply(self, apply: Callable[[bytes], object], command: bytes) -> object:
        if not self._is_locked:
            raise InvariantError("H4", f"{self.host.id} applies a command while local readers may see its state")
        self.applying_ms += self.call_ms
        return self.timed(apply, command)

    def _capture(self, trouble: Callable[[Sequence[bytes]], object], content: Sequence[bytes]) -> object:
        self.captures += 1
        return trouble(content)

    # Ports

    def begin_change(self) -> bool:
        self._is_locked = not self.has_reader
        if self.has_reader:
            self._spend(BUDGET_MS)
        return self._is_locked

    def end_change(self, is_complete: bool) -> None:
        self._is_locked = not is_complete

    def send(self, messages: list[tuple[str, Message]]) -> None:
        self.sent += messages
        self.host.send(messages)

    def observe(self, event: Any) -> None:
        self.events.append(event)
        self.host.observe(event)

    def save_snapshot(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> None:
        now_ms = self._cluster.scheduler.now_us // 1000
        since_led_ms = 0 if self.host.node.leading else now_ms - self._led_ms
        self.saves.append(Save(now_ms, snapshot.index, self.applying_ms, since_led_ms))
        disk = self.host.disk
        speed = disk.speed
        disk.speed = replace(speed, least_us=speed.least_us + 1000 * self.save_ms)
        disk.save_snapshot(snapshot, chunks)
        disk.speed = speed

    def read_snapshot(self, snapshot: Snapshot) -> StoredContent:
        content: Any = self.host.disk.read_snapshot(snapshot)
        return StoredContent(self._read(content), content.size_bytes)

    def _read(self, content: Iterable[bytes]) -> Iterator[bytes]:
        is_verifying = bool(self.actor.shared.waiting)  # else the reader is not the node
        for chunk in chain(content, self.ballast if is_verifying else ()):
            if is_verifying:
                self._read_bytes += len(chunk)
                self._spend(self.chunk_ms)
            yield chunk
        if self.is_damaged:
            raise OSError("the checksum of the snapshot does not match its content")
