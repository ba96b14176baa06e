"""Formats the results as Markdown tables and bar charts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from statistics import median

from bench.chart import bars

from .comparison import Speeds
from .system import Footprint, Growth

FLOOR = "floor"


def table(header: Iterable[str], rows: Iterable[Iterable[str]]) -> Iterator[str]:
    """Return the lines of a table; all columns but the first are numbers."""
    names = list(header)
    yield _row(names)
    yield _row(["---", *["---:"] * (len(names) - 1)])
    yield from map(_row, rows)


def of_speeds(title: str, speeds: list[Speeds]) -> Iterator[str]:
    """Return a table of rates and latencies, and bars for each load."""
    first, *others = [name for name in speeds[0].found if name != FLOOR]
    floor = FLOOR in speeds[0].found
    header = [f"{title} in flight"]
    for name in (first, *others):
        header += [f"{name}", "p50", "p99"]
    for name in others:
        header += [f"rate : {name}", f"p50 : {name}"]
    if floor:
        header.append("of the floor")
    rows = []
    for each in speeds:
        row = [f"{each.load.outstanding}"]
        for name in (first, *others):
            row += [f"{each.rate(name):,.0f}/s", _ms(each.p50_ms(name)), _ms(each.p99_ms(name))]
        for name in others:
            row += [f"**{each.rate_ratio(name):.2f}**", f"{each.p50_ratio(name):.2f}"]
        if floor:
            row.append(f"{100 * each.rate_ratio(FLOOR):.0f} %")
        rows.append(row)
    yield from table(header, rows)
    for each in speeds:
        yield from ("", f"{title} per second, {each.load.outstanding} in flight:")
        yield from bars({name: each.rate(name) for name in each.found})


def of_classes(title: str, by_class: dict[str, list[Speeds]]) -> Iterator[str]:
    """Return the table and bars of `of_speeds` for each class of embedded member."""
    for number, speeds in enumerate(by_class.values()):
        if number:
            yield ""
        yield from of_speeds(title, speeds)


def of_local_reads(reads: Speeds) -> Iterator[str]:
    """Return a table of the latency of local reads and of a client's reads."""
    local, client = reads.found
    latencies = [f"{1000 * reads.p50_ms(name):,.1f} µs" for name in (local, client)]
    row = ["p50", *latencies, f"**1/{1 / reads.p50_ratio(client):.0f}**"]
    yield from table(("a single read", local, client, f"{local} : {client}"), [row])


def of_footprints(rounds: list[list[Footprint]]) -> Iterator[str]:
    """Return a table of what idle embedded members add to their hosts, given every member's footprint in each round."""
    memory = [median(pick(each.rss_mb for each in members) for members in rounds) for pick in (min, max)]
    cpu = [median(pick(each.cpu_percent for each in members) for members in rounds) for pick in (min, max)]
    rows = [["memory", *(f"{mb:.1f} MB" for mb in memory)], ["share of a core", *(f"{each:.2f} %" for each in cpu)]]
    yield from table(("an idle member adds", "least", "most"), rows)


def of_gateways(puts: Speeds, costs: dict[str, dict[str, float]]) -> Iterator[str]:
    """Return the table and bars of `of_speeds` for puts over HTTP, and a table of their cost."""
    yield from of_speeds("HTTP puts", [puts])
    units = {"gateway_us": "µs", "members_us": "µs", "generator_us": "µs", "gateway_mb": "MB"}
    rows = [
        (name, *(f"{found[key]:,.0f} {unit}" if key in found else "in the leader" for key, unit in units.items()))
        for name, found in costs.items()
    ]
    yield ""
    yield from table(("CPU time per put", "gateway", "three members", "wrk", "peak memory of the gateway"), rows)


def of_pauses(pauses_ms: dict[str, list[float]]) -> Iterator[str]:
    """Return a table of pauses after the loss of a leader, and bars."""
    rows = [(name, *(_ms(each(found)) for each in (min, median, max))) for name, found in pauses_ms.items()]
    yield from table(("pause after `kill -9` of the leader", "shortest", "median", "longest"), rows)
    yield from ("", "median pause in milliseconds:")
    yield from bars({name: median(found) for name, found in pauses_ms.items()})


def of_idle(percents: dict[str, list[list[float]]]) -> Iterator[str]:
    """Return a table of the CPU usage of idle members, given every member's usage in each round."""
    rows = [
        (name, f"{median(map(min, rounds)):.2f} %", f"{median(map(max, rounds)):.2f} %")
        for name, rounds in percents.items()
    ]
    yield from table(("idle member, share of a core", "least", "most"), rows)


def of_growth(keys: int, found: dict[str, list[Growth]]) -> Iterator[str]:
    """Return a table and bars of the throughput while clusters grow."""
    tenth = f"{keys // 10:,}"
    medians = {name: Growth(*map(median, zip(*rounds, strict=True))) for name, rounds in found.items()}
    rows = [
        (
            name,
            f"{each.first_rate:,.0f}/s",
            f"{each.last_rate:,.0f}/s",
            f"{100 * median(one.last_rate / one.first_rate for one in found[name]):.0f} %",
            _ms(each.gap_ms),
            f"{each.peak_mb:,.0f} MB",
        )
        for name, each in medians.items()
    ]
    header = (f"{keys:,} new keys", f"first {tenth}", f"last {tenth}", "last : first", "longest gap", "most memory")
    yield from table(header, rows)
    yield from ("", f"writes per second, last {tenth} keys:")
    yield from bars({name: each.last_rate for name, each in medians.items()})


def _row(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _ms(value: float) -> str:
    return f"{value:.{1 if value < 10 else 0}f} ms"
