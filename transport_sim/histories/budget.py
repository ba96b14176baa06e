"""The limits of a search."""

from __future__ import annotations

import math
import time

CLOCK_EVERY = 256  # search configurations between deadline checks: a few milliseconds


class OutOfBudget(Exception):
    """The linearizability search reached its limit without a verdict."""


class Budget:
    """Limits the states visited and time spent by a linearizability search; `deadline` is a `time.monotonic` value."""

    def __init__(self, configurations: float = math.inf, deadline: float = math.inf) -> None:
        self.spent = 0
        self._configurations = configurations
        self._deadline = deadline

    def spend(self) -> None:
        """Count one more visited search state.

        Raises:
            OutOfBudget: a limit is reached.
        """
        self.spent += 1
        if self.spent > self._configurations:
            raise OutOfBudget
        if self.spent % CLOCK_EVERY == 0 and time.monotonic() >= self._deadline:
            raise OutOfBudget
