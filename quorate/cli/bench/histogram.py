"""A histogram of durations with buckets of growing width, so that all percentiles have the same relative precision."""

from __future__ import annotations

from collections.abc import Iterable
from math import ceil, exp, log

PRECISION = 0.01  # maximum relative error of a percentile
SHORTEST_S = 1e-6  # shorter durations are rounded up to this

_WIDTH = log(1 + 2 * PRECISION)


class Histogram:
    """Counts durations. Histograms of several processes can be merged.

    Args:
        buckets: (bucket, count) pairs of another histogram, as in `buckets`.
    """

    def __init__(self, buckets: Iterable[tuple[int, int]] = ()) -> None:
        self._counts: dict[int, int] = {}
        self.total = 0
        self.add_buckets(buckets)

    def add(self, duration_s: float) -> None:
        bucket = 0 if duration_s <= SHORTEST_S else int(log(duration_s / SHORTEST_S) / _WIDTH)
        self._counts[bucket] = self._counts.get(bucket, 0) + 1
        self.total += 1

    def add_buckets(self, buckets: Iterable[tuple[int, int]]) -> None:
        for bucket, count in buckets:
            self._counts[bucket] = self._counts.get(bucket, 0) + count
            self.total += count

    @property
    def buckets(self) -> list[tuple[int, int]]:
        """The non-empty buckets, as sorted (bucket, count) pairs."""
        return sorted(self._counts.items())

    def percentile_s(self, percent: float) -> float | None:
        """Return the given percentile (0 to 100) in seconds, or None if the histogram is empty."""
        left = max(1, ceil(self.total * percent / 100))
        for bucket, count in self.buckets:
            left -= count
            if left <= 0:
                return SHORTEST_S * exp((bucket + 0.5) * _WIDTH)
        return None
