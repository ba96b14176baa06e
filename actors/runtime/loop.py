"""The event loop interface that lets the same client code run on gevent and on asyncio.

Every function that waits is a coroutine, and waits through the methods here. On asyncio these coroutines are awaited as
usual. On gevent each method blocks its greenlet and returns the result, so the coroutine never suspends: `run` drives
the coroutine to completion in one step.
"""

from __future__ import annotations

import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from functools import partial
from typing import Any, Protocol, TypeVar

from quorate.system import clocks

from .native_threads import MAX_WAIT_S, start_thread

T = TypeVar("T")

Stop = Callable[[], object]  # cancels a call or a watch; may be called once, even after the call has run

# Ctrl-C can arrive between creating a coroutine and starting it, so this warning would be a false alarm.
warnings.filterwarnings(
    "ignore", "coroutine .* was never awaited", RuntimeWarning, r"(actors|quorate|transport_zmq)\.", append=True
)

VIRTUAL_CLOCK: ContextVar[Callable[[], float] | None] = ContextVar("VIRTUAL_CLOCK", default=None)
"""The clock of the running task, in seconds, if the task is simulated."""

after_run: Callable[[], None] | None = None  # called when `run` ends; `sigint` uses it to raise a deferred Ctrl-C


class TimedOut(Exception):
    """A wait timed out before the result was available."""


class Event(Protocol):
    """An event that any number of callers can wait for; see `Tasks.wait`."""

    def set(self) -> None:
        """Set the event and wake all waiting callers."""

    def clear(self) -> None:
        """Reset the event, so that callers wait again."""

    def is_set(self) -> bool:
        """Whether the event is set."""


class Lock(Protocol):
    """A mutual exclusion lock for tasks; see `Tasks.acquire`."""

    def release(self) -> object:
        """Release the lock."""


class PendingResult(Protocol):
    """A future: a result that is not available yet. Wait for it with `Tasks.outcome`."""

    def answer(self, error: Exception | None, value: Any) -> None:
        """Complete the future with the error, if any, or else with the value."""


class Tasks(ABC):
    """The part of an event loop that coroutines use: a clock, waiting primitives and concurrent tasks."""

    @property
    def now_s(self) -> Callable[[], float]:
        """A function that returns the loop's monotonic time in seconds."""
        return clocks.monotonic_s

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Sleep while other tasks run."""

    @abstractmethod
    def event(self) -> Event:
        """Return a new, unset event."""

    @abstractmethod
    async def wait(self, event: Any, timeout: float | None) -> bool:
        """Wait for an event, for at most `timeout` seconds unless that is None; return whether it is set."""

    @abstractmethod
    def lock(self) -> Lock:
        """Return a new, unlocked lock."""

    @abstractmethod
    async def acquire(self, lock: Any, timeout: float) -> bool:
        """Wait for a lock, for at most `timeout` seconds; return whether the caller holds it."""

    @abstractmethod
    def future(self) -> PendingResult:
        """Return a new, unresolved `PendingResult`."""

    @abstractmethod
    async def outcome(self, future: Any, timeout: float | None) -> Any:
        """Return the value of a `PendingResult` or raise its error; raise `TimedOut` after `timeout` seconds."""

    @abstractmethod
    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        """Start a concurrent task."""


class Loop(Tasks):
    """An event loop: `Tasks` plus callbacks, timers, threads and file descriptors. Not thread-safe."""

    async def run_blocking(self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a blocking function while other tasks run, and return its result."""
        return await self.in_thread(function, *arguments)

    async def in_thread(self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function in a new thread, and return its result.

        A pool is not used, because a few functions that block for long would delay all others, and process exit too.
        """
        outcome = self.future()
        call = self.from_threads()

        def work() -> None:
            result, problem = None, None
            try:
                result = function(*arguments)
            except Exception as error:
                problem = error
            call(partial(outcome.answer, problem, result))

        start_thread(work)
        found: T = await self.outcome(outcome, MAX_WAIT_S)  # with no timeout, gevent would report a deadlock
        return found

    @abstractmethod
    def call_soon(self, call: Callable[[], None]) -> Stop:
        """Call a function in the next iteration of the loop."""

    @abstractmethod
    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        """Call a function after a delay in seconds."""

    @abstractmethod
    def watch(self, descriptor: int, call: Callable[[], None]) -> Stop:
        """Call a function whenever a file descriptor is readable, until stopped."""

    @abstractmethod
    def from_threads(self) -> Callable[[Callable[[], object]], object]:
        """Return a thread-safe function that schedules calls on this loop. Calls are dropped once the loop is gone."""

    @abstractmethod
    def report(self, error: Exception) -> None:
        """Report an error that cannot be raised to any caller."""


def run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that blocks on gevent instead of suspending, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    finally:
        if after_run is not None:
            after_run()
    coroutine.close()
    raise AssertionError("the coroutine suspended instead of blocking in gevent")
