"""Waits for a job in any of several empty queues, with one blocking query."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress

from quorate.actors.client.blocking_query import Waiter
from quorate.actors.client.deadline import Deadline
from quorate.raft.errors import QuorateError
from quorate.raft.machines import kv_queue_commands
from quorate.raft.machines.kv import DONE

from .home import Home

CONNECT_S = 5.0
POLL_S = 0.25  # while no member accepts the query

Listener = Callable[[bool], None]


class ReadyWatch:
    """Waits for jobs on behalf of several consumers, on the home loop.

    Each listener is called once. It gets True if its queue has had a job ready. It gets False if the query has failed,
    and must then check the queue itself.
    """

    def __init__(self, home: Home) -> None:
        self._home = home
        self._listeners: dict[Listener, bytes] = {}
        self._waiter: Waiter | None = None
        self._is_running = False

    def add(self, listener: Listener, name: str) -> None:
        if listener not in self._listeners:
            self._listeners[listener] = name.encode()
            self._ask_again()

    def discard(self, listener: Listener) -> None:
        if self._listeners.pop(listener, None):
            self._ask_again()

    def _ask_again(self) -> None:
        if self._waiter is not None:
            self._waiter.close()
        if not self._is_running:
            self._is_running = True
            self._home.loop.spawn(self._run)

    async def _run(self) -> None:
        try:
            while self._listeners:
                ready = await self._ask()
                if ready is None and self._listeners:
                    await self._home.loop.sleep(POLL_S)
                for listener, name in list(self._listeners.items()):
                    if ready is None or name in ready:
                        del self._listeners[listener]
                        listener(ready is not None)
        finally:
            self._is_running = False

    async def _ask(self) -> list[bytes] | None:
        """Return the queues that have a job: an empty list if the listeners have changed, None if the query failed."""
        with suppress(QuorateError):  # the listeners will meet the error, unless it concerns only watches
            core = self._home.connect()._dispatcher.here().core
            self._waiter = await core.store_waiter(Deadline(CONNECT_S))
            with closing(self._waiter):
                names = list(self._listeners.values())
                result = await self._waiter.answer(kv_queue_commands.wait(names)) if names else None
            if result is None:
                return []
            if result.outcome == DONE:
                return list(result.value)
        return None
