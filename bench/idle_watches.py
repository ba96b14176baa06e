"""Measures what waiting watches on other keys add to the cost of a write.

python -m bench.idle_watches --help

An in-process member and its clients share the CPU time, so progress responses count on both sides. The runs are
interleaved, because the host's speed varies.
"""

from __future__ import annotations

import json
import sys
import time
from statistics import median

import click
import gevent

from actors import LocalCluster
from raft.machines import kv_commands

from .load import TIMEOUT_S, feed

MAX_RATIO = 1.15
IN_FLIGHT = 64


def measure(watches: int, writes: int) -> float:
    """Return the CPU time per write in microseconds. Half of the watches are on keys, and half on prefixes."""
    with LocalCluster(1) as cluster:
        cluster.wait_for_leader(TIMEOUT_S)
        waiting = [
            cluster.watch(prefix=f"config/{number}/") if number % 2 else cluster.watch(f"jobs/{number}/owner")
            for number in range(watches)
        ]
        readers = [gevent.spawn(watch.next) for watch in waiting]
        gevent.idle()
        commands = (kv_commands.put(b"jobs/%d" % number, b"value") for number in range(writes))
        started_s = time.process_time()
        feed(cluster, commands, IN_FLIGHT, lambda: None)
        elapsed_s = time.process_time() - started_s
        for watch in waiting:
            watch.close()
        gevent.joinall(readers, raise_error=True)
    return elapsed_s / writes * 1e6


@click.command(context_settings={"show_default": True})
@click.option("--rounds", type=click.IntRange(min=1), default=5, help="Pairs of runs.")
@click.option("--writes", type=click.IntRange(min=1), default=150_000, help="Writes per run, each to a new key.")
@click.option("--watches", type=click.IntRange(1, 4096), default=1000, help="Watches to compare with one.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def main(rounds: int, writes: int, watches: int, as_json: bool) -> None:
    """Compare the CPU time of a write beside one and beside many unrelated watches.

    \b
    Exit codes:
      0  at most 1.15 times as much
      1  more
      2  usage error
    """
    pairs = [(measure(1, writes), measure(watches, writes)) for _ in range(rounds)]
    one_us, many_us = (median(column) for column in zip(*pairs, strict=True))
    ratio = median(many / one for one, many in pairs)
    if as_json:
        click.echo(json.dumps({"one_us": one_us, "many_us": many_us, "ratio": ratio}))
    else:
        click.echo(f"A write takes {one_us:.1f} µs beside one watch, and {many_us:.1f} µs beside {watches:,}.")
        click.echo(f"The median ratio is {ratio:.2f}; the bound is {MAX_RATIO}.")
    sys.exit(0 if ratio <= MAX_RATIO else 1)


if __name__ == "__main__":
    main(prog_name="python -m bench.idle_watches")
