"""Random numbers for all decisions of a simulation, derived from one seed.

Only `Random.random` is used: Python guarantees its sequence. Everything else is derived by multiplication, because the
last digits of functions such as logarithms differ between C libraries.

Each component has its own stream, forked by name, so one component's decisions do not affect another's.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Sequence
from typing import TypeVar

from .decision_log import DecisionLog

T = TypeVar("T")


class RandomSource:
    """A seeded source of random decisions. `name` identifies the stream in the keys of the `DecisionLog`."""

    def __init__(self, seed: int, decision_log: DecisionLog | None = None, name: str = "") -> None:
        self.decision_log = DecisionLog() if decision_log is None else decision_log
        self._seed = seed
        self._name = name
        self._decided = 0
        stream = hashlib.blake2b(f"{seed} {name}".encode(), digest_size=16).digest()
        self.unit = random.Random(int.from_bytes(stream, "big")).random  # the next number, 0 <= unit() < 1

    def fork(self, name: str) -> RandomSource:
        """Return a source with its own stream, determined by the seed and the name."""
        return RandomSource(self._seed, self.decision_log, f"{self._name}{name}")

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
