"""Prints the table.

python -m bench.features --help
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median

import click

from bench.peers.report import table
from quorate.cli.bench.run import BenchmarkFailed
from quorate.daemon.local_daemons import signals_as_exceptions

from .rows import FEATURES, INTERFACES, ROWS, STORED_KEYS, Process, Row
from .servers import Servers, is_installed

INSTALL = (
    "apt install redis-server etcd-server etcd-client; "
    "pip install '.[django,gateway,limits]' 'dramatiq[redis]' hiredis django-tasks-db"
)
TURN_S = 0.02  # so short that both sides meet the same load on the machine


@dataclass(frozen=True)
class Effort:
    """A cell gets at least `rounds` rounds, and then more until it has had `seconds`."""

    rounds: int
    seconds: float
    has_large_inputs: bool = True


def compare(servers: Servers, row: Row, interface: str, size: int, effort: Effort) -> str:
    """Return a cell of the table: our median time, and the median over the rounds of their time divided by ours."""
    cell = row.cells[interface]
    order = [cell.process, Process.PEER]
    for process in order:
        servers.ask(process, "begin", ROWS.index(row), interface, size)
    rounds: list[dict[Process, float]] = []
    until_s = time.monotonic() + effort.seconds
    while len(rounds) < effort.rounds or time.monotonic() < until_s:
        rounds.append({process: servers.ask(process, "measure", TURN_S) for process in order})
        order.reverse()
    for process in order:
        servers.ask(process, "end")
    ours_ms = 1000 * median(times_s[cell.process] for times_s in rounds)
    speed = median(times_s[Process.PEER] / times_s[cell.process] for times_s in rounds)
    return f"{_two_digits(ours_ms)} ({_two_digits(speed)}×{'†' if cell.is_etcd else ''})"


def measure(rows: list[Row], interfaces: Sequence[str], effort: Effort) -> Iterator[list[str]]:
    """Yield the cells of each row of the table."""
    by_stored_keys: dict[int, list[tuple[Row, int]]] = {}
    for row in rows:
        for size in row.sizes if effort.has_large_inputs else row.sizes[:1]:
            by_stored_keys.setdefault(size if row.unit == STORED_KEYS else 0, []).append((row, size))
    for keys, group in by_stored_keys.items():
        with ExitStack() as stack:
            servers = Servers(stack, keys)
            for row, size in group:
                if row.feature == "start":
                    servers.stop(Process.ASYNC_OWNER)
                cells = [compare(servers, row, each, size, effort) if each in row.cells else "" for each in interfaces]
                yield [f"{row.title}, {size:,} {row.unit}", row.peer, *cells]


def _two_digits(number: float) -> str:
    return f"{float(f'{number:.2g}'):,g}"


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("features", nargs=-1, type=click.Choice(FEATURES))
@click.option("--interface", "interfaces", multiple=True, type=click.Choice(INTERFACES), help="Only these columns.")
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True, help="For each cell, at least.")
@click.option(
    "--seconds", type=click.FloatRange(min=0), default=0.3, show_default=True, help="For each cell, at least."
)
@click.option("--quick", is_flag=True, help="Only check that it works: one round, on the small inputs.")
@signals_as_exceptions()
def main(features: Sequence[str], interfaces: Sequence[str], rounds: int, seconds: float, quick: bool) -> None:
    """Time these features, or all, on three members, interleaved with Redis, etcd, Dramatiq or SQLite."""
    if not is_installed():
        raise click.ClickException(f"a program or library is missing: {INSTALL}")
    for name in [name for name in os.environ if name.startswith(("QUORATE_", "ETCDCTL_"))]:
        del os.environ[name]
    rows = [row for row in ROWS if row.feature in (features or FEATURES)]
    interfaces = interfaces or INTERFACES
    effort = Effort(rounds=1, seconds=0, has_large_inputs=False) if quick else Effort(rounds, seconds)
    try:
        for line in table(["ms (speed)", "beside", *interfaces], measure(rows, interfaces, effort)):
            click.echo(line)
    except BenchmarkFailed as error:
        raise click.ClickException(str(error)) from None


if __name__ == "__main__":
    main(prog_name="python -m bench.features")
