"""Virtual time: a heap of scheduled actions. Everything in a simulation runs from here."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from .checker_state import InvariantError

MAX_ACTIONS_AT_ONCE = 100_000  # at one virtual instant, far more than any burst of requests needs


class Scheduler:
    """Runs actions in virtual time order; actions due at the same time run in the order they were scheduled.

    Attributes:
        now_us: the virtual time in microseconds, starting at 0.
        events: number of actions executed so far.
    """

    def __init__(self) -> None:
        self.now_us = 0
        self.events = 0
        self._heap: list[tuple[int, int, Callable[..., object], tuple[Any, ...]]] = []
        self._scheduled = 0
        self._follow_ups: deque[Callable[[], None]] = deque()

    def at(self, time_us: int, action: Callable[..., object], *args: Any) -> None:
        """Run `action(*args)` at a virtual time, or now if that has passed."""
        self._scheduled += 1
        heapq.heappush(self._heap, (time_us if time_us > self.now_us else self.now_us, self._scheduled, action, args))

    def after(self, delay_us: int, action: Callable[..., object], *args: Any) -> None:
        """Run `action(*args)` after a delay in microseconds."""
        self._scheduled += 1
        heapq.heappush(self._heap, (self.now_us + (delay_us if delay_us > 0 else 0), self._scheduled, action, args))

    def next(self, action: Callable[[], None]) -> None:
        """Run `action()` at the end of the current event, before any other event."""
        self._follow_ups.append(action)

    def run_until(self, time_us: int, done: Callable[[], bool] | None = None) -> bool:
        """Run all events up to and including `time_us`, then advance the clock to that time.

        `done` is called after every event, and stops the run by returning True. Returns whether `done` stopped the run.

        Raises:
            InvariantError: actions keep scheduling each other, and no time passes.
        """
        heap = self._heap
        follow_ups = self._follow_ups
        actions = 0  # since the clock last advanced
        while follow_ups or (heap and heap[0][0] <= time_us):
            action: Callable[..., object]
            if follow_ups:
                action = follow_ups.popleft()
                action()
            else:
                due_us, _, action, args = heapq.heappop(heap)
                if due_us != self.now_us:
                    self.now_us = due_us
                    actions = 0
                self.events += 1
                action(*args)
            actions += 1
            if actions > MAX_ACTIONS_AT_ONCE:
                raise InvariantError("S9", f"the run spins: {actions:,} actions at once, the last in {_name(action)}")
            if done is not None and not follow_ups and done():
                return True
        self.now_us = max(self.now_us, time_us)
        return False


def _name(action: object) -> str:
    function = action.func if isinstance(action, partial) else action
    return getattr(function, "__qualname__", type(function).__name__)
