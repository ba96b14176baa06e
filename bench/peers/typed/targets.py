"""What must hold for the ceiling that the manual states. A target is left out if nothing was measured for it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from .figures import DATACLASS, Codecs, Life, Size

MAX_STALL_MS = 150
MAX_PEAK = 2
MAX_GROWTH = 1.5
BASELINE = Size(DATACLASS, 100_000)
WITHOUT_FAILURES = ("snapshots", "comparison", "backup", "workers")


class Verdict(NamedTuple):
    target: str
    worst: float
    where: str
    holds: bool


def judge(lives: Mapping[Size, Life], codecs: Mapping[Size, Codecs]) -> Iterator[Verdict]:
    elections = {}
    stalls_ms = {}
    failures = {}
    peaks = {}
    for size, life in lives.items():
        for name, phase in life.phases.items():
            where = f"{size}, {name}"
            elections[where] = phase.elections
            stalls_ms[where] = 1000 * phase.stall.cpu_s
            if name in WITHOUT_FAILURES:
                failures[where] = len(phase.errors)
            if name != "switch":
                peaks[where] = phase.peak_bytes / life.steady_bytes
    yield from _at_most(0, "no election", elections)
    yield from _at_most(MAX_STALL_MS, f"no stall above {MAX_STALL_MS} ms", stalls_ms)
    yield from _at_most(0, "no failed write in snapshots, comparisons, backups or the start of workers", failures)
    yield from _at_most(MAX_PEAK, f"outside a switch, peak : steady memory within {MAX_PEAK}", peaks)
    for step in ("snapshot", "restore"):
        ratios = {str(size): each.ratio(step) for size, each in codecs.items()}
        yield from _at_most(1, f"{step} : `pickle` within 1", ratios)
        yield from _linear(f"{step} time", {size: each.ours(step) for size, each in codecs.items()})
    yield from _linear("memory", {size: each.steady_bytes - each.empty_bytes for size, each in lives.items()})


def _linear(what: str, totals: Mapping[Size, float]) -> Iterator[Verdict]:
    if BASELINE in totals:
        baseline = totals[BASELINE] / BASELINE.records
        larger = [size for size in totals if size.kind == BASELINE.kind and size.records > BASELINE.records]
        ratios = {str(size): totals[size] / size.records / baseline for size in larger}
        target = f"{what} per record within {MAX_GROWTH} times that at {BASELINE.records:,}"
        yield from _at_most(MAX_GROWTH, target, ratios)


def _at_most(limit: float, target: str, figures: Mapping[str, float]) -> Iterator[Verdict]:
    if figures:
        where, worst = max(figures.items(), key=lambda item: item[1])
        yield Verdict(target, worst, where if worst else "", worst <= limit)
