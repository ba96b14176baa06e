"""A simulated host's clock, and its node's timer."""

from __future__ import annotations

from collections.abc import Callable

from raft.driver.actor import Tick

from .scheduler import Scheduler


class SimClock:
    """One host's simulated clock, with its own offset and drift.

    Args:
        offset_us: the clock's reading when the run begins.
        drift_ppm: clock drift in parts per million; positive runs fast.

    Attributes:
        ahead_us: the time spent in the current batch; virtual time catches up afterwards.
    """

    def __init__(self, scheduler: Scheduler, offset_us: int, drift_ppm: int) -> None:
        self._scheduler = scheduler
        self._offset_us = offset_us
        self._rate_ppm = 1_000_000 + drift_ppm
        self.ahead_us = 0

    def jump(self, by_us: int) -> None:
        """Make the clock jump forward or back, but never below 0."""
        self._offset_us = max(self._offset_us + by_us, 0)

    def now_ms(self) -> int:
        return ((self._scheduler.now_us + self.ahead_us) * self._rate_ppm // 1_000_000 + self._offset_us) // 1000

    def lasts_us(self, milliseconds: int) -> int:
        """Return how much virtual time passes while the clock advances by `milliseconds`."""
        return milliseconds * 1_000_000_000 // self._rate_ppm

    def when_us(self, time_ms: int) -> int:
        """Return the virtual time at which the clock shows `time_ms`."""
        return -((self._offset_us - time_ms * 1000) * 1_000_000 // self._rate_ppm)


class SimTimer:
    """One running node's simulated timer."""

    def __init__(self, scheduler: Scheduler, clock: SimClock, tell: Callable[[object], None]) -> None:
        self._scheduler = scheduler
        self._clock = clock
        self._tell = tell
        self._setting = 0
        self.deadline_ms = 0

    def follow_clock(self) -> None:
        """Reschedule the timer after a clock jump."""
        if self._setting:
            self.set(self.deadline_ms)

    def set(self, deadline_ms: int) -> None:
        """Set the deadline, replacing the previous one."""
        self._setting += 1
        self.deadline_ms = deadline_ms
        self._scheduler.at(self._clock.when_us(deadline_ms), self._ring, self._setting)

    def _ring(self, setting: int) -> None:
        if setting == self._setting:
            self._tell(Tick())
