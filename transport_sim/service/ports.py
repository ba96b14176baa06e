"""What the operating system gives a simulated worker: a loop, pipes and a directory's lock.

Each port tells its worker which step it has reached, so that a fault can strike there. The rest of that callback still
runs in a killed worker, but it can no longer send or take the lock.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

import msgpack

from quorate.actors.runtime.loop import Stop
from quorate.member.sharing.protocol import Message, Pipe, Receiver
from quorate.transport_sim.world.loop import SimLoop

if TYPE_CHECKING:
    from .worker import Worker

T = TypeVar("T")
Pending = list[Callable[[], None]]  # a call, until it is cancelled


class WorkerLoop(SimLoop):
    """Holds its calls back, in order, while the worker is frozen, and drops them once it is dead."""

    def __init__(self, worker: Worker) -> None:
        super().__init__(worker.service.scheduler)
        self._worker = worker
        self._held: deque[Pending] = deque()
        self._tasks: list[Stop] = []

    def call_next(self, call: Callable[[], None]) -> None:
        self._scheduler.next(partial(self._run, [call]))

    def call_soon(self, call: Callable[[], None]) -> Stop:
        return self.call_later(0, call)

    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        pending = [call]
        self.call_after(seconds, partial(self._run, pending))
        return pending.clear

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        self._tasks.append(super().spawn(function))
        return self._tasks[-1]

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

    def close(self) -> None:
        while self._tasks:
            self._tasks.pop()()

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
        self._is_open = False
        self._is_closed = False
        self._is_due = False
        worker.pipes.append(self)

    @property
    def backlog_bytes(self) -> int:
        return len(self._backlog)

    def open(self, receiver: Receiver) -> None:
        self._receiver = receiver
        self._is_open = True
        self._wake()

    def send(self, *messages: Message) -> None:
        if self._worker.is_alive and not self._is_closed:
            self._worker.site.look()
            self._backlog += msgpack.packb(messages)
            self._write()
            for kind, *_ in messages:
                self._worker.reach(kind)

    def close(self) -> None:
        if self._backlog:
            self._worker.service.seen["backlogs lost"] += 1
        self._is_closed = True
        self._receiver = Receiver()
        self._backlog.clear()
        self.peer._wake()

    def _write(self) -> None:
        free_bytes = self._worker.service.buffer_bytes - len(self._buffer)
        self._buffer += self._backlog[:free_bytes]
        del self._backlog[: None if self.peer._is_closed else free_bytes]
        self.peer._wake()

    def _resume(self) -> None:
        if self._backlog:
            self._write()
            if not self._backlog:
                self._receiver.drained()

    def _wake(self) -> None:
        if self._is_open and not (self._is_due or self._is_closed):
            worker = self._worker
            self._is_due = True
            worker.loop.call_later(worker.rng.long_tailed(10, worker.service.pipe_us) / 1e6, self._read)

    def _read(self) -> None:
        self._is_due = False
        peer = self.peer
        data, peer._buffer = peer._buffer, bytearray()
        if peer._backlog:
            peer._worker.loop.call_soon(peer._resume)
        self._unpacker.feed(data)
        for messages in self._unpacker:
            self._receiver.receive_all(messages)
        if peer._is_closed and data:
            self._wake()
        elif peer._is_closed:
            receiver = self._receiver
            self.close()
            receiver.closed()


class SimRendezvous:
    """Implements `protocol.Rendezvous`."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._site = worker.site
        self._accept: Callable[[Pipe], object] | None = None
        self._unaccepted: deque[SimPipe] = deque()

    def lock(self) -> bool:
        if self._site.holder is not None or not self._worker.is_alive:
            return False
        self._site.holder = self._worker
        self._site.launches += 1
        self._worker.log("launches the member")
        self._worker.note_joined()
        self._worker.reach("lock")
        return True

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        launches = self._site.launches

        def begin() -> None:
            if self._site.holder is self._worker and self._site.launches == launches:
                self._accept = accept
                self._worker.reach("listen")

        self._worker.loop.call_later(self._worker.rng.pick((0, 0.02)), begin)  # a real launch takes time

    def unlock(self) -> None:
        if self._site.holder is self._worker:
            self._site.host.disk.crash(loses_power=False)  # a launch that has failed may have opened it
            self._site.holder = None
            self._accept = None
            while self._unaccepted:
                self._unaccepted.pop().close()
            self._worker.reach("unlock")

    def connect(self) -> SimPipe | None:
        holder = self._site.holder
        if holder is None or holder.rendezvous._accept is None:
            return None
        near, far = SimPipe(self._worker), SimPipe(holder)
        near.peer = far
        far.peer = near
        holder.rendezvous._unaccepted.append(far)
        holder.loop.call_later(0.0002, holder.rendezvous._accept_next)
        self._worker.note_joined()
        self._worker.reach("connect")
        return near

    def close(self) -> None:
        self._worker.loop.call_next(self._worker.on_over)

    def _accept_next(self) -> None:
        if self._unaccepted and self._accept is not None:
            self._accept(self._unaccepted.popleft())
