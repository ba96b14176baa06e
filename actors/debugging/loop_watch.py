"""Reports when code has kept the event loop from running, and where that code is.

While the loop is blocked, a member sends no heartbeats and answers nobody. The loop notes when it stops waiting, and
when it waits again. A thread looks at that from time to time, and takes the stack of what has been running for long.

Each look costs an idle process as much as a heartbeat. So there are few until a first block shows that more are needed.
"""

from __future__ import annotations

import math
import sys
import threading
import time
from collections import deque
from typing import Any

from gevent import get_hub

from actors.log import logger
from actors.logging.stack import stack_of
from actors.runtime.native_threads import NativeEvent

LIMIT_S = 0.05  # shorter blocks do not count
WARNS_S = 0.25  # from here on they are logged; a busy machine causes many shorter ones
LOOK_S = LIMIT_S / 2  # so that there is a look at each block before it reaches the limit
SELDOM_S = 0.8 * WARNS_S  # the same while there are no blocks; those that are logged are still seen
AGAIN_S = 60.0  # for this time after a block another one is likely
HANGS_S = 1.0  # after this time a block is reported although it has not ended
SAME_S = 10.0  # blocks in the same function are reported once in this time
MOST_PLACES = 5  # and those in others up to this number: on a machine that is overloaded they are everywhere
MOST_BLOCKS = 50


class LoopWatch:
    """Watches the event loop of the thread that creates it, until `close`."""

    def __init__(self) -> None:
        self._since_s: float | None = None  # when the loop last stopped waiting; None while it waits
        self._stack = (0.0, "")  # the stack of the block that began at this time
        self._blocks: deque[dict[str, Any]] = deque(maxlen=MOST_BLOCKS)
        self._reported: dict[str, tuple[float, int]] = {}  # by place: when it was last reported, and how often since
        self._reports_s: deque[float] = deque([-math.inf] * MOST_PLACES, maxlen=MOST_PLACES)  # when they were made
        self._blocked_s = -math.inf  # when the last block ended
        self._thread_id = threading.get_ident()
        self._over = NativeEvent()
        loop: Any = get_hub().loop
        # Nothing of the loop runs between these two but its wait; `ClusterClock` does the same.
        self._before_waiting: Any = loop.prepare(ref=False, priority=loop.MINPRI)
        self._before_waiting.start(self._waits)
        self._after_waiting: Any = loop.check(ref=False, priority=loop.MAXPRI)
        self._after_waiting.start(self._runs)
        threading.Thread(target=self._look, name="loop watch", daemon=True).start()

    def blocks(self) -> list[dict[str, Any]]:
        """Return the newest blocks as JSON objects, oldest first: when they ended, how long they were, and where."""
        return list(self._blocks)

    def interval_s(self, now_s: float) -> float:
        """Return how long the thread waits until it looks again."""
        return LOOK_S if now_s - self._blocked_s < AGAIN_S else SELDOM_S

    def close(self) -> None:
        """Watch no more; may be called more than once."""
        self._over.set()
        self._since_s = None
        for watcher in (self._before_waiting, self._after_waiting):
            watcher.stop()
            watcher.close()

    # In the loop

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
        if lasted_s < WARNS_S:
            return
        place = stack.partition(":")[0]
        now_s = time.monotonic()
        last_s, more = self._reported.get(place, (now_s - SAME_S, 0))
        if now_s - max(last_s, self._reports_s[0]) < SAME_S:
            self._reported[place] = (last_s, more + 1)
            return
        if len(self._reported) > MOST_BLOCKS:
            self._reported.clear()
        self._reported[place] = (now_s, 0)
        self._reports_s.append(now_s)
        again = f", and {more:,} times before that" if more else ""
        logger.bind(lasted_ms=lasted_ms).warning(
            "the event loop was blocked for {} ms{}, in {}", lasted_ms, again, stack
        )

    # In the thread

    def _look(self) -> None:
        hanging_s = 0.0  # the beginning of the block that was last reported as not ended
        looked_s, worked_s = time.monotonic(), time.process_time()
        while not self._over.wait(self.interval_s(looked_s)):
            stood_s, looked_s = time.monotonic() - looked_s, time.monotonic()
            used_s, worked_s = time.process_time() - worked_s, time.process_time()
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
