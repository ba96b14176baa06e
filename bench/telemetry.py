"""Measures the overhead of metrics in a loaded cluster.

python -m bench.telemetry --help

The overhead is smaller than the noise between two runs. So this counts the metric updates per command in one run, and
multiplies them by the cost of each. The counts hardly depend on the machine.
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
import timeit
from collections.abc import Callable
from itertools import repeat
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

import click
from rich.console import Console
from rich.table import Table

from actors import LocalCluster, Metrics
from actors.metrics.node import NodeMetrics
from actors.metrics.registry import Histogram
from raft.events.observer import CampaignWon
from raft.node import Node

from .load import feed

MAX_ON_PERCENT = 5.0
MAX_OFF_PERCENT = 1.0
TIMES = 20_000  # repetitions for timing a step
COMMAND = bytes(100)
TIMEOUT_S = 60.0


class Step(NamedTuple):
    """One piece of instrumentation.

    Attributes:
        per_command: how often it runs per command, summed over all nodes.
        on_us, off_us: its cost with metrics enabled and disabled.
    """

    name: str
    per_command: float
    on_us: float
    off_us: float


class Report(NamedTuple):
    """The result of a run. `command_us` is the CPU time per command, summed over all nodes."""

    command_us: float
    steps: list[Step]

    @property
    def on_percent(self) -> float:
        """The share of CPU time spent on metrics when they are enabled."""
        return 100 * sum(step.per_command * step.on_us for step in self.steps) / self.command_us

    @property
    def off_percent(self) -> float:
        """The share when they are disabled."""
        return 100 * sum(step.per_command * step.off_us for step in self.steps) / self.command_us

    @property
    def is_within_bounds(self) -> bool:
        return self.on_percent < MAX_ON_PERCENT and self.off_percent < MAX_OFF_PERCENT


class CountingNode(NodeMetrics):
    """Node metrics that count their calls."""

    def __init__(self) -> None:
        super().__init__()
        self.turns = self.events = 0

    def after_turn(self, node: Node, began_s: float) -> None:
        self.turns += 1
        super().after_turn(node, began_s)

    def observe(self, event: object) -> None:
        self.events += 1
        super().observe(event)


class CountingMetrics(Metrics):
    """Metrics that count how often they are updated."""

    def __init__(self) -> None:
        super().__init__()
        self._counting: dict[str, CountingNode] = {}
        self._syncs: list[Histogram] = []

    def of_node(self, id: str) -> NodeMetrics:
        return self._counting.setdefault(id, CountingNode())

    def of_disk(self, id: str, directory: Path) -> Histogram:
        self._syncs.append(super().of_disk(id, directory))
        return self._syncs[-1]

    def counts(self) -> tuple[int, int, int]:
        """Return the number of batches, events and syncs."""
        nodes = self._counting.values()
        syncs = sum(sum(each.counts) for each in self._syncs)
        return sum(node.turns for node in nodes), sum(node.events for node in nodes), syncs


class Nothing:
    """A no-op state machine, which maximizes the share of metrics."""

    def apply(self, command: bytes) -> None:
        """Ignore a command."""


def measure(commands: int, in_flight: int) -> Report:
    """Replicate commands on three nodes with data directories, and count the metric updates."""
    metrics = CountingMetrics()
    with (
        tempfile.TemporaryDirectory() as folder,
        LocalCluster(3, machine=Nothing, metrics=metrics, directory=folder) as cluster,
    ):
        cluster.wait_for_leader(TIMEOUT_S)
        before = metrics.counts()
        began_s = time.process_time()
        feed(cluster, repeat(COMMAND, commands), in_flight, lambda: None)
        took_s = time.process_time() - began_s
        happened = [now - then for now, then in zip(metrics.counts(), before, strict=True)]
    holder = SimpleNamespace(metrics=None)
    off_us = _us(lambda: holder.metrics is not None)
    took_us = [_us(step) for step in _steps()]
    steps = [
        Step(name, count / commands, on_us, off_us)
        for name, count, on_us in zip(("turns", "events", "syncs"), happened, took_us, strict=True)
    ]
    return Report(took_s * 1e6 / commands, steps)


def _steps() -> tuple[Callable[[], object], ...]:
    """Return the metric updates after a batch that appends and commits, after an event, and after a sync."""
    log = SimpleNamespace(last_index=0, commit_index=0, base_index=0)
    node: Any = SimpleNamespace(log=log, leading=log)
    metrics, syncs = NodeMetrics(), Histogram("disk_wal_fsync_duration_seconds")
    event = CampaignWon("n1", 1, ("n1",))

    def turn() -> None:
        log.last_index = log.commit_index = log.last_index + 1
        metrics.after_turn(node, 0.0)

    return turn, lambda: metrics.observe(event), lambda: syncs.observe(0.001)


def _us(step: Callable[[], object]) -> float:
    """Return how long a step takes, in microseconds: the best of several attempts."""
    return min(timeit.repeat(step, number=TIMES, repeat=5)) * 1e6 / TIMES


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--commands", type=click.IntRange(min=1), default=10_000, show_default=True, help="Number of commands.")
@click.option(
    "--in-flight", type=click.IntRange(1, 10_000), default=64, show_default=True, help="Number of commands at a time."
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def main(commands: int, in_flight: int, as_json: bool) -> None:
    """Measure the share of a loaded cluster's CPU time that is spent on metrics.

    \b
    Exit codes:
      0  less than 5 %, and less than 1 % when disabled
      1  more
      2  wrong command line
    """
    report = measure(commands, in_flight)
    if as_json:
        steps = {step.name: step._asdict() for step in report.steps}
        shares = {"on_percent": report.on_percent, "off_percent": report.off_percent}
        click.echo(json.dumps({"command_us": report.command_us, **shares, "steps": steps}))
    else:
        _print_report(report, Console(highlight=False))
    sys.exit(0 if report.is_within_bounds else 1)


def _print_report(report: Report, console: Console) -> None:
    table = Table(title=f"A command takes {report.command_us:.1f} µs of processor time at three nodes")
    table.add_column("")
    for name in ("per command", "µs", "µs when off"):
        table.add_column(name, justify="right")
    for step in report.steps:
        table.add_row(step.name, f"{step.per_command:.3f}", f"{step.on_us:.2f}", f"{step.off_us:.3f}")
    console.print(table)
    console.print(
        f"\nMetrics take {report.on_percent:.2f} %, and {report.off_percent:.3f} % while they are off. "
        f"The bounds are {MAX_ON_PERCENT:.0f} % and {MAX_OFF_PERCENT:.0f} %.",
        markup=False,
    )


if __name__ == "__main__":
    main(prog_name="python -m bench.telemetry")
