"""The event loop on which a client's claims are made and renewed, and how workers talk to it."""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod
from collections.abc import Callable

from quorate.actors.runtime import background
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import VIRTUAL_CLOCK, Loop
from quorate.client.core import Era
from quorate.client.store import lease_keepalive
from quorate.client.store.calls import AsyncKeyValueCalls


class Home:
    """The loop on which a client's consumers run.

    That is the background thread's loop, so that a job cannot block the renewal of its own lease. A client that is not
    thread-safe has only one loop, and uses that.
    """

    def __init__(self, calls: AsyncKeyValueCalls) -> None:
        self._calls = calls
        self._connect = calls.in_background()
        self._process = this_process()
        self.is_background = self._connect is not None
        self.loop = GEVENT if self.is_background else calls.loop
        self.now_s = VIRTUAL_CLOCK.get() or lease_keepalive.now_s

    @property
    def is_inherited(self) -> bool:
        """Whether the caller is in a forked child, where this loop does not run."""
        return self._process is not this_process()

    @property
    def has_failed(self) -> bool:
        """Whether the client is a member that has failed. Any thread may ask."""
        return self._calls._dispatcher.has_failed()

    @property
    def era(self) -> Era:
        return self._calls._dispatcher.era

    def connect(self) -> AsyncKeyValueCalls:
        """Return the client's calls for this loop."""
        return self._calls if self._connect is None else self._connect()._async

    def call(self, function: Callable[[], object]) -> None:
        """Have the loop call a function that does not block. Calls keep their order."""
        if self.is_inherited:
            return
        if self.is_background:
            background.call_soon(function)
        else:
            function()

    def new_reply(self) -> Reply:
        """Return a reply for which the calling thread or task can wait."""
        loop = self._calls.loop
        if loop is GEVENT and self.is_background:
            return ThreadReply()
        if hasattr(loop, "check_runs_here"):
            loop.check_runs_here()  # the reply would never reach another asyncio loop
        if not self.is_background:
            return _LoopReply(loop, lambda wake: wake())
        return _LoopReply(loop, loop.from_threads())


class Reply(ABC):
    """Tells one thread or task that the home loop has served its request, or why not."""

    error: Exception | None = None
    is_sent = False

    def send(self, error: Exception | None = None) -> None:
        """Wake the caller. Only the first call counts."""
        if not self.is_sent:
            self.error = error
            self.is_sent = True
            self._wake()

    async def wait(self, timeout: float | None) -> bool:
        """Return False on timeout, and raise the error if there is one."""
        await self._sleep(timeout)
        if not self.is_sent:
            return False
        if self.error is not None:
            raise self.error.with_traceback(None)  # many callers may share it
        return True

    @abstractmethod
    def _wake(self) -> None: ...

    @abstractmethod
    async def _sleep(self, timeout: float | None) -> None: ...


class ThreadReply(Reply):
    """A reply for a thread or a greenlet."""

    def __init__(self) -> None:
        self._work = background.Work()

    def _wake(self) -> None:
        self._work.finish(None, None)

    async def _sleep(self, timeout: float | None) -> None:
        while not self._work.wait(timeout) and timeout is None and not sys.is_finalizing():
            pass  # a single wait has a maximum length, even without a timeout


class _LoopReply(Reply):
    def __init__(self, loop: Loop, call: Callable[[Callable[[], object]], object]) -> None:
        self._loop = loop
        self._call = call
        self._event = loop.event()

    def _wake(self) -> None:
        self._call(self._event.set)

    async def _sleep(self, timeout: float | None) -> None:
        await self._loop.wait(self._event, timeout)
