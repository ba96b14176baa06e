"""Cuts the work on a typed machine's state into slices; implements the `Slicer` port in `raft.driver.ports`.

Simulated states are small, so the runs of items are tiny, and the seed decides at which pauses a slice ends. The rests
between the slices stand for the time that a large state would take.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator
from contextlib import closing
from functools import partial
from typing import Any

from quorate.actors.runtime import slices

from .cluster_setting import Setting
from .rng import RandomSource

SHORT_WORK_MS = 5  # the usual sum of the rests
LONG_WORK_TIMEOUTS = 3
MAX_RESTS = 4  # in one piece of work; each costs a batch
RUN_ITEMS = (1, 2, 3, 7, 20)
END_SHARES = (1.0, 0.4, 0.15, 0.05)  # of the pauses, at which a slice ends; the small ones reach far into the work


def draw_slicing(rng: RandomSource, kinds: Collection[str]) -> tuple[float, float]:
    """Draw `Setting.sliced_work` and `Setting.long_work` for a run with these kinds of faults."""
    return rng.pick(((0.0, 0.0), (0.5, 0.0), (1.0, 0.0), (1.0, 0.1))) if "busy" in kinds else (0.0, 0.0)


class SimSlicer:
    """Slices the work of one node, from its start until `close`.

    Attributes:
        rests: how often work has been suspended between two slices.
        rested_ms: the planned length of the rests that have ended or were abandoned.
    """

    def __init__(
        self, rng: RandomSource, setting: Setting, notice: Callable[[str], None] = lambda signal: None
    ) -> None:
        self._notice = notice
        self.rests = 0
        self.rested_ms = 0
        self._resting = 0  # work on a copy of the state may rest beside other work
        self._rng = rng
        self._setting = setting
        self._unfinished: list[Any] = []  # generators
        self._rest_ms = 0
        self._linger_ms = 0
        self._extra_ms = 0
        self._is_closed = False

    @property
    def is_resting(self) -> bool:
        return self._resting > 0

    def steps(self, work: Callable[[], object]) -> Generator[None]:
        steps = self._steps(work)
        self._unfinished = [each for each in self._unfinished if each.gi_frame is not None] + [steps]
        return steps

    def rest_ms(self) -> int:
        return self._rest_ms

    def linger(self, milliseconds: int) -> None:
        """End the caller's slice here, and rest for this long. Outside sliced work, do nothing."""
        self._linger_ms = milliseconds
        slices.pause()
        self._linger_ms = 0

    def prolong(self, milliseconds: int) -> None:
        """Keep the resting work where it is for this much longer."""
        self._extra_ms = milliseconds

    def close(self) -> None:
        """Abandon suspended work, which the garbage collector never would. Running work pauses no more."""
        self._is_closed = True
        for steps in self._unfinished:
            if not steps.gi_running:
                steps.close()

    def _steps(self, work: Callable[[], object]) -> Generator[None]:
        is_late = partial(self._is_late, self._draw_rests())
        with closing(slices.steps(work, lambda: is_late, self._rng.pick(RUN_ITEMS))) as steps:
            for _ in steps:
                self.rests += 1
                self._resting += 1
                self._notice("rest")
                rest_ms = self._rest_ms
                try:
                    yield
                    while self._extra_ms:
                        self._rest_ms = self._extra_ms
                        self._extra_ms = 0
                        yield
                finally:
                    self._extra_ms = 0
                    self._resting -= 1
                    self.rested_ms += rest_ms

    def _is_late(self, rests: Generator[int | None]) -> bool:
        if self._is_closed:
            return False
        rest_ms = self._linger_ms or next(rests, None)
        self._linger_ms = 0
        self._rest_ms = rest_ms or 0
        return rest_ms is not None

    def _draw_rests(self) -> Generator[int | None]:
        """Yield the rest at each pause of a piece of work, or None if the slice continues."""
        if self._rng.strikes("long-work", self._setting.long_work):
            lasts_ms = self._rng.between(1, LONG_WORK_TIMEOUTS * self._setting.config.election_timeout_ms)
        elif self._rng.strikes("slices", self._setting.sliced_work):
            lasts_ms = self._rng.long_tailed(0, SHORT_WORK_MS)
        else:
            return
        count = self._rng.between(1, MAX_RESTS)
        end_share = self._rng.pick(END_SHARES)
        for _ in range(count):
            while not self._rng.happens(end_share):
                yield None
            yield lasts_ms // count
