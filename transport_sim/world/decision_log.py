"""The log of random decisions: every fault and client action has a key, and can be suppressed in a replay.

A key consists of the kind of fault, the random stream that decided it, and its position in that stream: `drop n1>n2
17`. Keys do not depend on other streams, so removing some faults leaves the rest intact as long as the run follows the
same path. This makes shrinking possible.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection


class DecisionLog:
    """Logs a run's random decisions, such as faults, and suppresses all but selected ones when shrinking.

    Args:
        only: keys of the decisions that may take effect; None for all.

    Attributes:
        faults: number of injected faults, by kind.
        keys: keys of the decisions that took effect before `allow_all`, in order.
        watch: replaceable hook, called as watch(kind, key) for each decision that takes effect.
        is_calm: whether all faults are suppressed for now.
    """

    def __init__(self, only: Collection[str] | None = None) -> None:
        self.faults: Counter[str] = Counter()
        self.keys: list[str] = []
        self.watch: Callable[[str, str], None] | None = None
        self.is_calm = False
        self._only = None if only is None else frozenset(only)
        self._all_may = False

    def allow_all(self) -> None:
        """From now on, let every decision take effect, whatever its key."""
        self._all_may = True

    def strikes(self, kind: str, key: str) -> bool:
        """Decide whether a fault may be injected, and count it if so."""
        if self.is_calm or not self.acts(kind, key):
            return False
        self.faults[kind] += 1
        return True

    def acts(self, kind: str, key: str) -> bool:
        """Whether a non-fault action, such as a command or a read, may take effect."""
        if not self._all_may:
            if self._only is not None and key not in self._only:
                return False
            self.keys.append(key)
        if self.watch is not None:
            self.watch(kind, key)
        return True
