"""Measures the CPU time and the memory of a typed machine's snapshot.

python -m bench.typed_snapshots --help

It uses only the public interface, so it also runs against an earlier release, for comparison.
"""

from __future__ import annotations

import json
import time
import tracemalloc
from dataclasses import dataclass

import click

from quorate.typed import Machine


@dataclass
class Job:
    id: str
    priority: int
    worker: str | None = None


class Jobs(Machine):
    by_id: dict[str, Job]
    waiting: list[Job]


def cpu_seconds(machine: Machine) -> tuple[float, float]:
    """Return for how long a snapshot blocks the member, and how long it takes in total."""
    began_s = time.process_time()
    chunks = machine.snapshot()
    blocked_s = time.process_time() - began_s
    for _ in chunks:
        pass
    return blocked_s, time.process_time() - began_s


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--jobs", type=click.IntRange(min=1), default=100_000, show_default=True, help="Number of dataclasses.")
@click.option("--rounds", type=click.IntRange(min=1), default=5, show_default=True, help="The fastest one counts.")
@click.option("--shared", is_flag=True, help="Keep every dataclass in two fields.")
def main(jobs: int, rounds: int, shared: bool) -> None:
    """Print the cost of one snapshot as JSON."""
    machine = Jobs()
    machine.by_id = {f"job-{number}": Job(f"job-{number}", number % 10) for number in range(jobs)}
    machine.waiting = list(machine.by_id.values()) if shared else []
    blocked_s, total_s = map(min, zip(*[cpu_seconds(machine) for _ in range(rounds)], strict=True))
    tracemalloc.start()
    size_bytes = sum(map(len, machine.snapshot()))
    peak_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    click.echo(json.dumps({"blocked_s": blocked_s, "total_s": total_s, "peak_bytes": peak_bytes, "bytes": size_bytes}))


if __name__ == "__main__":
    main(prog_name="python -m bench.typed_snapshots")
