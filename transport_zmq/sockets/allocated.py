"""Measures this process's malloc usage: ZeroMQ's buffers and large Python objects."""

from __future__ import annotations

import time

from quorate.system.memory import allocated_bytes
from quorate.transport_zmq.statistics import Statistics

MOMENT_S = 1.0  # minimum interval between measurements, which take 0.3 ms each
COPIES = 8  # upper bound on copies of a frame's data: in the log, the state machine, frames to peers, …


class Growth:
    """Measures memory growth that the accepted frames, as counted in `statistics`, do not explain."""

    def __init__(self, statistics: Statistics) -> None:
        self._statistics = statistics
        self._begin()

    def restart(self) -> None:
        """Start a new measurement, unless the current one is recent."""
        if time.monotonic() - self._began_s > MOMENT_S:
            self._begin()

    def unexplained_bytes(self) -> int:
        """Return the bytes allocated since the measurement began that accepted frames do not explain."""
        frames_bytes = self._statistics.bytes_received - self._received_bytes
        return allocated_bytes() - self._allocated_bytes - COPIES * frames_bytes

    def _begin(self) -> None:
        self._began_s = time.monotonic()
        self._allocated_bytes = allocated_bytes()
        self._received_bytes = self._statistics.bytes_received
