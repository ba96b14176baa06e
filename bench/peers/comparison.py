"""Measures systems in interleaved rounds, and computes their ratios."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from statistics import median
from typing import Any

from quorate.cli.bench.run import Measured

from .system import Load, System

Show = Callable[[str], object]


@dataclass(frozen=True)
class Speeds:
    """Each system's results under one load, by round. Ratios compare the first system with the others."""

    load: Load
    found: dict[str, list[Measured]]

    def rate(self, name: str) -> float:
        """The median throughput, in operations per second."""
        return median(each.operations_per_second for each in self.found[name])

    def p50_ms(self, name: str) -> float:
        return median(each.p50_ms for each in self.found[name])

    def p99_ms(self, name: str) -> float:
        return median(each.p99_ms for each in self.found[name])

    def rate_ratio(self, other: str) -> float:
        """The first system's throughput relative to `other`: the median of the per-round ratios."""
        return median(a.operations_per_second / b.operations_per_second for a, b in self._pairs(other))

    def p50_ratio(self, other: str) -> float:
        """The first system's p50 latency relative to `other`."""
        return median(a.p50_ms / b.p50_ms for a, b in self._pairs(other))

    def as_object(self) -> dict[str, Any]:
        first, *others = self.found
        return {
            "outstanding": self.load.outstanding,
            "systems": {
                name: {
                    "operations_per_second": round(self.rate(name)),
                    "p50_ms": round(self.p50_ms(name), 3),
                    "p99_ms": round(self.p99_ms(name), 3),
                    "failed": sum(sum(each.failures.values()) for each in found),
                }
                for name, found in self.found.items()
            },
            "ratios": {
                name: {"rate": round(self.rate_ratio(name), 3), "p50": round(self.p50_ratio(name), 3)}
                for name in others
            },
        }

    def _pairs(self, other: str) -> list[tuple[Measured, Measured]]:
        return list(zip(next(iter(self.found.values())), self.found[other], strict=True))


def in_turns(systems: list[System], loads: list[Load], rounds: int, seconds: float, show: Show) -> list[Speeds]:
    """Measure each load on each system, with a fresh cluster in every round."""
    speeds = [Speeds(load, {system.name: [] for system in systems if system.reads or not load.reads}) for load in loads]
    for number in range(rounds):
        for system in systems if number % 2 == 0 else systems[::-1]:
            show(f"{system.name}, round {number + 1} of {rounds}")
            with system.start() as cluster:
                for each in speeds:
                    if system.name in each.found:
                        each.found[system.name].append(cluster.measure(each.load, seconds))
    return speeds
