"""Reports when the event loop stalls, and why.

While the loop is stalled, a member sends no heartbeats and answers no requests. The loop records when each iteration
starts and ends. A watchdog thread polls that record, and captures the stack of a long-running iteration. In an idle
process a poll costs as much as a heartbeat, so the thread polls infrequently until the first stall is seen.

A stack shows where the loop was, but not that this code is to blame. So the watchdog splits a stall's duration:

- computing: the loop thread's CPU time;
- starved: its time in the run queue, and the watchdog's, since a thread that waits for a CPU may hold the GIL;
- paused: the time in which the watchdog did not run either, although it waited for neither a CPU nor the GIL;
- waiting: the rest, spent in a call that blocks.
"""

from __future__ import annotations

import math
import sys
import time
from collections import deque
from collections.abc import Callable
from contextlib import closing
from contextvars import copy_context
from functools import partial
from typing import Any, NamedTuple

from gevent import get_hub

from quorate.actors.log import logger
from quorate.actors.logging.stack import stack_of
from quorate.actors.runtime.forks import on_fork
from quorate.actors.runtime.native_threads import NativeEvent, original, start_thread
from quorate.system import clocks
from quorate.system.usage import RunQueue, Throttling, Waits, cpu_clock

from .gil_watch import GilWatch

LIMIT_S = 0.05  # shorter stalls are ignored
WARN_AFTER_S = 0.25  # longer stalls are logged; a busy host causes many shorter ones
LOOK_S = LIMIT_S / 2  # poll interval: every stall is sampled before it reaches the limit
IDLE_POLL_S = 0.8 * WARN_AFTER_S  # poll interval while there are no stalls; still catches those long enough to log
AGAIN_S = 60.0  # how long to keep polling fast after a stall
HANGS_S = 1.0  # a stall this long is reported before it ends
REPORT_INTERVAL_S = 10.0  # stalls with the same cause, or in the same function, are reported once per interval
MAX_REPORTED_FUNCTIONS = 5  # reports per interval
MAX_BLOCKS = 50
MAX_POLLS = 400  # ten seconds of fast polling

COMPUTING, WAITING, STARVED, PAUSED = "computing", "waiting", "starved", "paused"

_watches: dict[LoopWatch, int] = {}  # the open watches, and the ids of their loops' threads
on_fork(_watches.clear)  # a child's threads reuse those ids


class Usage(NamedTuple):
    """The loop thread's CPU time and its time in the run queue, as of `at_s`."""

    at_s: float
    cpu_s: float
    queued_s: float


class Poll(NamedTuple):
    """One sleep of the watchdog, and the time in it for which the watchdog was starved or paused."""

    began_s: float
    ended_s: float
    queued_s: float
    paused_s: float


class Stall(NamedTuple):
    """The duration of a stall in seconds, split by cause."""

    computing: float
    waiting: float
    starved: float
    paused: float

    @classmethod
    def of(cls, began_s: float, before: Usage, after: Usage, polls: list[Poll]) -> Stall:
        """Split the time from `began_s` to `after`. `before` was measured at most a moment earlier."""
        left_s = after.at_s - began_s

        def take(seconds: float) -> float:
            nonlocal left_s
            taken_s = min(max(seconds, 0.0), left_s)
            left_s -= taken_s
            return taken_s

        starved = take(after.queued_s - before.queued_s)
        computing = take(after.cpu_s - before.cpu_s)
        paused = 0.0
        for poll in polls:
            overlap_s = min(poll.ended_s, after.at_s) - max(poll.began_s, began_s)
            paused += take(min(poll.paused_s, overlap_s))
            starved += take(min(poll.queued_s, overlap_s))
        return cls(computing, left_s, starved, paused)

    @property
    def cause(self) -> str:
        """The largest share. Code that computes long enough to be logged on an idle host is always to blame."""
        if self.computing >= max(WARN_AFTER_S, self.waiting):
            return COMPUTING
        return self._fields[self.index(max(self))]


def if_code_was_slow(lasted_s: float, limit_s: float, report: Callable[[], None]) -> None:
    """Report a call that has just returned, unless it exceeded `limit_s` only because the process could not run.

    If this thread's loop is watched, `report` is called a moment later, in the watchdog thread.
    """
    thread_id = original("_thread", "get_ident")()
    watch = next((watch for watch, watched in list(_watches.items()) if watched == thread_id), None)
    if watch is None:
        report()
        return
    context = copy_context()

    def judge(stall: Stall) -> None:
        if stall.computing > limit_s or stall.cause in (COMPUTING, WAITING):
            context.run(report)

    watch.examine(clocks.monotonic_s() - lasted_s, judge)


class LoopWatch:
    """A watchdog that records when the creating thread's event loop stalls. Runs until `close`.

    Args:
        gil: also watches the other threads, if the loop shares its process with a host program.
    """

    def __init__(self, gil: GilWatch | None = None) -> None:
        self._gil = gil
        self._since_s: float | None = None  # when the loop last stopped waiting; None while it waits
        self._stack = (0.0, "")  # (start time, stack) of the last sampled stall
        self._blocks: deque[dict[str, Any]] = deque(maxlen=MAX_BLOCKS)
        self._unjudged: deque[tuple[float, Usage, Usage, Callable[[Stall], None]]] = deque(maxlen=MAX_BLOCKS)
        self._polls: deque[Poll] = deque(maxlen=MAX_POLLS)
        self._reported: dict[str, tuple[float, int]] = {}  # by function or cause: (last report time, stalls since)
        # times of recent reports
        self._reports_s: deque[float] = deque([-math.inf] * MAX_REPORTED_FUNCTIONS, maxlen=MAX_REPORTED_FUNCTIONS)
        self._blocked_s = -math.inf  # when the last stall ended
        self._thread_id = _watches[self] = original("_thread", "get_ident")()
        self._cpu_s = cpu_clock(self._thread_id) or time.process_time
        self._run_queue = RunQueue()
        self._throttling = Throttling()
        self._before = self._usage()
        self._over = NativeEvent()
        loop: Any = get_hub().loop
        # These two watchers bracket the loop's wait for IO; `ClusterClock` uses the same technique.
        self._before_waiting: Any = loop.prepare(ref=False, priority=loop.MINPRI)
        self._before_waiting.start(self._waits)
        self._after_waiting: Any = loop.check(ref=False, priority=loop.MAXPRI)
        self._after_waiting.start(self._runs)
        # A native thread, even if the host has monkey-patched `threading`. It may start late, so read the clocks here.
        start_thread(partial(self._watch, clocks.monotonic_s(), time.process_time()))

    def blocks(self) -> list[dict[str, Any]]:
        """Return the recent stalls as JSON objects, oldest first: end time, duration, stack and cause."""
        return list(self._blocks)

    @property
    def starved_s(self) -> float:
        """For how long other threads have lately kept the GIL from the loop; see `GilWatch`."""
        return 0.0 if self._gil is None else self._gil.busy_s

    def interval_s(self, now_s: float) -> float:
        """Return the watchdog's current poll interval, in seconds."""
        # In a host program short stalls are routine, and fast polling would only compete for the GIL.
        return LOOK_S if self._gil is None and now_s - self._blocked_s < AGAIN_S else IDLE_POLL_S

    def close(self) -> None:
        """Stop the watchdog. Idempotent."""
        _watches.pop(self, None)
        self._over.set()
        self._since_s = None
        for watcher in (self._before_waiting, self._after_waiting):
            watcher.stop()
            watcher.close()
        self._run_queue.close()

    def _usage(self) -> Usage:
        # The clock comes first: a wait for a CPU after reading the counters would look like a blocking call.
        return Usage(clocks.monotonic_s(), self._cpu_s(), self._run_queue.read().queued_s)

    # Called in the event loop

    def examine(self, began_s: float, judge: Callable[[Stall], None]) -> None:
        """Have the watchdog split the time since `began_s`, in this iteration: only it can tell a pause from a wait."""
        self._unjudged.append((began_s, self._before, self._usage(), judge))

    def _runs(self) -> None:
        now_s = clocks.monotonic_s()
        if now_s - self._before.at_s > LIMIT_S:  # two system calls are too many for every iteration
            self._before = self._usage()
            now_s = clocks.monotonic_s()
        self._since_s = now_s

    def _waits(self) -> None:
        since_s, self._since_s = self._since_s, None
        if since_s is None:
            return
        lasted_s = clocks.monotonic_s() - since_s
        if lasted_s > LIMIT_S:
            self._blocked_s = since_s + lasted_s
            begun_s, stack = self._stack
            block = {
                "at_ms": time.time_ns() // 1_000_000,
                "lasted_ms": round(lasted_s * 1000),
                "stack": stack if begun_s == since_s else "unknown",
                "cause": "unknown",
            }
            self._blocks.append(block)
            self.examine(since_s, partial(self._judge, block))

    # Called in the watchdog thread

    def _watch(self, began_s: float, worked_s: float) -> None:
        hanging_s = 0.0  # start time of the last stall reported while still in progress
        waits = Waits(0.0, 0)
        with closing(RunQueue()) as run_queue:
            while not self._over.wait(interval_s := self.interval_s(began_s)):
                looked_s = clocks.monotonic_s()
                used_s, worked_s = time.process_time() - worked_s, time.process_time()
                earlier, waits = waits, run_queue.read()
                late_s = looked_s - began_s - interval_s
                queued_s = waits.queued_s - earlier.queued_s
                paused_s = _paused_s(late_s, earlier, waits, used_s)
                self._throttling.poll(looked_s)
                if self._gil is not None:
                    late_s += clocks.monotonic_s() - looked_s  # reading those files released the GIL again
                    self._gil.look(looked_s, late_s if queued_s + paused_s < 0.8 * late_s else 0.0)
                # A pause may have begun at any time during the sleep.
                self._polls.append(Poll(began_s, looked_s, queued_s, paused_s and paused_s + interval_s))
                self._judge_all(looked_s)
                if max(queued_s, paused_s) > HANGS_S:  # the loop may have been idle
                    self._report(Stall(0.0, 0.0, queued_s, paused_s), "")
                hanging_s = self._sample(hanging_s)
                began_s = clocks.monotonic_s()  # a slow log handler is no pause
        self._judge_all(math.inf)

    def _judge_all(self, polled_s: float) -> None:
        while self._unjudged and self._unjudged[0][2].at_s <= polled_s:
            began_s, before, after, judge = self._unjudged.popleft()
            judge(Stall.of(began_s, before, after, list(self._polls)))

    def _sample(self, hanging_s: float) -> float:
        """Capture the stack of a stall in progress, report it if it hangs, and return the new `hanging_s`."""
        since_s, before = self._since_s, self._before
        lasted_s = 0.0 if since_s is None else clocks.monotonic_s() - since_s
        if since_s is None or lasted_s < LIMIT_S / 2:
            return hanging_s
        if self._stack[0] != since_s:
            self._stack = (since_s, stack_of(sys._current_frames().get(self._thread_id)))
        if lasted_s <= HANGS_S or hanging_s == since_s:
            return hanging_s
        # The kernel counts a wait for a CPU only once it ends. Until then it would look like a blocking call.
        is_runnable = self._run_queue.is_runnable()
        stall = Stall.of(since_s, before, self._usage(), list(self._polls))
        stack = stack_of(sys._current_frames().get(self._thread_id))
        if stall.computing + (0.0 if is_runnable else stall.waiting) <= HANGS_S or self._since_s != since_s:
            return hanging_s
        logger.warning("the event loop has been blocked for {:g} s, in {}", HANGS_S, stack)
        return since_s

    def _judge(self, block: dict[str, Any], stall: Stall) -> None:
        if sum(stall) >= WARN_AFTER_S:
            self._report(stall, block["stack"])
        block["cause"] = stall.cause  # last, so that a stall with a cause is in the log already

    def _report(self, stall: Stall, stack: str) -> None:
        """Log a stall, unless one like it was logged recently."""
        kind = stall.cause if stall.cause in (STARVED, PAUSED) else stack.partition(":")[0]
        now_s = clocks.monotonic_s()
        last_s, more = self._reported.get(kind, (now_s - REPORT_INTERVAL_S, 0))
        if now_s - max(last_s, self._reports_s[0]) < REPORT_INTERVAL_S:
            self._reported[kind] = (last_s, more + bool(stack))  # without a stack, it may be the same stall again
            return
        if len(self._reported) > MAX_BLOCKS:
            self._reported.clear()
        self._reported[kind] = (now_s, 0)
        self._reports_s.append(now_s)
        lasted_ms = round(sum(stall) * 1000)
        duration = f"{lasted_ms} ms" + (f", and {more:,} times before that" if more else "")
        logger.bind(lasted_ms=lasted_ms, cause=stall.cause).warning("{}", self._explain(stall, duration, stack))

    def _explain(self, stall: Stall, duration: str, stack: str) -> str:
        if stall.cause == PAUSED:
            return (
                f"this process did not run for {duration}: it or its host was suspended or starved of CPU; look for a "
                "stop signal, a paused container or virtual machine, or CPU steal time"
            )
        if stall.cause == STARVED:
            remedy = "other work keeps the CPUs busy; move that work, or reserve CPU for this member (a CPU request)"
            if self._throttling.since(clocks.monotonic_s() - sum(stall) - IDLE_POLL_S):
                remedy = "its container or cgroup has reached its CPU limit; raise or remove the limit"
            return f"the event loop was starved of CPU for {duration}: {remedy}"
        blocked = f"the event loop was blocked for {duration}, in {stack}"
        if stall.cause == COMPUTING:
            return f"{blocked}; it used {stall.computing * 1000:.0f} ms of CPU time, so make that code faster"
        or_host = "" if self._gil is None else "; or another thread held the GIL meanwhile"
        return f"{blocked}; it was waiting, not computing: look for a slow disk, swapping or a blocking call{or_host}"


def _paused_s(late_s: float, earlier: Waits, later: Waits, used_s: float) -> float:
    """Return for how much of its delay the watchdog was paused, given the CPU time that the process used meanwhile."""
    if used_s > 2 * IDLE_POLL_S:  # more than it can have used before a pause, so another thread kept running
        return 0.0
    if later.slices:
        # A thread that waits for the GIL wakes up once per switch interval. A paused one never does.
        gil_s = 2 * sys.getswitchinterval() * (later.slices - earlier.slices)
        paused_s = late_s - (later.queued_s - earlier.queued_s) - gil_s
    else:
        paused_s = late_s if used_s < late_s / 10 else 0.0
    return paused_s if paused_s > LIMIT_S else 0.0
