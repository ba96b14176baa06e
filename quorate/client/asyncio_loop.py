"""The event loop of asyncio, with the interface of `actors.runtime.loop`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar

from actors.runtime.loop import Event, Lock, Loop, Outcome, Stop, TimedOut
from transport_zmq.errors import WrongLoop

T = TypeVar("T")  # unused here, but programs may import it


class AsyncioFuture:
    """An outcome for which one coroutine waits. If the coroutine was canceled or has given up, an answer is ignored.

    Attributes:
        answered: the error and the value, once they are known. The error is part of the result, not an exception of the
            asyncio future. So asyncio does not complain if no one retrieves it.
    """

    def __init__(self, answered: asyncio.Future[tuple[Exception | None, Any]]) -> None:
        self.answered = answered

    def answer(self, error: Exception | None, value: Any) -> None:
        """Set the error, or without one the value."""
        if not self.answered.done():
            self.answered.set_result((error, value))


class AsyncioLoop(Loop):
    """The event loop that runs where this object is created.

    Raises:
        WrongLoop: no event loop runs here.
    """

    def __init__(self) -> None:
        try:
            self._loop = asyncio.get_running_loop()
        except RuntimeError:
            raise WrongLoop("made where none runs") from None

    def check_runs_here(self) -> None:
        """Raise `WrongLoop` unless the caller runs on this loop."""
        try:
            if asyncio.get_running_loop() is self._loop:
                return
        except RuntimeError:
            raise WrongLoop("used where none runs") from None
        raise WrongLoop("used in another one")

    async def sleep(self, seconds: float) -> None:
        """See `Loop`."""
        await asyncio.sleep(seconds)

    def event(self) -> Event:
        """See `Loop`."""
        return asyncio.Event()

    async def wait(self, event: asyncio.Event, timeout: float | None) -> bool:
        """See `Loop`."""
        return await _within(timeout, event.wait)

    def lock(self) -> Lock:
        """See `Loop`."""
        return asyncio.Lock()

    async def acquire(self, lock: asyncio.Lock, timeout: float) -> bool:
        """See `Loop`."""
        return await _within(timeout, lock.acquire)

    def future(self) -> Outcome:
        """See `Loop`."""
        return AsyncioFuture(self._loop.create_future())

    async def outcome(self, future: AsyncioFuture, timeout: float | None) -> Any:
        """See `Loop`."""
        timer = None
        if timeout is not None:  # the same as with `asyncio.timeout`, which takes longer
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
        """See `Loop`."""
        return self._loop.call_soon(call).cancel

    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        """See `Loop`."""
        return self._loop.call_later(seconds, call).cancel

    def watch(self, descriptor: int, call: Callable[[], None]) -> Stop:
        """See `Loop`."""
        self._loop.add_reader(descriptor, call)
        return partial(self._loop.remove_reader, descriptor)

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        """See `Loop`."""
        return self._loop.create_task(function()).cancel

    def from_threads(self) -> Callable[[Callable[[], object]], object]:
        """See `Loop`."""

        def call(function: Callable[[], object]) -> None:
            with suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(function)

        return call

    def report(self, error: Exception) -> None:
        """See `Loop`."""
        self._loop.call_exception_handler({"message": "a callback has failed", "exception": error})


async def _within(timeout: float | None, wait: Callable[[], Coroutine[Any, Any, Any]]) -> bool:
    """Wait for at most `timeout` seconds, and return whether the wait ended in time."""
    try:
        async with asyncio.timeout(timeout):
            await wait()
    except TimeoutError:
        return False
    return True
