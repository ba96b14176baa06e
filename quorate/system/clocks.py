"""The system's clocks."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from importlib.util import module_from_spec
from typing import Any


def _own_time_module() -> Any:
    """Load `time` again: typed machines intercept the usual one, and a user's tests may freeze it."""
    spec: Any = time.__spec__
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


_time = _own_time_module()

monotonic_s: Callable[[], float] = _time.monotonic
"""The clock of timeouts. Unlike `time.monotonic`, freezegun neither stops it nor makes it jump."""


def wall_ms() -> int:
    """Return the milliseconds since 1970."""
    return time.time_ns() // 1_000_000


if sys.platform == "win32":
    read_ns: Callable[[], int] = _time.monotonic_ns

    def now_ms() -> int:
        """Return the time of a monotonic clock."""
        return read_ns() // 1_000_000

else:

    def _choose_clock() -> int:
        """Prefer the clock that counts suspended time, so a node that resumes distrusts its leader (contract E9)."""
        clock: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
        try:
            time.clock_gettime_ns(clock)
        except OSError:
            return time.CLOCK_MONOTONIC
        return clock

    CLOCK = _choose_clock()
    read_ns: Callable[[int], int] = _time.clock_gettime_ns

    def now_ms() -> int:
        """Return the time of a monotonic clock."""
        return read_ns(CLOCK) // 1_000_000
