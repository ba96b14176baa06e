"""A limit that callers share, and that none of them can use up."""

from __future__ import annotations

from collections.abc import Hashable


class SharedLimit:
    """Counts what each caller holds.

    Args:
        reserve: the fraction of the limit by which callers that hold at most a sixteenth may exceed it.
    """

    def __init__(self, limit: int, reserve: float = 1 / 4) -> None:
        self.total = 0
        self._limit = limit
        self._reserve = int(limit * reserve)
        self._held: dict[Hashable, int] = {}

    def has_room(self, caller: Hashable, amount: int) -> bool:
        """Return whether a caller may take this much more."""
        excess = self.total + amount - self._limit
        return excess <= 0 or (excess <= self._reserve and self._is_modest(caller, amount))

    def add(self, caller: Hashable, amount: int) -> None:
        """Record that a caller takes this much or, if it is negative, gives it back."""
        self.total += amount
        if held := self._held.pop(caller, 0) + amount:
            self._held[caller] = held

    def _is_modest(self, caller: Hashable, amount: int) -> bool:
        return self._held.get(caller, 0) + amount <= self._limit // 16
