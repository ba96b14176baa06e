"""Metrics of the process, and of its event loop."""

from __future__ import annotations

import math
import sys
import time
from collections.abc import Iterator
from functools import cache
from typing import Any

from gevent import get_hub

from quorate.system.processes import open_file_limit
from quorate.system.usage import footprint

from .registry import Histogram, Sample

EVERY_S = 0.1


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
        if (held := footprint()) is not None:
            yield Sample("process_start_time_seconds", time.time() - held.age_s)
            yield Sample("process_threads", held.threads)
            yield Sample("process_resident_memory_bytes", held.resident_bytes)
            yield Sample("process_open_fds", held.open_files)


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
