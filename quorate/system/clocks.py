"""The system's clocks."""

from __future__ import annotations

import sys
import time

if sys.platform == "win32":

    def now_ms() -> int:
        """Return the time of a monotonic clock. Before Python 3.13, `time.monotonic` ticks only every 16 ms here."""
        return time.perf_counter_ns() // 1_000_000

else:
    # CLOCK_BOOTTIME includes time spent suspended, so a node that resumes does not trust its old leader (contract E9).
    # Other systems have only the monotonic clock.
    _CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)

    def now_ms() -> int:
        """Return the time of a monotonic clock."""
        return time.clock_gettime_ns(_CLOCK) // 1_000_000
