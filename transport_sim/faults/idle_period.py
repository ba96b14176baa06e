"""Idle periods: times without any client requests, in which a leader may become quiescent (contract L4)."""

from __future__ import annotations

from collections.abc import Callable

from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.rng import RandomSource

from .source import FaultSource


class IdlePeriods(FaultSource):
    """Schedules periods without requests: calls `silence(True)` at the start of each, `silence(False)` at the end."""

    def __init__(self, cluster: Cluster, rng: RandomSource, silence: Callable[[bool], None]) -> None:
        super().__init__(cluster, rng)
        self._silence = silence

    def begin(self) -> None:
        """Schedule the first idle period."""
        self._scheduler.after(self._timeout_us * self._rng.between(2, 12), self._fall_silent)

    def _fall_silent(self) -> None:
        length_us = self._timeout_us * self._rng.between(6, 24)
        if self.is_stopped:
            return
        if self._rng.acts("lull"):
            self._silence(True)
            self._scheduler.after(length_us, self._silence, False)
        self._scheduler.after(length_us + self._timeout_us * self._rng.between(2, 12), self._fall_silent)
