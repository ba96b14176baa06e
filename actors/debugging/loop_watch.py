"""Reports when and where code blocks the event loop.

While the loop is blocked, a member sends no heartbeats and answers no requests. The loop records when each iteration
starts and ends. A thread polls that record, and captures the stack of a long-running iteration. In an idle process a
poll costs as much as a heartbeat, so the thread polls infrequently until the first block is seen.
"""

from __future__ import annotations

import math
import sys
import time
from collections import deque
from functools import partial
from typing import Any

from gevent import get_hub

from actors.log import logger
from actors.logging.stack import stack_of
from actors.runtime.native_threads import NativeEvent, original, start_thread

from .gil_watch import GilWatch

LIMIT_S = 0.05  # shorter blocks are ignored
WARN_AFTER_S = 0.25  # longer blocks are logged; a busy host causes many shorter ones
LOOK_S = LIMIT_S / 2  # poll interval: every block is sampled before it reaches the limit
IDLE_POLL_S = 0.8 * WARN_AFTER_S  # poll interval while there are no blocks; still catches blocks long enough to log
AGAIN_S = 60.0  # how long to keep polling fast after a block
HANGS_S = 1.0  # a block this long is reported before it ends
REPORT_INTERVAL_S = 10.0  # blocks in the same function are reported at most once per interval
MAX_REPORTED_FUNCTIONS = 5  # functions reported per interval: an overloaded host blocks everywhere
MAX_BLOCKS = 50


class LoopWatch:
    """A watchdog that records when the creating thread's event loop is blocked. Runs until `close`.

    Args:
        gil: also watches the other threads, if the loop shares its process with a host program.
    """

    def __init__(self, gil: GilWatch | None = None) -> None:
        self._gil = gil
        self._since_s: float | None = None  # when the loop last stopped waiting; None while it waits
        self._stack = (0.0, "")  # (start time, stack) of the last sampled block
        self._blocks: deque[dict[str, Any]] = deque(maxlen=MAX_BLOCKS)
        self._reported: dict[str, tuple[float, int]] = {}  # by function: (last report time, blocks since then)
        # times of recent reports
        self._reports_s: deque[float] = deque([-math.inf] * MAX_REPORTED_FUNCTIONS, maxlen=MAX_REPORTED_FUNCTIONS)
        self._blocked_s = -math.inf  # when the last block ended
        self._thread_id = original("_thread", "get_ident")()
        self._over = NativeEvent()
        loop: Any = get_hub().loop
        # These two watchers bracket the loop's wait for IO; `ClusterClock` uses the same technique.
        self._before_waiting: Any = loop.prepare(ref=False, priority=loop.MINPRI)
        self._before_waiting.start(self._waits)
        self._after_waiting: Any = loop.check(ref=False, priority=loop.MAXPRI)
        self._after_waiting.start(self._runs)
        # A native thread, even if the host has monkey-patched `threading`. It may start late, so read the clocks here.
        start_thread(partial(self._look, time.monotonic(), time.process_time()))

    def blocks(self) -> list[dict[str, Any]]:
        """Return the recent event loop stalls as JSON objects, oldest first: end time, duration and stack."""
        return list(self._blocks)

    def interval_s(self, now_s: float) -> float:
        """Return the watchdog's current poll interval, in seconds."""
        # In a host program short blocks are routine, and fast polling would only compete for the GIL.
        return LOOK_S if self._gil is None and now_s - self._blocked_s < AGAIN_S else IDLE_POLL_S

    def close(self) -> None:
        """Stop the watchdog. Idempotent."""
        self._over.set()
        self._since_s = None
        for watcher in (self._before_waiting, self._after_waiting):
            watcher.stop()
            watcher.close()

    # Called in the event loop

    def _runs(self) -> None:
        self._since_s = time.monotonic()

    def _waits(self) -> None:
        since_s, self._since_s = self._since_s, None
        if since_s is None:
            return
        lasted_s = time.monotonic() - since_s
        if lasted_s > LIMIT_S:
            self._blocked_s = since_s + lasted_s
            begun_s, stack = self._stack
            self._report(lasted_s, stack if begun_s == since_s else "unknown")

    def _report(self, lasted_s: float, stack: str) -> None:
        lasted_ms = round(lasted_s * 1000)
        self._blocks.append({"at_ms": time.time_ns() // 1_000_000, "lasted_ms": lasted_ms, "stack": stack})
        if lasted_s < WARN_AFTER_S:
            return
        place = stack.partition(":")[0]
        now_s = time.monotonic()
        last_s, more = self._reported.get(place, (now_s - REPORT_INTERVAL_S, 0))
        if now_s - max(last_s, self._reports_s[0]) < REPORT_INTERVAL_S:
            self._reported[place] = (last_s, more + 1)
            return
        if len(self._reported) > MAX_BLOCKS:
            self._reported.clear()
        self._reported[place] = (now_s, 0)
        self._reports_s.append(now_s)
        again = f", and {more:,} times before that" if more else ""
        or_host = "" if self._gil is None else "; or another thread held the GIL meanwhile"
        logger.bind(lasted_ms=lasted_ms).warning(
            "the event loop was blocked for {} ms{}, in {}{}", lasted_ms, again, stack, or_host
        )

    # Called in the watcher thread

    def _look(self, looked_s: float, worked_s: float) -> None:
        hanging_s = 0.0  # start time of the last block reported while still in progress
        while not self._over.wait(interval_s := self.interval_s(looked_s)):
            stood_s, looked_s = time.monotonic() - looked_s, time.monotonic()
            used_s, worked_s = time.process_time() - worked_s, time.process_time()
            if self._gil is not None:
                self._gil.look(looked_s, stood_s - interval_s)
            if stood_s > HANGS_S and used_s < stood_s / 10:
                logger.warning(
                    "this process did not run for {:.0f} s: it or its host was suspended or starved of CPU", stood_s
                )
            since_s = self._since_s
            lasted_s = 0.0 if since_s is None else time.monotonic() - since_s
            if since_s is None or lasted_s < LIMIT_S / 2:
                continue
            if self._stack[0] != since_s:
                self._stack = (since_s, stack_of(sys._current_frames().get(self._thread_id)))
            if lasted_s > HANGS_S and hanging_s != since_s:
                hanging_s = since_s
                stack = stack_of(sys._current_frames().get(self._thread_id))
                logger.warning("the event loop has been blocked for {:g} s, in {}", HANGS_S, stack)
