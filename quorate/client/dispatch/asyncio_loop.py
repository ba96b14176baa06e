"""Adapts the asyncio event loop to the interface of `actors.runtime.loop`."""

# ruff: noqa: D102
from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from quorate.actors.runtime.loop import Event, Lock, Loop, PendingResult, Stop, TimedOut
from quorate.transport_zmq.errors import WrongLoop

from .readers import Readers


class AsyncioFuture:
    """A result that one coroutine awaits. It is discarded if that coroutine was cancelled or has timed out.

    An error is stored as part of the result, so that asyncio does not log it when nobody retrieves it.
    """

    def __init__(self, answered: asyncio.Future[tuple[Exception | None, Any]]) -> None:
        self.answered = answered

    def answer(self, error: Exception | None, value: Any) -> None:
        """Resolve the future with the error, or with the value if there is no error."""
        if not self.answered.done():
            self.answered.set_result((error, value))


class AsyncioLoop(Loop):
    """Wraps the running asyncio loop; raises `WrongLoop` if there is none. `Loop` documents the methods."""

    _readers: Readers | None = None

    def __init__(self) -> None:
        try:
            self._loop = asyncio.get_running_loop()
        except RuntimeError:
            raise WrongLoop("created outside a running loop") from None

    def check_runs_here(self) -> None:
        """Raise `WrongLoop` unless the caller runs on this loop."""
        try:
            if asyncio.get_running_loop() is self._loop:
                return
        except RuntimeError:
            raise WrongLoop("used outside a running loop") from None
        raise WrongLoop("used in a different loop")

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def event(self) -> Event:
        return asyncio.Event()

    async def wait(self, event: asyncio.Event, timeout: float | None) -> bool:
        return await _within(timeout, event.wait)

    def lock(self) -> Lock:
        return asyncio.Lock()

    async def acquire(self, lock: asyncio.Lock, timeout: float) -> bool:
        return await _within(timeout, lock.acquire)

    def future(self) -> PendingResult:
        return AsyncioFuture(self._loop.create_future())

    async def outcome(self, future: AsyncioFuture, timeout: float | None) -> Any:
        timer = None
        if timeout is not None:  # cheaper than `asyncio.timeout`
            timer = self._loop.call_later(timeout, future.answer, TimedOut(f"{timeout} seconds"), None)
        try:
            error, value = await future.answered
        finally:
            if timer is not None:
                timer.cancel()
        if error is not None:
            raise error
        return value

    def call_soon(self, call: Callable[[], None]) -> Stop:
        return self._loop.call_soon(call).cancel

    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        return self._loop.call_later(seconds, call).cancel

    def watch(self, descriptor: int, call: Callable[[], None]) -> Stop:
        try:
            self._loop.add_reader(descriptor, call)
        except NotImplementedError:
            if self._readers is None or self._readers.is_closed:
                self._readers = Readers(self)
            return self._readers.watch(descriptor, call)
        return partial(self._loop.remove_reader, descriptor)

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        return self._loop.create_task(function()).cancel

    def from_threads(self) -> Callable[[Callable[[], object]], object]:
        loop = self._loop  # so that a thread does not keep this object alive

        def call(function: Callable[[], object]) -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(function)

        return call

    def report(self, error: Exception) -> None:
        self._loop.call_exception_handler({"message": "a callback has failed", "exception": error})


async def _within(timeout: float | None, wait: Callable[[], Coroutine[Any, Any, Any]]) -> bool:
    """Wait for at most `timeout` seconds; return False on timeout."""
    try:
        async with asyncio.timeout(timeout):
            await wait()
    except TimeoutError:
        return False
    return True
