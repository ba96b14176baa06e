"""`MANAGE`, the request with which `quorate init`, `recover` and `restore` talk to one member, even an empty one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import msgpack

from quorate.actors.runtime.loop import Loop, Stop
from quorate.actors.text import text_of
from quorate.transport_zmq.errors import NotAnswerable

Manage = Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]
Reply = Callable[[Exception | None, bytes | None], None]


class Management:
    """Runs each request in a task of its own. The port's admission control limits their number."""

    def __init__(self, loop: Loop, manage: Manage) -> None:
        self._loop = loop
        self._manage = manage
        self._tasks: dict[Reply, Stop] = {}

    def begin(self, request: bytes, reply: Reply) -> None:
        """Start to answer a request of an authenticated admin. The request and the answer are msgpack maps."""
        self._tasks[reply] = self._loop.spawn(partial(self._answer, request, reply))

    def clear(self) -> None:
        """Stop all tasks, without an answer."""
        while self._tasks:
            _, stop = self._tasks.popitem()
            stop()

    async def _answer(self, request: bytes, reply: Reply) -> None:
        try:
            fields = msgpack.unpackb(request)
            if not isinstance(fields, dict):
                raise TypeError("the request must be a map")
            answer = msgpack.packb(await self._manage(fields))
        except Exception as error:  # a malformed request may cause any error, and must not stop the member
            reply(NotAnswerable(f"{type(error).__name__}: {text_of(error)}"), None)
        else:
            reply(None, answer)
        finally:
            self._tasks.pop(reply, None)
