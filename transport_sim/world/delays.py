"""Disk write latency, as configured and as measured."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass

from .scheduler import Scheduler

BAD_TIMEOUTS = 6
"""A disk counts as hung if one write takes this many election timeouts."""

CALM = 2
"""The latency estimate drops after this multiple of (slowest write + election timeout) without a slow write."""


@dataclass
class DiskSpeed:
    """A simulated disk's write latency distribution.

    Attributes:
        least_us, usual_us: see `RandomSource.long_tailed`.
        stall: probability that a write takes `stall_us` longer.
        hasty: probability that a write finishes out of order, before earlier ones.
        at_once: probability that a write finishes synchronously, while the node waits; only if no other write is
            pending and the disk works.
    """

    least_us: int = 100
    usual_us: int = 500
    stall: float = 0.0
    stall_us: int = 200_000
    hasty: float = 0.1
    at_once: float = 0.0


class Delays:
    """Measures a disk's write latency.

    Attributes:
        slowest_us: the current worst-case latency estimate. It rises immediately after a slow write, drops once the
            disk has been faster for a while, and does not change while the disk is idle.
        chunks_begun_us: when each pending write or read of a snapshot chunk was queued, oldest first. Log writes share
            that queue, so a chunk that waits raises the estimate. A fast chunk never lowers it: it needs no sync.
    """

    def __init__(self, scheduler: Scheduler) -> None:
        self.slowest_us = 0
        self.chunks_begun_us: deque[int] = deque()
        self._slow_at_us = 0  # when a write last took about `slowest_us`
        self._reported_us = 0  # the estimate when `look` last reported a change
        self._scheduler = scheduler
        self._begun_us: dict[int, int] = {}  # start of each pending write by number, oldest first
        self._done_in_us = -1  # longest latency since the last `look`; -1 if no write has completed

    def begin(self, number: int) -> None:
        self._begun_us[number] = self._scheduler.now_us

    def end(self, number: int) -> None:
        """Record that a write is durable."""
        begun_us = self._begun_us.pop(number, None)
        if begun_us is not None:
            self._done_in_us = max(self._done_in_us, self._scheduler.now_us - begun_us)

    def forget(self) -> None:
        """Discard the latency measurements of pending writes, after a crash."""
        self._begun_us.clear()

    def look(self, timeout_us: int) -> bool:
        """Update `slowest_us`; return whether the disk has become much slower or faster.

        Latencies well below the election timeout, `timeout_us`, count as fast.
        """
        now_us = self._scheduler.now_us
        if self.chunks_begun_us and (waited_us := now_us - self.chunks_begun_us[0]) > self.slowest_us:
            self._done_in_us = max(self._done_in_us, waited_us)
        if self._done_in_us < 0 and not self._begun_us:
            return False
        lasts_us, self._done_in_us = self._done_in_us, -1
        oldest_us = next(iter(self._begun_us.values()), None)
        if oldest_us is not None:
            lasts_us = max(lasts_us, now_us - oldest_us)
        lasts_us = min(lasts_us, BAD_TIMEOUTS * timeout_us)
        if 2 * lasts_us >= self.slowest_us:
            self._slow_at_us = now_us
            self.slowest_us = max(lasts_us, self.slowest_us)
        elif lasts_us >= 0 and now_us - self._slow_at_us > CALM * (self.slowest_us + timeout_us):
            self.slowest_us = lasts_us
        low_us, high_us = sorted((self.slowest_us, self._reported_us))
        if 2 * high_us < max(3 * low_us, timeout_us):
            return False
        self._reported_us = self.slowest_us
        return True
