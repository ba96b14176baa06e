"""Blocking queries from any thread."""

from __future__ import annotations

from typing import Any

from actors.client.blocking_query import Waiter
from actors.client.deadline import Deadline
from actors.errors import Unavailable

from .sides import Sides


class MovingWaiter(Waiter):
    """A waiter on the connections of the thread that waits. If that changes, the query is sent again.

    Only one thread, greenlet or task may wait at a time; any may call `close` meanwhile.

    Args:
        sides: the connections of the client.
        first: a waiter on those of the calling thread.
    """

    def __init__(self, sides: Sides, first: Waiter) -> None:
        self._sides = sides
        self._side = sides.here()
        self._waiter = first
        self._closed = False

    async def answer(self, query: Any, timeout: float | None = None) -> Any:
        """See `Waiter`."""
        side = self._sides.here()
        if side is not self._side:
            # A late answer to the old query must not be taken for the answer to the next one.
            self._side.do(self._waiter.close)
            self._side, self._waiter = side, side.core.new_waiter()
            if self._closed:
                self._waiter.close()
        deadline = None if timeout is None else Deadline(timeout)
        try:
            return side.run(self._waiter.answer(query, timeout), deadline, True)
        except Unavailable:  # something blocks the thread of the connections
            return None

    def close(self) -> None:
        """See `Waiter`."""
        self._closed = True
        self._side.do(self._waiter.close)
