"""Formats the figures as the tables of the benchmark page."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from bench.peers.report import table

from .figures import Codecs, Life, Size
from .targets import Verdict


def of_phases(size: Size, life: Life, *, explains: bool) -> Iterator[str]:
    header = [str(size), "takes", "elections, transfers", "longest stall", "failed writes"]
    header += ["longest pause", "slowest write", "snapshots taken, saved", "memory after, peak"]
    rows = [
        [
            name,
            f"{phase.seconds:.1f} s",
            f"{phase.elections}, {phase.counts['transfer']}",
            _ms(phase.stall.cpu_s),
            f"{len(phase.errors):,} of {phase.writes:,}",
            f"{phase.pause_s:.2f} s",
            f"{phase.slowest_write_s:.2f} s",
            f"{phase.counts['capture']}, {phase.counts['SnapshotTaken']}",
            f"{max(phase.rss_bytes.values()) / 1e6:.0f}, {phase.peak_bytes / 1e6:.0f} MB",
        ]
        for name, phase in life.phases.items()
    ]
    yield from table(header, rows)
    if explains:
        yield from _explanations(life)


def of_sizes(lives: Mapping[Size, Life]) -> Iterator[str]:
    header = ["a member with", "steady memory", "per record", "ready after a restart", "workers' failed reads"]
    header += ["a switch's pause", "its peak memory"]
    rows = []
    for size, life in lives.items():
        switch = life.phases.get("switch")
        row = [
            str(size),
            f"{life.steady_bytes / 1e6:.0f} MB",
            f"{(life.steady_bytes - life.empty_bytes) / size.records:,.0f} B",
            "" if life.ready_s is None else f"{life.ready_s:.1f} s",
            "" if life.failed_reads is None else str(life.failed_reads),
            "" if switch is None else f"{switch.pause_s:.2f} s",
            "" if switch is None else f"{switch.peak_bytes / 1e6:.0f} MB",
        ]
        rows.append(row)
    return table(header, rows)


def of_codecs(codecs: Mapping[Size, Codecs]) -> Iterator[str]:
    rows = []
    for size, each in codecs.items():
        row = [str(size), f"{each.ours('bytes') / size.records:.0f} B"]
        for step in ("snapshot", "restore"):
            row += [f"{1e6 * seconds / size.records:.2f} µs" for seconds in (each.ours(step), each.theirs(step))]
            row.append(f"**{each.ratio(step):.2f}**")
        rows.append(row)
    return table(["per record", "size", "snapshot", "`pickle`", "ratio", "restore", "`pickle`", "ratio"], rows)


def of_verdicts(verdicts: Iterable[Verdict]) -> Iterator[str]:
    rows = []
    for each in verdicts:
        worst = round(each.worst, 2 if each.worst < 10 else None)
        rows.append([each.target, f"{worst:,}", each.where, "yes" if each.holds else "**no**"])
    return table(["target", "worst", "with", "holds"], rows)


def _explanations(life: Life) -> Iterator[str]:
    for name, phase in life.phases.items():
        stall = phase.stall
        shares = f"other threads {_ms(stall.other_threads_s)}, garbage collection {_ms(stall.collector_s)}"
        yield ""
        yield f"{name}: {_ms(stall.cpu_s)} ({shares}) at {stall.stack or 'a place that no sample caught'}"
        for error, count in Counter(phase.errors).most_common(3):
            yield f"  {count} of {error}"


def _ms(seconds: float) -> str:
    return f"{1000 * seconds:,.0f} ms"
