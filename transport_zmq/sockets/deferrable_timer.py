"""A gevent timer for periodic work that may be delayed while the process is idle."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from gevent import get_hub


class DeferrableTimer:
    """Calls a function periodically, but wakes an idle event loop only after `max_s`.

    Args:
        least_s: the minimum interval between calls. This interval does not wake a sleeping loop.
        max_s: the longest that the loop may sleep before the timer wakes it.
        on_time: the callback; must not block or raise.
    """

    def __init__(self, least_s: float, max_s: float, on_time: Callable[[], None]) -> None:
        self._least_s = least_s
        self._max_s = max_s
        self._on_time = on_time
        self._due_s = 0.0
        self._watcher: Any = None  # runs before the loop waits
        self._timer: Any = None

    def start(self) -> None:
        """Start the timer, unless it is running."""
        if self._watcher is None:
            loop = get_hub().loop
            self._due_s = time.monotonic() + self._least_s
            self._watcher = loop.prepare(ref=False)
            self._watcher.start(self._look)
            self._timer = loop.timer(self._max_s, self._max_s, ref=False)
            self._timer.start(self._look, update=True)

    def stop(self) -> None:
        """Stop the timer if it is running."""
        if self._watcher is not None:
            for watcher in (self._watcher, self._timer):
                watcher.stop()
                watcher.close()
            self._watcher = self._timer = None

    def _look(self) -> None:
        now_s = time.monotonic()
        if now_s >= self._due_s:
            self._due_s = now_s + self._least_s
            self._timer.again(self._look, update=True)
            self._on_time()
