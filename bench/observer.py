"""Measures the cost of events: compares the core with a copy that has no event sites.

python -m bench.observer --help
"""

from __future__ import annotations

import gc
import json
import statistics
import sys
import time
from dataclasses import dataclass

import click
from rich.console import Console
from rich.table import Table

from raft.events.observer import DEBUG, ESSENTIAL, INFO, TRACE

from .copies import Copy, copies
from .replication import Replication

BARE = "no sites"
SILENT = "nobody listens"
LEVELS: dict[str, int | None] = {
    BARE: None,
    SILENT: None,
    "essential": ESSENTIAL,
    "info": INFO,
    "debug": DEBUG,
    "trace": TRACE,
}
BOUND_PERCENT = 3.0  # maximum cost of the sites without an observer
INTERRUPTED = 130


@dataclass(frozen=True)
class Figures:
    """The measurements for one kind of observer.

    Attributes:
        best_us, median_us: CPU time per command, in the fastest and the median repetition.
        ratio: median ratio of each repetition to the adjacent one without event sites.
        quartiles: the lower and upper quartile of these ratios.
    """

    name: str
    best_us: float
    median_us: float
    ratio: float
    quartiles: tuple[float, float]
    events_per_command: float

    def as_object(self) -> dict[str, object]:
        return {
            "best_us": round(self.best_us, 3),
            "median_us": round(self.median_us, 3),
            "ratio": round(self.ratio, 4),
            "ratio_quartiles": [round(quartile, 4) for quartile in self.quartiles],
            "events_per_command": round(self.events_per_command, 3),
        }


@dataclass(frozen=True)
class Plan:
    """The settings of a run: `repetitions` measurements of `commands` commands for each kind of observer."""

    nodes: int
    commands: int
    in_flight: int
    repetitions: int


@dataclass(frozen=True)
class Report:
    """The result of a run: the number of event sites, and the figures in the order of `LEVELS`."""

    plan: Plan
    sites: int
    figures: list[Figures]

    @property
    def cost_percent(self) -> float:
        """The cost of the sites without an observer."""
        silent = next(figures for figures in self.figures if figures.name == SILENT)
        return 100 * (silent.ratio - 1)

    @property
    def is_within_bound(self) -> bool:
        return self.cost_percent < BOUND_PERCENT

    def as_object(self) -> dict[str, object]:
        return {
            "nodes": self.plan.nodes,
            "commands": self.plan.commands,
            "in_flight": self.plan.in_flight,
            "repetitions": self.plan.repetitions,
            "sites": self.sites,
            "cost_percent": round(self.cost_percent, 2),
            "bound_percent": BOUND_PERCENT,
            "levels": {figures.name: figures.as_object() for figures in self.figures},
        }


def measure(plan: Plan) -> Report:
    """Run the same work with each kind of observer, interleaved, and compare the CPU time.

    Each kind has its own copy of the core, since the interpreter specializes code for the types it sees. The order
    rotates between repetitions, so that noise affects all kinds equally. Each measurement uses a new cluster, which
    elects its leader before timing starts. The garbage collector runs beforehand and is disabled while timing.
    """
    packages = {f"core_{number}": name != BARE for number, name in enumerate(LEVELS)}
    with copies(packages) as made:
        ways = list(zip(LEVELS, made.values(), strict=True))
        for _, copy in ways:
            _repetition(copy, None, plan)
        seconds: dict[str, list[float]] = {name: [] for name in LEVELS}
        events = dict.fromkeys(LEVELS, 0)
        work = set()
        for number in range(plan.repetitions):
            start = number % len(ways)
            for name, copy in ways[start:] + ways[:start]:
                took, cluster = _repetition(copy, LEVELS[name], plan)
                seconds[name].append(took)
                events[name] = cluster.events
                work.add(cluster.work)
        assert len(work) == 1, f"an observer changes what happens: {work}"
        return Report(plan, made["core_0"].removed, [_figures(name, seconds, events[name], plan) for name in LEVELS])


def _repetition(copy: Copy, level: int | None, plan: Plan) -> tuple[float, Replication]:
    cluster = Replication(copy, plan.nodes, level)
    gc.collect()
    gc.disable()
    began = time.process_time()
    cluster.run(plan.commands, plan.in_flight)
    took = time.process_time() - began
    gc.enable()
    return took, cluster


def _figures(name: str, seconds: dict[str, list[float]], events: int, plan: Plan) -> Figures:
    own, bare = seconds[name], seconds[BARE]
    per_command_us = 1e6 / plan.commands
    ratios = [one / other for one, other in zip(own, bare, strict=True)]
    low, _, high = statistics.quantiles(ratios, n=4, method="inclusive")
    return Figures(
        name,
        min(own) * per_command_us,
        statistics.median(own) * per_command_us,
        statistics.median(ratios),
        (low, high),
        events / plan.commands,
    )


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--nodes", type=click.IntRange(1, 9), default=3, show_default=True, help="Members of the cluster.")
@click.option(
    "--commands",
    type=click.IntRange(min=1),
    default=300,
    show_default=True,
    help="Number of commands per repetition, of seven bytes each.",
)
@click.option(
    "--in-flight",
    type=click.IntRange(1, 10_000),
    default=1,
    show_default=True,
    help="Number of commands at a time. The cost is highest for one, since each command then passes every site.",
)
@click.option(
    "--repetitions",
    type=click.IntRange(min=2),
    default=60,
    show_default=True,
    help="Number of measurements for each kind of observer.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object as the last line.")
def main(nodes: int, commands: int, in_flight: int, repetitions: int, as_json: bool) -> None:
    """Measure the cost of observing a node.

    Replicates small commands in a cluster of core actors, in memory and without delays. Compares the CPU time
    with that of a copy of the core without event sites: without an observer, and with one that only counts, at each
    level. All copies keep the code that delivers events.

    \b
    Exit codes:
      0    the sites cost less than 3 % without an observer
      1    they cost more
      2    wrong command line
      130  interrupted
    """
    try:
        report = measure(Plan(nodes, commands, in_flight, repetitions))
    except KeyboardInterrupt:
        click.echo("bench.observer: interrupted", err=True)
        sys.exit(INTERRUPTED)
    if as_json:
        click.echo(json.dumps(report.as_object()))
    else:
        _print_report(report, Console(highlight=False))
    sys.exit(0 if report.is_within_bound else 1)


def _print_report(report: Report, console: Console) -> None:
    plan = report.plan
    table = Table(title=f"{plan.commands:,} commands, {plan.in_flight:,} at a time, {plan.nodes} nodes")
    table.add_column("level")
    for name in ("events per command", "best µs", "median µs", "ratio", "half of them"):
        table.add_column(name, justify="right")
    for figures in report.figures:
        table.add_row(
            figures.name,
            f"{figures.events_per_command:.2f}",
            f"{figures.best_us:.1f}",
            f"{figures.median_us:.1f}",
            f"{figures.ratio:.3f}",
            "{:.3f} to {:.3f}".format(*figures.quartiles),
        )
    console.print(table)
    console.print(
        f"\n{report.sites} event sites cost {report.cost_percent:.1f} % without an observer: the median of "
        f"{plan.repetitions} repetitions, each divided by the one without sites next to it. "
        f"The bound is {BOUND_PERCENT:.0f} %.",
        markup=False,
    )
    if report.is_within_bound:
        console.print("WITHIN BOUND", style="bold green")
    else:
        console.print("TOO MUCH", style="bold red")


if __name__ == "__main__":
    main(prog_name="python -m bench.observer")
