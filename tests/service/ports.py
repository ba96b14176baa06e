"""What the operating system gives a simulated worker: a loop and pipes.

Each port tells its worker which step it has reached, so that a fault can strike there. The rest of that callback still
runs in a killed worker, but it can no longer send.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Protocol, TypeVar

import msgpack

from quorate.actors.runtime.loop import Stop
from quorate.member.sharing.protocol import Message, Receiver
from quorate.transport_sim.world.loop import BaseProcessLoop, Pending
from quorate.transport_sim.world.rng import RandomSource

from .environment import Environment
from .flow import Flow

T = TypeVar("T")


class Worker(Protocol):
    """What the ports need of their process; see `worker.Worker`."""

    service: Environment
    rng: RandomSource
    loop: WorkerLoop
    pipes: list[SimPipe]
    pid: int
    is_alive: bool
    is_frozen: bool

    def reach(self, step: str) -> None: ...
    def look(self) -> None: ...


class WorkerLoop(BaseProcessLoop):
    """Holds its calls back, in order, while the worker is frozen, and drops them once it is dead."""

    def __init__(self, worker: Worker) -> None:
        super().__init__(worker.service.scheduler)
        self._worker = worker
        self._held: deque[Pending] = deque()

    async def in_thread(self, function: Callable[[], T]) -> T:
        self._worker.reach("restore")
        await self.sleep(self._worker.rng.pick((0, 0.002, 0.05, 0.7)))
        return function()

    def from_threads(self) -> Callable[[Callable[[], None]], Stop]:
        return self.call_soon

    def report(self, error: BaseException) -> None:
        raise error

    def thaw(self) -> None:
        while self._held and not self._worker.is_frozen:
            self._run(self._held.popleft())

    def _run(self, pending: Pending) -> None:
        if self._worker.is_frozen:
            self._held.append(pending)
        elif pending and self._worker.is_alive:
            pending[0]()


class SimPipe:
    """One end of a stream socket. What fits its buffer arrives even after a kill; the backlog does not."""

    peer: SimPipe

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._receiver = Receiver()
        self._backlog = bytearray()
        self._buffer = bytearray()
        self._unpacker = msgpack.Unpacker(strict_map_key=False)
        self.flow = Flow()
        self._is_open = False
        self.is_closed = False
        self._is_due = False
        worker.pipes.append(self)

    @property
    def backlog_bytes(self) -> int:
        return len(self._backlog)

    @property
    def peer_pid(self) -> int:
        return self.peer._worker.pid

    def open(self, receiver: Receiver) -> None:
        self._receiver = receiver
        self._is_open = True
        self._wake()

    def send(self, *messages: Message) -> None:
        if self._worker.is_alive and not self.is_closed:
            self._worker.look()
            self.flow.check_sent(messages, has_backlog=bool(self._backlog))
            self._backlog += msgpack.packb(messages)
            self._write()
            for kind, *_ in messages:
                self._worker.reach(kind)

    def close(self) -> None:
        if self._backlog:
            self._worker.service.seen["backlogs lost"] += 1
        self.is_closed = True
        self._receiver = Receiver()
        self._backlog.clear()
        self.peer._wake()

    def break_off(self) -> None:
        """Close this end, and tell its receiver."""
        receiver = self._receiver
        self.close()
        receiver.closed()

    def _write(self) -> None:
        free_bytes = self._worker.service.buffer_bytes - len(self._buffer)
        self._buffer += self._backlog[:free_bytes]
        del self._backlog[: None if self.peer.is_closed else free_bytes]
        self.peer._wake()

    def _resume(self) -> None:
        if self._backlog:
            self._write()
            if not self._backlog:
                self._receiver.drained()

    def _wake(self) -> None:
        if self._is_open and not (self._is_due or self.is_closed):
            worker = self._worker
            self._is_due = True
            worker.loop.call_later(worker.rng.long_tailed(10, worker.service.pipe_us) / 1e6, self._read)

    def _read(self) -> None:
        self._is_due = False
        peer = self.peer
        data = peer._buffer
        peer._buffer = bytearray()
        if peer._backlog:
            peer._worker.loop.call_soon(peer._resume)
        self._unpacker.feed(data)
        for messages in self._unpacker:
            for message in messages:
                self.flow.note(message)
            self._receiver.receive_all(messages)
        if peer.is_closed and data:
            self._wake()
        elif peer.is_closed:
            self.break_off()
