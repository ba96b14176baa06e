"""Measures the longest stall of a member's loop, in CPU time.

A timer on the loop reads the CPU clock of the whole process. So a stall includes any thread that held the GIL, but not
the time in which other processes had the cores. It errs on the high side, by threads that ran without the GIL. The
member's own `LoopWatch` would not do: it measures wall time, and begins only once the member is assembled.
"""

from __future__ import annotations

import gc
import sys
import threading
import time
from typing import NamedTuple

import gevent

from quorate.actors.logging.stack import stack_of

TICK_S = 0.005
SAMPLE_S = 0.02


class Stall(NamedTuple):
    """The CPU time between two ticks, its shares, and the loop's stack halfway through, if that was sampled."""

    cpu_s: float = 0.0
    other_threads_s: float = 0.0
    collector_s: float = 0.0
    stack: str = ""


class StallMeter:
    """Create and use it on the loop. It runs until the process exits."""

    def __init__(self, *, samples_stacks: bool) -> None:
        self._longest = Stall()
        self._process_s = time.process_time()
        self._thread_s = time.thread_time()
        self._collector_s = 0.0
        self._collection_began_s = 0.0
        self._samples: list[tuple[float, str]] = []
        gc.callbacks.append(self._time_collection)
        gevent.spawn(self._run)
        if samples_stacks:
            threading.Thread(target=self._sample, args=(threading.get_ident(),), daemon=True).start()

    def take(self) -> Stall:
        """Return the longest stall since the last call."""
        self._tick()
        longest = self._longest
        self._longest = Stall()
        return longest

    def _run(self) -> None:
        while True:
            gevent.sleep(TICK_S)
            self._tick()

    def _tick(self) -> None:
        process_s = time.process_time()
        thread_s = time.thread_time()
        cpu_s = process_s - self._process_s
        if cpu_s > self._longest.cpu_s:
            other_threads_s = max(0.0, cpu_s - (thread_s - self._thread_s))
            stack = next((stack for at_s, stack in self._samples if at_s >= process_s - cpu_s / 2), "")
            self._longest = Stall(cpu_s, other_threads_s, self._collector_s, stack)
        self._process_s = process_s
        self._thread_s = thread_s
        self._collector_s = 0.0
        self._samples = []

    def _time_collection(self, phase: str, _: object) -> None:
        if phase == "start":
            self._collection_began_s = time.thread_time()
        else:
            self._collector_s += time.thread_time() - self._collection_began_s

    def _sample(self, loop_thread: int) -> None:
        """This needs the GIL, so it sees a long C call only as that returns."""
        while True:
            time.sleep(SAMPLE_S)
            now_s = time.process_time()
            if now_s - self._process_s > SAMPLE_S:
                self._samples.append((now_s, stack_of(sys._current_frames().get(loop_thread))))
