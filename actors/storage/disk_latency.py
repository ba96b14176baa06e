"""Whether a disk is so quick that waiting for it takes less time than handing the write to a thread."""

from __future__ import annotations

QUICK_S = 0.001
"""Writes that take longer on average are not quick. The way to a thread and back takes a quarter of that."""
ALONE_S = 0.0025
"""The same for an entry that comes alone: while its sync lasts, there is little else for the loop to do."""
STALL_S = 0.02
"""After a write that takes so long, more quick writes in a row are required than before."""
AVERAGED_WRITES = 16
"""About so many of the latest writes make the average: on a busy machine single ones take longer by chance."""
QUICK_WRITES = 32
"""The fewest quick writes in a row after which the next one is expected to be quick, too."""
MOST_QUICK_WRITES = 1 << 16
"""The most quick writes in a row that are ever required."""


class DiskLatency:
    """Predicts from the latest writes whether the next one will be quick.

    Each stall doubles the number of quick writes in a row that are required. Sixteen times as many quick writes halve
    it again. So the event loop soon ceases to wait for a disk that stalls now and then.

    Args:
        alone: whether the writes in question are of entries that come alone.
    """

    def __init__(self, alone: bool = False) -> None:
        self._alone = alone
        self._quick_writes = 0  # in a row
        self._required = QUICK_WRITES
        self._average_s = 0.0  # without stalls

    @property
    def is_quick(self) -> bool:
        """Whether the next write is expected to be quick."""
        return self._quick_writes >= self._required

    def record(self, seconds: float) -> None:
        """Record how long a write took."""
        if seconds >= STALL_S:
            self._quick_writes = 0
            self._required = min(2 * self._required, MOST_QUICK_WRITES)
            return
        self._average_s += (seconds - self._average_s) / AVERAGED_WRITES
        if self._average_s > (ALONE_S if self._alone else QUICK_S):
            self._quick_writes = 0
            return
        self._quick_writes += 1
        if self._required > QUICK_WRITES and self._quick_writes >= 16 * self._required:
            self._required //= 2
            self._quick_writes = self._required
