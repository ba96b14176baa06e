"""The event loop of simulated clients: it runs the product's client code in virtual time."""

from __future__ import annotations

from collections.abc import Callable

from actors.runtime.tasks import CoroutineTasks

from .scheduler import Scheduler


class SimLoop(CoroutineTasks):
    """Runs coroutines in virtual time; each runs until it suspends."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler

    @property
    def now_s(self) -> Callable[[], float]:
        return lambda: self._scheduler.now_us / 1_000_000

    def call_next(self, call: Callable[[], None]) -> None:
        self._scheduler.next(call)

    def call_after(self, seconds: float, call: Callable[[], None]) -> None:
        # Rounded up, so that the timeout has passed on the coroutine's clock, too.
        self._scheduler.after(int(seconds * 1_000_000) + 1, call)
