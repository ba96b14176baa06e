"""Compares a cluster with the no-consensus baseline (the floor): the same writes, interleaved, on the same disk.

    python -m bench.cluster --rounds 3 --json

The floor is the cost of the same writes in ZeroMQ, msgpack and the disk, without any consensus (see `floor.py`). Only
the ratio is meaningful; the absolute numbers depend on the machine. `bench.peers` adds other systems.
"""

from __future__ import annotations

import json
from typing import Any

import click
from rich.console import Console
from rich.table import Table

from quorate.cli.commands.bench import depths
from quorate.cli.number_range import NumberRange
from quorate.daemon.local_daemons import signals_as_exceptions

from .peers import floor, quorate
from .peers.comparison import Speeds, in_turns
from .peers.system import VALUE_BYTES, Load, System

CLUSTER, FLOOR = System("cluster", quorate.start), System("floor", floor.start)


def _row(speeds: Speeds) -> dict[str, Any]:
    return {
        "outstanding": speeds.load.outstanding,
        "floor_operations_per_second": round(speeds.rate(FLOOR.name)),
        "floor_p50_ms": round(speeds.p50_ms(FLOOR.name), 3),
        "operations_per_second": round(speeds.rate(CLUSTER.name)),
        "p50_ms": round(speeds.p50_ms(CLUSTER.name), 3),
        "ratio": round(speeds.rate_ratio(FLOOR.name), 3),
        "p50_ratio": round(speeds.p50_ratio(FLOOR.name), 2),
    }


@click.command()
@click.option(
    "--outstanding", callback=depths, default="1,64,512", show_default=True, help="Number of writes in flight."
)
@click.option("--rounds", type=click.IntRange(1), default=3, show_default=True, help="Rounds for each number.")
@click.option("--seconds", type=NumberRange(0.1), default=3.0, show_default=True, help="Duration of each measurement.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@signals_as_exceptions()
def main(outstanding: list[int], rounds: int, seconds: float, as_json: bool) -> None:
    """Compare a cluster of three daemons with the no-consensus baseline."""
    loads = [Load(depth, reads=False) for depth in outstanding]
    rows = [_row(each) for each in in_turns([CLUSTER, FLOOR], loads, rounds, seconds, show=lambda line: None)]
    if as_json:
        click.echo(json.dumps({"value_bytes": VALUE_BYTES, "depths": rows}))
        return
    table = Table(title=f"replicated, synced writes of {VALUE_BYTES} bytes; medians of {rounds} rounds")
    for column in rows[0]:
        table.add_column(column.replace("_", " "), justify="right")
    for row in rows:
        table.add_row(*(f"{value:,}" for value in row.values()))
    Console().print(table)


if __name__ == "__main__":
    main()
