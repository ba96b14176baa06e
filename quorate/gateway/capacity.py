"""What callers share: memory, and permits to read. A caller is a token, or None for all who send none."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Hashable
from contextlib import ExitStack, asynccontextmanager, nullcontext
from weakref import WeakValueDictionary

from starlette.types import Message, Send

from quorate.actors.client.deadline import Deadline
from quorate.actors.shared_limit import SharedLimit
from quorate.system import memory

from .problems import overloaded

PIECE_BYTES = 64 * 1024  # a larger response is written in pieces, so that no connection buffers a copy of it
RESERVE = 1 / 8  # of each shared limit

# One iteration of the event loop writes this much of this many large responses, so that other requests barely wait.
_BURST_BYTES = 4 * PIECE_BYTES
_WRITERS = 16

_permits: WeakValueDictionary[tuple[object, int], asyncio.Semaphore] = WeakValueDictionary()


class Memory(SharedLimit):
    """The bytes of request bodies and unread responses. A body that several streams send counts once.

    Args:
        resident_bytes: connections, streams and clients take memory too. While the process is larger than this, callers
            who hold much get only the first quarter of the limit.
    """

    def __init__(self, limit: int, resident_bytes: float = math.inf) -> None:
        super().__init__(limit, RESERVE)
        self._resident_bytes = resident_bytes
        self._writers = asyncio.Semaphore(_WRITERS)
        self._unread: dict[int, tuple[bytes | None, int, set[Callable[[], None]]]] = {}  # by `id`, oldest first

    def has_room(self, caller: Hashable, amount: int) -> bool:
        is_little = self.total + amount <= self._limit // 4 or self._is_modest(caller, amount)
        return super().has_room(caller, amount) and (is_little or memory.resident_bytes() <= self._resident_bytes)

    async def send(self, token: bytes | None, message: Message, send: Send, abort: Callable[[], None]) -> None:
        """Send a body that cannot be refused. To make room, cut off the oldest of the caller who holds the most."""
        body = message["body"]
        if id(body) not in self._unread:
            while self._unread and not self.has_room(token, len(body)):
                self._drop(max(self._unread, key=lambda key: self._held[self._unread[key][0]]))
            self._unread[id(body)] = token, len(body), set()
            self.add(token, len(body))
        _, _, readers = self._unread[id(body)]
        readers.add(abort)
        is_stream = message.get("more_body", False)
        piece = PIECE_BYTES // 2 if is_stream else PIECE_BYTES  # a thousand streams may each buffer one
        try:
            for at in range(0, len(body), piece):
                if at % _BURST_BYTES == 0:
                    async with self._writers:
                        await asyncio.sleep(0)  # `send` never waits for a fast reader
                await send({**message, "body": b"", "more_body": True})  # waits for a slow one, without holding a piece
                if abort not in readers:
                    break
                has_more = at + piece < len(body) or is_stream
                await send({**message, "body": bytes(body[at : at + piece]), "more_body": has_more})
        finally:
            if abort in readers:
                readers.remove(abort)
                if not readers:
                    self._drop(id(body))

    def _drop(self, key: int) -> None:
        token, size, readers = self._unread.pop(key)
        self.add(token, -size)
        while readers:
            readers.pop()()


async def take_turn() -> None:
    """Return to one task per iteration of the event loop, so that other requests advance between their long steps."""
    async with _permits.setdefault(((asyncio.get_running_loop(), "turn"), 1), asyncio.Semaphore()):
        await asyncio.sleep(0)


@asynccontextmanager
async def read_permit(client: object, count: int, timeout: float, is_short_of_memory: bool) -> AsyncIterator[float]:
    """Limit the reads of one kind, as an answer's size is unknown until it arrives. Yields the rest of the timeout.

    Args:
        count: how many the client may have in flight. All clients together may have half as many again.
        is_short_of_memory: whether all together may have only half as many.
    """
    loop = asyncio.get_running_loop()
    keys: list[tuple[object, int]] = [(client, count), (loop, count * 3 // 2)]
    if is_short_of_memory:
        keys.append((loop, count // 2))
    deadline = None
    with ExitStack() as held:
        for key in keys:
            permits = _permits.get(key) or _permits.setdefault(key, asyncio.Semaphore(key[1]))
            if deadline is None and permits.locked():
                deadline = Deadline(timeout)
            try:
                async with nullcontext() if deadline is None else asyncio.timeout(deadline.left_s):
                    await permits.acquire()
            except TimeoutError:
                raise overloaded("too many reads are waiting for the cluster; try again") from None
            held.callback(permits.release)
        yield timeout if deadline is None else deadline.left_s
