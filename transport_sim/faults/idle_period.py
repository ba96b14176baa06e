"""Idle periods: times without any client requests, in which a leader may become quiescent (contract L4)."""

from __future__ import annotations

from collections.abc import Callable

from transport_sim.world.rng import RandomSource
from transport_sim.world.scheduler import Scheduler


class IdlePeriods:
    """Schedules periods without requests: calls `silence(True)` at the start of each, `silence(False)` at the end."""

    def __init__(
        self, scheduler: Scheduler, rng: RandomSource, timeout_us: int, silence: Callable[[bool], None]
    ) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self._timeout_us = timeout_us
        self._silence = silence
        self._stopped = False

    def stop(self) -> None:
        """Start no more idle periods. One that has already started is not cut short."""
        self._stopped = True

    def begin(self) -> None:
        """Schedule the first idle period."""
        self._scheduler.after(self._timeout_us * self._rng.between(2, 12), self._fall_silent)

    def _fall_silent(self) -> None:
        length_us = self._timeout_us * self._rng.between(6, 24)
        if self._stopped:
            return
        if self._rng.acts("lull"):
            self._silence(True)
            self._scheduler.after(length_us, self._silence, False)
        self._scheduler.after(length_us + self._timeout_us * self._rng.between(2, 12), self._fall_silent)
