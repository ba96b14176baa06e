"""The event loop as clients use it. It lets the same client code run on gevent and on asyncio.

Every function that waits is a coroutine, and waits by the methods here. On asyncio such coroutines are awaited as
usual. On gevent each method blocks its greenlet and returns the result, so the coroutine never suspends: `run` starts
it and it runs to its end. This costs a blocking call nothing.
"""

from __future__ import annotations

import time
import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Protocol, TypeVar

from .native_threads import LONGEST_WAIT_S, start_thread

T = TypeVar("T")

Stop = Callable[[], object]  # cancels a call or a watch; may be called once, even after the call was made

# Ctrl-C may come after a coroutine was created and before it was started. That deserves no warning.
warnings.filterwarnings(
    "ignore", "coroutine .* was never awaited", RuntimeWarning, r"(actors|quorate|transport_zmq)\.", append=True
)


class TimedOut(Exception):
    """There was no result in time."""


class Event(Protocol):
    """An event that any number of callers can wait for; see `Tasks.wait`."""

    def set(self) -> None:
        """Set the event and wake all waiting callers."""

    def clear(self) -> None:
        """Reset the event, so that callers wait again."""

    def is_set(self) -> bool:
        """Whether the event is set."""


class Lock(Protocol):
    """A lock that one caller holds at a time; see `Tasks.acquire`."""

    def release(self) -> object:
        """Release the lock."""


class Outcome(Protocol):
    """A result that may come later; see `Tasks.outcome`."""

    def answer(self, error: Exception | None, value: Any) -> None:
        """Set the error if there is one, else the value."""


class Tasks(ABC):
    """The part of an event loop for code that waits: a clock, ways to wait, and concurrent tasks."""

    @property
    def now_s(self) -> Callable[[], float]:
        """A function that returns the loop's time in seconds; it never goes back."""
        return time.monotonic

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Wait for some seconds while others run."""

    @abstractmethod
    def event(self) -> Event:
        """Return a new event, which is not set."""

    @abstractmethod
    async def wait(self, event: Any, timeout: float | None) -> bool:
        """Wait for an event, for at most `timeout` seconds or without a limit; return whether it is set."""

    @abstractmethod
    def lock(self) -> Lock:
        """Return a new lock, which is free."""

    @abstractmethod
    async def acquire(self, lock: Any, timeout: float) -> bool:
        """Wait for a lock, for at most `timeout` seconds; return whether the caller holds it."""

    @abstractmethod
    def future(self) -> Outcome:
        """Return a new outcome, to be answered later."""

    @abstractmethod
    async def outcome(self, future: Any, timeout: float | None) -> Any:
        """Wait for an outcome and return its value.

        Args:
            future: the outcome.
            timeout: seconds to wait.

        Raises:
            TimedOut: there was no outcome in time.
            Exception: the error that was set.
        """

    @abstractmethod
    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        """Start a concurrent task."""


class Loop(Tasks):
    """A whole event loop. Use it only from its own thread."""

    async def run_blocking(self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function that may take long, while others run, and return its result."""
        return await self.in_thread(function, *arguments)

    async def in_thread(self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function in a thread of its own, and return its result.

        In a pool, a few functions that block for long would hold up all others, and the end of the program.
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
        found: T = await self.outcome(outcome, LONGEST_WAIT_S)  # without a limit, gevent would believe in a deadlock
        return found

    @abstractmethod
    def call_soon(self, call: Callable[[], None]) -> Stop:
        """Call a function in the next iteration of the loop."""

    @abstractmethod
    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        """Call a function after some seconds."""

    @abstractmethod
    def watch(self, descriptor: int, call: Callable[[], None]) -> Stop:
        """Call a function whenever a file descriptor is readable, until stopped."""

    @abstractmethod
    def from_threads(self) -> Callable[[Callable[[], object]], object]:
        """Return a function by which other threads call functions on this loop. After its end they are not called."""

    @abstractmethod
    def report(self, error: Exception) -> None:
        """Report an error that has no caller to go to."""


class _Gevent:
    """gevent's event loop, imported when it is used: not every client runs on it."""

    def __getattr__(self, name: str) -> Any:
        from .gevent_loop import GeventLoop

        found = getattr(GeventLoop(), name)
        if name != "now_s":  # the clock may be replaced meanwhile
            self.__dict__[name] = found
        return found


GEVENT: Loop = _Gevent()  # type: ignore[assignment]


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that waits by gevent, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    coroutine.close()
    raise AssertionError("the coroutine suspended instead of waiting by gevent")
