"""Measures the overhead of typed commands over an equivalent state machine that parses bytes itself.

python -m bench.typed --help

Both run on in-process clusters of three nodes. The runs are interleaved, because the host's speed varies. The clusters
keep their data in memory and are CPU-bound, so CPU time per command is the inverse of throughput.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable
from statistics import median
from typing import Any

import click
import gevent
from rich.console import Console

from actors import LocalCluster
from quorate.typed import Machine, command

MAX_PERCENT = 10.0
TIMEOUT_S = 60.0
NAMES = 100


class TypedCounters(Machine):
    """Counters with typed commands."""

    counts: dict[str, int]

    @command
    def add(self, name: str, by: int = 1) -> int:
        self.counts[name] = self.counts.get(name, 0) + by
        return self.counts[name]


class Counters:
    """The same counters with raw commands such as b"visits 1"."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}

    def apply(self, command: bytes) -> int:
        name, by = command.decode().split(" ")
        self.counts[name] = self.counts.get(name, 0) + int(by)
        return self.counts[name]


def by_bytes(cluster: LocalCluster) -> Callable[[int], object]:
    """Return a function that increments a counter with a raw command."""
    return lambda number: cluster.propose(f"visits-{number % NAMES} 1".encode(), TIMEOUT_S)


def by_types(cluster: LocalCluster) -> Callable[[int], object]:
    """Return a function that increments a counter with a typed command."""
    counters = TypedCounters.on(cluster)
    return lambda number: counters.add(f"visits-{number % NAMES}", 1, timeout=TIMEOUT_S)


def measure(machine: Callable[[], Any], calls: Callable[[LocalCluster], Any], commands: int, in_flight: int) -> float:
    """Return the CPU time per command, in microseconds."""
    numbers = iter(range(commands))
    with LocalCluster(3, machine=machine) as cluster:
        cluster.wait_for_leader(TIMEOUT_S)
        call = calls(cluster)
        call(0)  # opens the session

        def work() -> None:
            for number in numbers:
                call(number)

        began_s = time.process_time()
        gevent.joinall([gevent.spawn(work) for _ in range(in_flight)], raise_error=True)
        return (time.process_time() - began_s) * 1e6 / commands


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--rounds", type=click.IntRange(min=1), default=15, show_default=True, help="Turns of each machine.")
@click.option("--commands", type=click.IntRange(min=1), default=5_000, show_default=True, help="Commands in a turn.")
@click.option(
    "--in-flight", type=click.IntRange(1, 1000), default=64, show_default=True, help="Number of commands at a time."
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def main(rounds: int, commands: int, in_flight: int, as_json: bool) -> None:
    """Measure how much throughput typed commands cost.

    \b
    Exit codes:
      0  at most 10 %
      1  more
      2  wrong command line
    """
    turns = [
        (measure(Counters, by_bytes, commands, in_flight), measure(TypedCounters, by_types, commands, in_flight))
        for _ in range(rounds)
    ]
    bytes_us, typed_us = (median(column) for column in zip(*turns, strict=True))
    percent = 100 * (1 - median(plain / typed for plain, typed in turns))
    if as_json:
        click.echo(json.dumps({"bytes_us": bytes_us, "typed_us": typed_us, "percent": percent}))
    else:
        Console(highlight=False).print(
            f"A command takes {typed_us:.1f} µs of processor time with types, and {bytes_us:.1f} µs with bytes.\n"
            f"Types take {percent:.1f} % of the throughput. The bound is {MAX_PERCENT:.0f} %.",
            markup=False,
        )
    sys.exit(0 if percent <= MAX_PERCENT else 1)


if __name__ == "__main__":
    main(prog_name="python -m bench.typed")
