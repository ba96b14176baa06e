"""The event loop of simulated clients: it runs the product's client code in virtual time."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from contextvars import copy_context
from functools import partial
from typing import Any, TypeVar

from quorate.actors.log import MUTED
from quorate.actors.runtime.loop import VIRTUAL_CLOCK, Stop
from quorate.actors.runtime.tasks import CoroutineTasks

from .scheduler import Scheduler

T = TypeVar("T")
Pending = list[Callable[[], None]]  # a call, until it is cancelled


class SimLoop(CoroutineTasks):
    """Runs coroutines in virtual time; each runs until it suspends."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._context = copy_context()
        self._context.run(VIRTUAL_CLOCK.set, self.now_s)
        self._context.run(MUTED.set, True)

    @property
    def now_s(self) -> Callable[[], float]:
        return lambda: self._scheduler.now_us / 1_000_000

    def call_now(self, call: Callable[..., T], *arguments: Any) -> T:
        """Call a function as a task would: with the virtual clock, and with its log muted."""
        return self._context.copy().run(call, *arguments)  # a copy, because a task may be running

    def call_next(self, call: Callable[[], None]) -> None:
        self._scheduler.next(partial(self._context.run, call))  # every task is resumed from here

    def call_after(self, seconds: float, call: Callable[[], None]) -> None:
        # Rounded up, so that the timeout has passed on the coroutine's clock, too.
        self._scheduler.after(int(seconds * 1_000_000) + 1, call)


class BaseProcessLoop(SimLoop, ABC):
    """The loop of a process that can stall or die. Subclasses decide what then becomes of a call that is due."""

    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(scheduler)
        self._tasks: list[Stop] = []

    def call_next(self, call: Callable[[], None]) -> None:
        self._scheduler.next(partial(self._run, [call]))

    def call_soon(self, call: Callable[[], None]) -> Stop:
        return self.call_later(0, call)

    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        pending = [call]
        self.call_after(seconds, partial(self._run, pending))
        return pending.clear

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        self._tasks.append(super().spawn(function))
        return self._tasks[-1]

    def close(self) -> None:
        """Cancel all tasks, which the garbage collector would do at an arbitrary moment."""
        while self._tasks:
            self._tasks.pop()()

    @abstractmethod
    def _run(self, pending: Pending) -> None:
        """Run a call that is due, hold it back, or drop it."""
