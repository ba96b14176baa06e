"""Predicts whether a disk is fast enough that writing inline beats handing the write to a thread."""

from __future__ import annotations

QUICK_S = 0.001
"""The maximum average latency of a fast disk. A round trip to a thread takes a quarter of this."""
ALONE_S = 0.0025
"""Like `QUICK_S`, for single-entry writes, during which the loop has little else to do."""
STALL_S = 0.02
"""A write this slow is a stall, and raises the number of consecutive fast writes required."""
AVERAGED_WRITES = 16
"""The window of the moving average; on a busy host, individual writes are slow by chance."""
QUICK_WRITES = 32
"""The minimum number of consecutive fast writes before the next is expected to be fast."""
MAX_QUICK_WRITES = 1 << 16
"""The cap on the number of consecutive fast writes required."""


class DiskLatency:
    """Predicts from recent disk latencies whether the next write will be fast enough to run inline.

    Each stall doubles the number of consecutive fast writes required; the requirement halves again after sixteen times
    that many fast writes. The event loop therefore soon stops blocking on a disk that stalls occasionally.

    Args:
        alone: whether the writes hold a single entry each, which selects the threshold `ALONE_S` over `QUICK_S`.
    """

    def __init__(self, alone: bool = False) -> None:
        self._alone = alone
        self._quick_writes = 0  # consecutive fast writes
        self._required = QUICK_WRITES
        self._average_s = 0.0  # average write latency, excluding stalls

    @property
    def is_quick(self) -> bool:
        return self._quick_writes >= self._required

    def record(self, seconds: float) -> None:
        if seconds >= STALL_S:
            self._quick_writes = 0
            self._required = min(2 * self._required, MAX_QUICK_WRITES)
            return
        self._average_s += (seconds - self._average_s) / AVERAGED_WRITES
        if self._average_s > (ALONE_S if self._alone else QUICK_S):
            self._quick_writes = 0
            return
        self._quick_writes += 1
        if self._required > QUICK_WRITES and self._quick_writes >= 16 * self._required:
            self._required //= 2
            self._quick_writes = self._required
