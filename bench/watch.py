"""Samples the memory use of a running cluster."""

from __future__ import annotations

import time

import gevent

from quorate import LocalCluster

from . import probe
from .curve import Point

# Logs grow and are compacted periodically, so one sample per point could hit the same phase every time. Sampling on a
# timer, several times per batch, covers all phases.
LOOK_EVERY_S = 0.005


class Watch:
    """Samples a cluster of `probe.CountingKeyValue` from a greenlet, between `start` and `stop`."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.points: list[Point] = []
        self._cluster = cluster
        self._started_s = time.monotonic()
        self._looking: gevent.Greenlet[[], None] | None = None
        self._forget()

    def start(self) -> None:
        self._started_s = time.monotonic()
        self._looking = gevent.spawn(self._look_for_ever)

    def stop(self) -> None:
        if self._looking is not None:
            self._looking.kill()

    def add_point(self, commands: int) -> None:
        """Add a point with the maximum values since the previous one; `commands` is the number completed so far."""
        self._look()
        self.points.append(
            Point(
                commands,
                time.monotonic() - self._started_s,
                self._log_sum,
                self._log_max,
                self._log_bytes,
                self._stored_sum,
                self._stored_max,
                self._rss_bytes,
                sum(probe.snapshots(self._cluster)),
            )
        )
        self._forget()

    def _forget(self) -> None:
        self._log_sum = self._log_max = self._log_bytes = self._stored_sum = self._stored_max = self._rss_bytes = 0

    def _look_for_ever(self) -> None:
        while True:
            gevent.sleep(LOOK_EVERY_S)
            self._look()

    def _look(self) -> None:
        lengths = probe.lengths(self._cluster)
        stored = probe.stored_lengths(self._cluster)
        if sum(lengths) > self._log_sum:
            self._log_sum = sum(lengths)
            self._log_bytes = probe.size_bytes(self._cluster)
        self._log_max = max(self._log_max, *lengths)
        self._stored_sum = max(self._stored_sum, sum(stored))
        self._stored_max = max(self._stored_max, *stored)
        self._rss_bytes = max(self._rss_bytes, probe.rss_bytes())
