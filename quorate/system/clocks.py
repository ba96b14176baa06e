"""The system's clocks."""

from __future__ import annotations

import sys
import time

if sys.platform == "win32":

    def now_ms() -> int:
        """Return the time of a monotonic clock. Before Python 3.13, `time.monotonic` ticks only every 16 ms here."""
        return time.perf_counter_ns() // 1_000_000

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

    def now_ms() -> int:
        """Return the time of a monotonic clock."""
        return time.clock_gettime_ns(CLOCK) // 1_000_000
