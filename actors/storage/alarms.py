"""Timers for a member's storage, backed by gevent's event loop or the simulator's virtual time."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Protocol

from gevent import get_hub


class Alarm(Protocol):
    """A scheduled call."""

    def stop(self) -> object:
        """Cancel the call."""


class Alarms(Protocol):
    """A clock that can also schedule callbacks."""

    def now_us(self) -> int:
        """Return microseconds since an arbitrary fixed point."""

    def after(self, delay_us: int, action: Callable[[], None]) -> Alarm:
        """Call a function in the event loop after a delay."""

    def soon(self, action: Callable[[], None]) -> Alarm:
        """Call a function in the next iteration of the event loop."""


class LoopAlarms:
    """Timers on gevent's event loop. A pending timer does not keep the loop alive."""

    def now_us(self) -> int:
        return time.monotonic_ns() // 1000

    def after(self, delay_us: int, action: Callable[[], None]) -> Alarm:
        timer: Any = get_hub().loop.timer(delay_us / 1_000_000, ref=False)
        timer.start(action)
        alarm: Alarm = timer
        return alarm

    def soon(self, action: Callable[[], None]) -> Alarm:
        callback: Alarm = get_hub().loop.run_callback(action)
        return callback
