"""Cuts the work on a typed machine's state into slices; implements the `Slicer` port in `raft.driver.ports`.

Simulated states are small, so the runs of items are tiny, and the seed decides at which pauses a slice ends. The rests
between the slices stand for the time that a large state would take.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator
from contextlib import closing
from contextvars import copy_context
from functools import partial
from typing import Any, TypeVar

from greenlet import getcurrent, greenlet

from quorate.actors.runtime import slices

from .rng import RandomSource

T = TypeVar("T")

MAX_RESTS = 4  # in one piece of work; each costs a batch
RUN_ITEMS = (1, 2, 3, 7, 20)
END_SHARES = (1.0, 0.4, 0.15, 0.05)  # of the pauses, at which a slice ends; the small ones reach far into the work


def at_once(call: Callable[..., T], *arguments: Any) -> T:
    """Call a function without letting it pause, as a check must, also from within sliced work."""
    if getcurrent().parent is None:
        return call(*arguments)
    result: T = greenlet(copy_context().run).switch(call, *arguments)
    return result


def draw_slicing(rng: RandomSource, kinds: Collection[str]) -> tuple[float, float]:
    """Draw `Setting.sliced_work` and `Setting.long_work` for a run with these kinds of faults."""
    return rng.pick(((0.0, 0.0), (0.5, 0.0), (1.0, 0.0), (1.0, 0.1))) if "busy" in kinds else (0.0, 0.0)


class SimSlicer:
    """Slices the work of one node, from its start until `close`.

    Args:
        lasts_ms: returns the most that the next piece of work may rest in all; None to run it at once.

    Attributes:
        is_resting: whether work is suspended between two slices.
        rests: how often that has happened.
    """

    def __init__(self, rng: RandomSource, lasts_ms: Callable[[], int | None]) -> None:
        self.is_resting = False
        self.rests = 0
        self._rng = rng
        self._lasts_ms = lasts_ms
        self._unfinished: list[Any] = []  # generators
        self._rest_ms = 0
        self._linger_ms = 0
        self._is_closed = False

    def steps(self, work: Callable[[], object]) -> Generator[None, None, None]:
        steps = self._steps(partial(copy_context().run, work))  # a greenlet would start without the virtual clock
        self._unfinished = [each for each in self._unfinished if each.gi_frame is not None] + [steps]
        return steps

    def rest_ms(self) -> int:
        return self._rest_ms

    def linger(self, milliseconds: int) -> None:
        """End the caller's slice here, and rest for this long. Outside sliced work, do nothing."""
        self._linger_ms = milliseconds
        slices.pause()
        self._linger_ms = 0

    def close(self) -> None:
        """Abandon suspended work, which the garbage collector never would. Running work pauses no more."""
        self._is_closed = True
        for steps in self._unfinished:
            if not steps.gi_running:
                steps.close()

    def _steps(self, work: Callable[[], object]) -> Generator[None, None, None]:
        is_late = partial(self._is_late, self._draw_rests())
        with closing(slices.steps(work, lambda: is_late, self._rng.pick(RUN_ITEMS))) as steps:
            for _ in steps:
                self.rests += 1
                self.is_resting = True
                try:
                    yield
                finally:
                    self.is_resting = False

    def _is_late(self, rests: Generator[int | None, None, None]) -> bool:
        if self._is_closed:
            return False
        rest_ms = self._linger_ms or next(rests, None)
        self._linger_ms = 0
        self._rest_ms = rest_ms or 0
        return rest_ms is not None

    def _draw_rests(self) -> Generator[int | None, None, None]:
        """Yield the rest at each pause of a piece of work, or None if the slice continues."""
        lasts_ms = self._lasts_ms()
        if lasts_ms is None:
            return
        count = self._rng.between(1, MAX_RESTS)
        end_share = self._rng.pick(END_SHARES)
        for _ in range(count):
            while not self._rng.happens(end_share):
                yield None
            yield lasts_ms // count
