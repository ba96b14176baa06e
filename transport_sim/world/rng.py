"""Random numbers for all decisions of a simulation, derived from one seed.

Only `Random.random` is used: Python guarantees its sequence. Everything else is derived by multiplication, because the
last digits of functions such as logarithms differ between C libraries.

Each component has its own stream, forked by name, so one component's decisions do not affect another's.
"""

from __future__ import annotations

import hashlib
import random
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import TypeVar

T = TypeVar("T")


class RandomSource:
    """A seeded source of random decisions. `name` identifies the stream in the keys of the `DecisionLog`."""

    def __init__(self, seed: int, decision_log: DecisionLog | None = None, name: str = "") -> None:
        self.decision_log = DecisionLog() if decision_log is None else decision_log
        self.seed = seed
        self._name = name
        self._decided = 0
        stream = hashlib.blake2b(f"{seed} {name}".encode(), digest_size=16).digest()
        self.unit = random.Random(int.from_bytes(stream, "big")).random  # the next number, 0 <= unit() < 1

    def fork(self, name: str) -> RandomSource:
        """Return a source with its own stream, determined by the seed and the name."""
        return RandomSource(self.seed, self.decision_log, f"{self._name}{name}")

    def happens(self, probability: float) -> bool:
        """Return True with this probability, from 0 to 1. Probability 0 consumes no random number."""
        return probability > 0 and self.unit() < probability

    def strikes(self, kind: str, probability: float = 1.0) -> bool:
        """Decide whether to inject a fault: with this probability, from 0 to 1, if the decision log allows it."""
        if probability <= 0 or self.unit() >= probability:
            return False
        self._decided += 1
        return self.decision_log.strikes(kind, f"{kind} {self._name} {self._decided}")

    def acts(self, kind: str) -> bool:
        """Whether the decision log allows a non-fault action, such as a command or a read."""
        self._decided += 1
        return self.decision_log.acts(kind, f"{kind} {self._name} {self._decided}")

    def between(self, low: int, high: int) -> int:
        """Return a random integer, low <= result <= high."""
        return low + int(self.unit() * (high - low + 1))

    def pick(self, items: Sequence[T]) -> T:
        return items[int(self.unit() * len(items))]

    def split(self, items: Sequence[T]) -> tuple[list[T], list[T]]:
        """Split items into two random groups, neither of them empty; needs at least two items."""
        shuffled = self.shuffle(items)
        size = self.between(1, len(shuffled) - 1)
        return shuffled[:size], shuffled[size:]

    def shuffle(self, items: Sequence[T]) -> list[T]:
        """Return the items in random order."""
        shuffled = list(items)
        for i in range(len(shuffled) - 1, 0, -1):
            j = self.between(0, i)
            shuffled[i], shuffled[j] = shuffled[j], shuffled[i]
        return shuffled

    def long_tailed(self, least: int, usual: int) -> int:
        """Return a delay of at least `least`, on average about `least + usual`, at most `least + 5 * usual`."""
        unit = self.unit()
        return least + int(5 * usual * unit * unit * unit * unit)


# The log of random decisions: every fault and client action has a key, and can be suppressed in a replay.
#
# A key consists of the kind of fault, the random stream that decided it, and its position in that stream:
# `drop n1>n2 17`. Keys do not depend on other streams, so removing some faults leaves the rest intact as long as the
# run follows the same path. This makes shrinking possible.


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
