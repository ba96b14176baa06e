"""The base class for simulated actors that act repeatedly, with random pauses."""

from __future__ import annotations

from .rng import RandomSource
from .scheduler import Scheduler


class Repeated:
    """A base class for recurring actions: calls `_act` until stopped, except while `paused`.

    Subclasses define `_act`, and call `_again` to start.
    """

    def __init__(self, scheduler: Scheduler, rng: RandomSource, mean_pause_us: int, least_pause_us: int = 0) -> None:
        self.paused = False
        self._scheduler = scheduler
        self._rng = rng
        self._mean_pause_us = mean_pause_us
        self._min_pause_us = least_pause_us
        self._stopped = False

    def stop(self) -> None:
        self._stopped = True

    def _again(self) -> None:
        self._scheduler.after(self._rng.long_tailed(self._min_pause_us, self._mean_pause_us), self._turn)

    def _turn(self) -> None:
        if self._stopped:
            return
        if not self.paused:
            self._act()
        self._again()

    def _act(self) -> None:
        raise NotImplementedError
