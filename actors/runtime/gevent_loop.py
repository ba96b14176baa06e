"""The `Loop` implementation for gevent."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar

import gevent
from gevent import get_hub
from gevent.event import Event as GeventEvent
from gevent.lock import BoundedSemaphore

from .gevent_actor import GeventFuture
from .loop import Event, Lock, Loop, PendingResult, Stop, run

T = TypeVar("T")

_READABLE = 1  # libev's EV_READ


class GeventLoop(Loop):
    """The current thread's gevent loop. Callbacks must not block."""

    async def sleep(self, seconds: float) -> None:
        gevent.sleep(seconds)

    def event(self) -> Event:
        return GeventEvent()

    async def wait(self, event: GeventEvent, timeout: float | None) -> bool:
        return bool(event.wait(timeout))

    def lock(self) -> Lock:
        return BoundedSemaphore(1)

    async def acquire(self, lock: BoundedSemaphore, timeout: float) -> bool:
        # Try without blocking first: with a timeout of 0, gevent reports even a free semaphore as taken.
        return lock.acquire(blocking=False) or lock.acquire(timeout=timeout)

    def future(self) -> PendingResult:
        return GeventFuture()

    async def outcome(self, future: GeventFuture[Any], timeout: float | None) -> Any:
        return future.get(timeout=timeout)

    async def run_blocking(self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a blocking function directly, since on gevent it already yields to other greenlets."""
        return function(*arguments)

    def call_soon(self, call: Callable[[], None]) -> Stop:
        stop: Stop = get_hub().loop.run_callback(call).stop
        return stop

    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        return _started(get_hub().loop.timer(seconds), call, update=True)

    def watch(self, descriptor: int, call: Callable[[], None]) -> Stop:
        return _started(get_hub().loop.io(descriptor, _READABLE), call)

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        # Create the coroutine inside the greenlet, so that an early kill leaves no un-awaited coroutine.
        greenlet: Any = gevent.spawn(lambda: run(function()))
        return partial(greenlet.kill, block=False)

    def from_threads(self) -> Callable[[Callable[[], object]], object]:
        loop = get_hub().loop

        def call(function: Callable[[], object]) -> None:
            with suppress(ValueError):  # the loop has been destroyed
                loop.run_callback_threadsafe(function)

        return call

    def report(self, error: Exception) -> None:
        get_hub().handle_error(self, type(error), error, error.__traceback__)


def _started(watcher: Any, call: Callable[[], None], **settings: Any) -> Stop:
    watcher.start(call, **settings)

    def stop() -> None:
        watcher.stop()
        watcher.close()

    return stop
