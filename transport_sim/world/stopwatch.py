"""Measures the real time spent in each part of a run."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from quorate.actors.runtime.slices import can_pause

APPLY, TIME, SNAPSHOT, COMPARISON = ("apply", "time", "snapshot", "comparison")
CLIENTS, CONDITIONS = ("clients", "conditions")
SIMULATOR = "simulator"


class Stopwatch:
    """Sums call durations in `seconds`, by part. Time spent in a nested part counts only towards that part.

    It uses the wall clock, which is the cheapest to read. On a busy machine the totals are inflated, but the ratios
    still hold.
    """

    def __init__(self) -> None:
        self.seconds: dict[str, float] = defaultdict(float)
        self.is_on = True
        self._inner = 0.0  # time measured within the current part

    def run(self, part: str, call: Callable[..., Any], *args: Any, **fields: Any) -> Any:
        """Call a function, and add its time to a part."""
        if not self.is_on or can_pause():  # other nodes run during a pause
            return call(*args, **fields)
        outer, self._inner = self._inner, 0.0
        begin = time.perf_counter()
        try:
            return call(*args, **fields)
        finally:
            spent = time.perf_counter() - begin
            self.seconds[part] += spent - self._inner
            self._inner = outer + spent
