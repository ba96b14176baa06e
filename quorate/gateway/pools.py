"""What callers share: places, memory, and turns to read. A caller is a token, or None for all who send none."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from weakref import WeakValueDictionary

from starlette.types import Message, Send

from actors.client.deadline import Deadline

from .problems import overloaded

PIECE_BYTES = 64 * 1024  # a larger response is written in pieces, so that no connection buffers a copy of it
_TURN_BYTES = 4 * PIECE_BYTES

_turns: WeakValueDictionary[tuple[object, int], asyncio.Semaphore] = WeakValueDictionary()


class Pool:
    """Counts what each caller holds. Beyond the limit, an eighth more is kept for callers who hold little."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._total = 0
        self._held: dict[bytes | None, int] = {}

    def has_room(self, token: bytes | None, amount: int) -> bool:
        """Return whether a caller may take this much more."""
        excess = self._total + amount - self._limit
        return excess <= 0 or (excess <= self._limit // 8 and self._held.get(token, 0) + amount <= self._limit // 16)

    def add(self, token: bytes | None, amount: int) -> None:
        """Count an amount, which is negative when the caller gives it back."""
        self._total += amount
        if held := self._held.pop(token, 0) + amount:
            self._held[token] = held


class Memory(Pool):
    """The bytes of request bodies and unread responses. A body that several streams send counts once."""

    def __init__(self, limit: int) -> None:
        super().__init__(limit)
        self._unread: dict[int, tuple[bytes | None, int, set[Callable[[], None]]]] = {}  # by `id`, oldest first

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
        try:
            for at in range(0, len(body), PIECE_BYTES):
                if abort not in readers:
                    break
                has_more = at + PIECE_BYTES < len(body) or message.get("more_body", False)
                await send({**message, "body": bytes(body[at : at + PIECE_BYTES]), "more_body": has_more})
                if has_more and at % _TURN_BYTES == 0:
                    await asyncio.sleep(0)  # `send` never waits for a fast reader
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


class Turn:
    """Limits a client's reads of one kind to `count` at a time, as an answer's size is unknown until it arrives."""

    def __init__(self, client: object, count: int, timeout: float) -> None:
        self._turns = _turns.get((client, count)) or _turns.setdefault((client, count), asyncio.Semaphore(count))
        self._timeout = timeout

    async def __aenter__(self) -> float:
        """Wait for the turn, and return what is left of the timeout."""
        deadline = Deadline(self._timeout) if self._turns.locked() else None
        try:
            await asyncio.wait_for(self._turns.acquire(), None if deadline is None else self._timeout)
        except TimeoutError:
            raise overloaded("too many of this caller's reads are waiting for the cluster; try again") from None
        return self._timeout if deadline is None else deadline.left_s

    async def __aexit__(self, *_: object) -> None:
        self._turns.release()
