"""Metrics of the process, and of its event loop."""

from __future__ import annotations

import math
import mmap
import os
import sys
import time
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from gevent import get_hub

from quorate.system.processes import open_file_limit

from .registry import Histogram, Sample

EVERY_S = 0.1

_PROC = Path("/proc/self")


@cache
def _version() -> str:
    from importlib.metadata import version  # imported lazily: slow to load, and most programs use no metrics

    return version("quorate-raft")


class ProcessMetrics:
    """A `Source` for the process metrics that the operating system provides."""

    def samples(self) -> Iterator[Sample]:

        yield Sample("build_info", 1, (_version(), sys.version.split()[0]))
        yield Sample("process_cpu_seconds_total", time.process_time())
        if (limit := open_file_limit()) is not None:
            yield Sample("process_max_fds", limit)
        try:
            fields = (_PROC / "stat").read_text().rpartition(")")[2].split()  # from field 3, see proc(5)
            pages = int((_PROC / "statm").read_text().split()[1])
            files = len(os.listdir(_PROC / "fd"))
        except OSError:  # not Linux, or out of file descriptors
            return
        began_s = int(fields[19]) / os.sysconf("SC_CLK_TCK")  # since boot
        yield Sample("process_start_time_seconds", time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + began_s)
        yield Sample("process_threads", int(fields[17]))
        yield Sample("process_resident_memory_bytes", pages * mmap.PAGESIZE)
        yield Sample("process_open_fds", files)


class LoopMetrics:
    """A metrics `Source` for event loop lag, measured as the delay of a 10 Hz timer.

    The timer is simulated, because a real one would wake an idle process. While the loop waits, the lag is zero.
    """

    def __init__(self) -> None:
        self._lags = Histogram("event_loop_lag_seconds")
        self._watchers: list[Any] = []
        self._due_s = 0.0  # when the timer would fire next
        self._since_s = 0.0  # when the loop last stopped waiting

    def begin(self) -> None:
        self._since_s = time.monotonic()
        self._due_s = self._since_s + EVERY_S
        loop: Any = get_hub().loop
        # These two watchers bracket the loop's wait for IO; `ClusterClock` uses the same technique.
        for watcher, action in (
            (loop.prepare(ref=False, priority=loop.MINPRI), self._waits),
            (loop.check(ref=False, priority=loop.MAXPRI), self._runs),
        ):
            watcher.start(action)
            self._watchers.append(watcher)

    def end(self) -> None:
        """Stop measuring event loop lag; a no-op if not started."""
        for watcher in self._watchers:
            watcher.stop()
            watcher.close()
        self._watchers.clear()

    def samples(self) -> Iterator[Sample]:
        yield Sample("event_loop_lag_seconds", self._lags)

    def _runs(self) -> None:
        self._since_s = time.monotonic()

    def _waits(self) -> None:
        now_s = time.monotonic()
        if now_s < self._due_s:
            return
        in_time = math.ceil((self._since_s - self._due_s) / EVERY_S)
        if in_time > 0:
            self._lags.observe(0.0, in_time)
            self._due_s += in_time * EVERY_S
        if now_s >= self._due_s:
            self._lags.observe(now_s - self._due_s)
            self._due_s = now_s + EVERY_S
