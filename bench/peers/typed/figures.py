"""What the run measures."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import median
from typing import Any, NamedTuple

from .stalls import Stall

DATACLASS = "dataclass"
PYDANTIC = "pydantic"


class Size(NamedTuple):
    kind: str
    records: int

    def __str__(self) -> str:
        return f"{self.records:,} {'dataclasses' if self.kind == DATACLASS else 'pydantic models'}"


@dataclass
class Phase:
    """One phase. Counts are sums over the members, and the other figures are those of the worst one.

    Attributes:
        pause_s: the longest time in which no member acknowledged a write.
        errors: one for each failed write.
        rss_bytes: each member's memory at the end.
    """

    seconds: float = 0.0
    counts: Counter[str] = field(default_factory=Counter)
    stall: Stall = field(default_factory=Stall)
    pause_s: float = 0.0
    slowest_write_s: float = 0.0
    writes: int = 0
    errors: list[str] = field(default_factory=list)
    rss_bytes: dict[str, int] = field(default_factory=dict)
    peak_bytes: int = 0

    @property
    def elections(self) -> int:
        """The campaigns that raised the term, won or lost, except those that a leader asked for."""
        return self.counts["vote"]

    def record(self, reports: list[tuple[str, dict[str, Any]]], began_s: float, ended_s: float) -> None:
        """Fill in the figures, given the names of the members and what `ReplicaHost.take` has returned."""
        acknowledged_s = [began_s, ended_s]
        for name, report in reports:
            self.counts.update(report["counts"])
            self.stall = max(self.stall, Stall(*report["stall"]))
            self.rss_bytes[name] = report["rss_bytes"]
            self.peak_bytes = max(self.peak_bytes, report["peak_bytes"])
            for sent_s, answered_s, error in report["writes"]:
                self.writes += 1
                self.slowest_write_s = max(self.slowest_write_s, answered_s - sent_s)
                if error:
                    self.errors.append(error)
                else:
                    acknowledged_s.append(answered_s)
        self.pause_s = max(after - before for before, after in pairwise(sorted(acknowledged_s)))
        self.seconds = ended_s - began_s


@dataclass
class Life:
    """One cluster, from empty to its last phase.

    Attributes:
        empty_bytes: a member's memory before the fill.
        ready_s: from the launch of a restarted process until its member is ready.
        failed_reads: the local reads that failed at starting workers.
    """

    phases: dict[str, Phase] = field(default_factory=dict)
    empty_bytes: int = 0
    ready_s: float | None = None
    failed_reads: int | None = None

    @property
    def steady_bytes(self) -> int:
        """The smallest member after the fill. Any later figure may include what a peak has left behind."""
        return min(self.phases["fill"].rss_bytes.values())

    def as_object(self) -> dict[str, Any]:
        phases = {name: vars(each) | {"stall": each.stall._asdict()} for name, each in self.phases.items()}
        return vars(self) | {"phases": phases}


class Codecs(NamedTuple):
    """For each round, the CPU seconds of a "snapshot" and a "restore", and the size in "bytes"."""

    quorate: list[dict[str, float]]
    pickle: list[dict[str, float]]

    def ours(self, figure: str) -> float:
        return median(each[figure] for each in self.quorate)

    def theirs(self, figure: str) -> float:
        return median(each[figure] for each in self.pickle)

    def ratio(self, figure: str) -> float:
        return median(ours[figure] / theirs[figure] for ours, theirs in zip(self.quorate, self.pickle, strict=True))
