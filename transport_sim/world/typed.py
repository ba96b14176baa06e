"""The simulator's extra checks for typed machines."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from raft.features import FEATURE_LEVEL

ALWAYS_RESTORED = 100
"""Restores are checked after every change up to this count, and then whenever the count has grown by 10%."""


class TypedHooks:
    """Implements `raft.machines.protocols.Hooks` for the machine of a simulated node.

    Args:
        inner: the hooks of the wrapped typed machine.
        comparable: returns the state of the outer machine for comparison.
        follows_levels: returns whether the typed machine follows the cluster's feature level, or stays at the newest.
    """

    def __init__(
        self, inner: Any, comparable: Callable[[], Iterable[bytes]], follows_levels: Callable[[], bool]
    ) -> None:
        self.inner = inner
        self._comparable = comparable
        self._follows_levels = follows_levels
        self._changes = 0
        self._next_restore = 1
        inner.silence()

    @property
    def failures(self) -> int:
        """The number of exceptions that the machine caught."""
        return int(self.inner.failures)

    def use_level(self, level: int) -> bool:
        """Set the feature level for the next entry."""
        return bool(self.inner.use_level(level if self._follows_levels() else FEATURE_LEVEL))

    def comparable(self) -> tuple[int, Iterable[bytes]]:
        """Return (layout, state) for comparing replicas. All versions report layout 0, so their states must match."""
        return 0, self._comparable()

    def lost_by_restore(self) -> str:
        """Record a state change, and occasionally test a snapshot round trip; return the first difference, if any."""
        self._changes += 1
        if self._changes < self._next_restore:
            return ""
        self._next_restore = self._changes + (1 if self._changes < ALWAYS_RESTORED else self._changes // 10)
        return str(self.inner.lost_by_restore())
