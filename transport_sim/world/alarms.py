"""The storage's timers in virtual time; see `actors/storage/alarms.py`."""

from __future__ import annotations

from collections.abc import Callable

from .scheduler import Scheduler


class SimAlarm:
    """A scheduled call that can be cancelled."""

    def __init__(self, action: Callable[[], None]) -> None:
        self._action: Callable[[], None] | None = action

    def stop(self) -> None:
        self._action = None

    def ring(self) -> None:
        if self._action is not None:
            self._action()


class SimAlarms:
    """Schedules calls in virtual time."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler

    def now_us(self) -> int:
        return self._scheduler.now_us

    def after(self, delay_us: int, action: Callable[[], None]) -> SimAlarm:
        alarm = SimAlarm(action)
        self._scheduler.after(delay_us, alarm.ring)
        return alarm

    def soon(self, action: Callable[[], None]) -> SimAlarm:
        """Call `action` after all events that are already due."""
        return self.after(0, action)
