"""Measures this process's malloc usage: ZeroMQ's buffers and large Python objects."""

from __future__ import annotations

import ctypes
import mmap
import sys
import time
from functools import cache
from typing import Any

from quorate.transport_zmq.statistics import Statistics

MOMENT_S = 1.0  # minimum interval between measurements, which take 0.3 ms each
COPIES = 8  # upper bound on copies of a frame's data: in the log, the state machine, frames to peers, …


class _Mallinfo2(ctypes.Structure):
    """The result of glibc's `mallinfo2`, which exists since version 2.33."""

    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in (
            "arena",
            "ordblks",
            "smblks",
            "hblks",
            "hblkhd",
            "usmblks",
            "fsmblks",
            "uordblks",
            "fordblks",
            "keepcost",
        )
    )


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


def allocated_bytes() -> int:
    """Return the allocated bytes, excluding freed memory if the C library reports it."""
    mallinfo2 = _mallinfo2()
    if mallinfo2 is not None:
        info = mallinfo2()
        return int(info.uordblks + info.hblkhd)
    try:
        with open("/proc/self/statm", encoding="ascii") as file:
            return int(file.read().split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0  # systems without /proc report no per-connection byte counts either


@cache
def _mallinfo2() -> Any:
    if sys.platform != "linux":
        return None
    function = getattr(ctypes.CDLL(None), "mallinfo2", None)
    if function is not None:
        function.restype = _Mallinfo2
    return function
