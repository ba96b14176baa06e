"""Lets a pool's short jobs share a round trip, which would otherwise take longer than they do.

When a worker waits, its consumer claims as many more jobs as it is likely to finish in `BATCH_S`. Workers take those
without a word to the home loop, since even that costs more than a short job. The consumer returns those that are left
after `HOLD_S`, so that a slow job keeps them from no other process, and they delay no job of a higher priority.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable

from .claims import Claim

BATCH_S = 0.02
HOLD_S = 0.1
MAX_JOBS = 64


class Prefetched:
    """The claims that no worker has taken yet. They all come from one request.

    Attributes:
        wanted: how many to ask for in the next request.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.wanted = 0
        self._now_s = now_s
        self._claims: deque[Claim] = deque()
        self._until_s = 0.0

    @property
    def until_s(self) -> float:
        """When to return those that are left; infinite if there are none."""
        return self._until_s if self._claims else math.inf

    def add(self, claim: Claim) -> None:
        self._until_s = self._now_s() + HOLD_S
        self._claims.append(claim)

    def take(self) -> Claim | None:
        """Return the next claim, unless it is too late to begin it. Any thread may call this."""
        return self._pop() if self._now_s() < self._until_s else None

    def clear(self) -> list[Claim]:
        """Remove and return those that are left. If there are any, the estimate was wrong, and starts over."""
        left = list(iter(self._pop, None))
        if left:
            self.wanted = 0
        return left

    def note_job(self, took_s: float) -> None:
        """Ask for one more after each short job, and for fewer at once after a longer one."""
        self.wanted = min(self.wanted + 1, int(BATCH_S / max(took_s, BATCH_S / MAX_JOBS)))

    def _pop(self) -> Claim | None:
        try:
            return self._claims.popleft()  # atomic, so a job is either begun or returned
        except IndexError:
            return None
