"""Reports when a host program's threads keep the GIL from an embedded member.

The watchdog thread needs the GIL to wake up, as the member's loop does. If it wakes up late while the host's threads
use CPU time, the member was kept waiting too.
"""

from __future__ import annotations

import math
import sys
import time

from quorate.actors.log import logger
from quorate.actors.logging.stack import stack_of
from quorate.actors.runtime.native_threads import original
from quorate.system import clocks
from quorate.system.usage import cpu_clock

MIN_LATE_S = 0.001  # a wake-up can take longer than a short switch interval, even if the GIL is free
HELD_S = 0.5  # a single wait this long is reported
BUSY_S = 10.0  # threads that compete for the GIL this long are reported
HELD_REPORT_INTERVAL_S = 10.0
BUSY_REPORT_INTERVAL_S = 3600.0
MAX_THREADS = 3  # stacks per report

# A thread whose innermost frame is in one of these packages is waiting, or is one of ours.
_IDLE = ("threading.", "selectors.", "queue.", "concurrent.", "gevent.", "quorate.actors.")


class GilWatch:
    """Create it on the member's thread, and call `look` on the watchdog's."""

    def __init__(self) -> None:
        self._member_thread = original("_thread", "get_ident")()
        self._member_cpu_s = cpu_clock(self._member_thread) or float  # without a clock, it counts as the host's
        self._looked_s = clocks.monotonic_s()
        self.busy_s = 0.0  # time in which the GIL was contended, less the time in which it was not
        self._host_cpu_s = self._host_cpu()
        self._held_reported_s = self._busy_reported_s = -math.inf

    def look(self, now_s: float, late_s: float) -> None:
        """Warn if the host is to blame for the watchdog waking up `late_s` seconds late."""
        host_cpu_s, interval_s = self._host_cpu(), now_s - self._looked_s
        # A host that used next to no CPU time is innocent: the whole process was waiting.
        has_computed = host_cpu_s - self._host_cpu_s >= min(interval_s / 10, HELD_S)
        is_starved = late_s >= max(sys.getswitchinterval() / 2, MIN_LATE_S) and has_computed
        self._looked_s, self._host_cpu_s = now_s, host_cpu_s
        self.busy_s = min(BUSY_S, max(0.0, self.busy_s + (interval_s if is_starved else -interval_s)))
        if is_starved and late_s > HELD_S:
            if now_s - self._held_reported_s >= HELD_REPORT_INTERVAL_S:
                self._held_reported_s = now_s
                logger.warning(
                    "another thread held the GIL for {:.1f} s, so this member could not run; move that work to another "
                    "process, or keep election_timeout_ms well above that time. Running threads: {}",
                    late_s,
                    self._running_threads(),
                )
        elif self.busy_s == BUSY_S and now_s - self._busy_reported_s >= BUSY_REPORT_INTERVAL_S:
            self._busy_reported_s = now_s
            logger.warning(
                "other threads have kept the GIL busy for {:g} s, which delays this member's calls; move CPU-bound "
                "work to another process{}. Running threads: {}",
                BUSY_S,
                ", or set switch_interval_us=500" if sys.getswitchinterval() > 0.001 else "",
                self._running_threads(),
            )

    def _host_cpu(self) -> float:
        return time.process_time() - self._member_cpu_s()

    def _running_threads(self) -> str:
        stacks = [
            stack_of(frame)
            for thread, frame in sys._current_frames().items()
            if thread != self._member_thread and not f"{frame.f_globals.get('__name__')}.".startswith(_IDLE)
        ]
        return "; ".join(stacks[:MAX_THREADS]) or "none any more"
