"""Runs two checkouts in interleaved rounds, and prints their CPU times.

python -m bench.transactions --help
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cached_property, partial
from itertools import count, islice, product
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import click

from quorate.cli.bench.run import BenchmarkFailed
from quorate.cli.options import PathType
from quorate.daemon.local_daemons import free_ports, signals_as_exceptions
from quorate.raft.config import Config

from ..peers.hosts import Host, receive, send
from ..peers.system import home
from .host import CALLERS, STRIDE, TIMEOUT_S

CHECKOUT = Path(__file__).resolve().parents[2]
CALLS_PER_TURN = {1: 30, CALLERS: 6 * CALLERS}  # by callers; so few that both sides meet the same load on the machine
SMALL_SHELF = 1000
MAX_SCANNED = 10_000
POLL_S = 0.05
REST_S = 0.5
LARGE_WORK = (
    "scan all records",
    "edit a tenth of the records",
    "edit all records",
    "edit all models",
    "delete a hundredth of the records",
    "clear the records",
    "sort a list",
    "clear a list",
    "clear a deque",
    "clear a set",
)


class Row(NamedTuple):
    """A time, what it is compared with, and the median of their ratios in each round."""

    name: str
    measured_s: float
    reference_s: float
    ratio: float


def launch(stack: ExitStack, tree: Path, *settings: Any) -> Host:
    """Start a host that imports the Quorate in `tree`."""
    command = [sys.executable, "-P", str(Path(__file__).with_name("host.py")), json.dumps(settings)]
    environment = os.environ | {"PYTHONPATH": str(tree)}
    host = stack.enter_context(Host(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment))
    stack.callback(host.kill)
    return host


def ask(host: Host, *request: Any) -> Any:
    send(host, list(request))
    return receive("Quorate", host, 10 * TIMEOUT_S)["result"]


class Cluster:
    """The members of one checkout. All calls come from the process of the first leader."""

    def __init__(self, stack: ExitStack, tree: Path, members: int, records: int) -> None:
        ports = {f"n{number}": port for number, port in enumerate(free_ports(members), 1)}
        peers = ",".join(f"{name}=127.0.0.1:{port}" for name, port in ports.items())
        folder = stack.enter_context(home())
        self._hosts = [launch(stack, tree, "member", name, peers, str(folder / name)) for name in ports]
        while not (leaders := [host for host in self._hosts if ask(host, "leads")]):
            time.sleep(POLL_S)
        self.ask = partial(ask, leaders[0])
        self.ask("fill", "fill_records", "orders", records)
        self.ask("fill", "fill_records", "models", records // 10)
        self.wait_until_idle()
        self._present = (turn * STRIDE % records for turn in count())
        self._absent = count(records)

    def wait_until_idle(self) -> None:
        """Let the snapshots and size measurements that a fill has caused finish."""
        while self.cpu_s("rest", REST_S) > REST_S / 10:
            pass

    def cpu_s(self, *request: Any) -> float:
        """Return the CPU time that all members need for a request."""
        before_s = sum(ask(host, "cpu_s") for host in self._hosts)
        self.ask(*request)
        return float(sum(ask(host, "cpu_s") for host in self._hosts) - before_s)

    def write_s(self, method: str, refusing: bool, callers: int) -> float:
        numbers = list(islice(self._present if method == "change" else self._absent, CALLS_PER_TURN[callers]))
        if method == "delete":
            self.ask("write", "insert", numbers, False, CALLERS)
        return self.cpu_s("write", method, numbers, refusing, callers) / len(numbers)

    def write_item_s(self, size: int, container: str) -> float:
        return self.cpu_s("write_items", size, container, CALLS_PER_TURN[1]) / CALLS_PER_TURN[1]


def interleaved(name: str, measured: Callable[[], float], reference: Callable[[], float], rounds: int) -> Row:
    """Run two measurements in each round, and swap their order from one round to the next."""
    turns = []
    for number in range(rounds):
        order = (reference, measured) if number % 2 else (measured, reference)
        times_s = {each: each() for each in order}
        turns.append((times_s[measured], times_s[reference], times_s[measured] / times_s[reference]))
    return Row(name, *map(median, zip(*turns, strict=True)))


class Run:
    """The parts of the benchmark. Each process starts when a part first needs it."""

    def __init__(self, stack: ExitStack, tree: Path, members: int, records: int, rounds: int) -> None:
        self._stack = stack
        self._tree = tree
        self._members = members
        self._records = records
        self._rounds = rounds

    @cached_property
    def _ours(self) -> Cluster:
        return Cluster(self._stack, CHECKOUT, self._members, self._records)

    @cached_property
    def _theirs(self) -> Cluster:
        return Cluster(self._stack, self._tree, self._members, self._records)

    @cached_property
    def _with_shelves(self) -> Cluster:
        for size in (SMALL_SHELF, self._records):
            self._ours.ask("fill", "fill_shelf", size, size)
        self._ours.wait_until_idle()
        return self._ours

    def writes(self) -> Iterator[Row]:
        for refusing, callers, method in product((False, True), CALLS_PER_TURN, ("change", "insert", "delete")):
            name = f"{method}, {callers} in flight{', a third refused' if refusing else ''}"
            sides = [partial(each.write_s, method, refusing, callers) for each in (self._ours, self._theirs)]
            yield interleaved(name, sides[0], sides[1], self._rounds)

    def reads(self) -> Iterator[Row]:
        scanned = min(MAX_SCANNED, self._records // 10)
        for field, record in (("orders", "order"), ("models", "model")):
            for name, *request in (
                (f"read one of the {field}", record, [1], 500),
                (f"scan {scanned:,} {field}", "scan", [field, scanned], 3),
                (f"get {scanned:,} {field} by key", "look_up", [field, scanned], 3),
            ):
                ours, theirs = (partial(each.ask, "read", *request) for each in (self._ours, self._theirs))
                yield interleaved(name, ours, theirs, self._rounds)

    def nested(self) -> Iterator[Row]:
        for container in ("dict", "list", "deque", "set", "heap"):
            write_s = partial(self._with_shelves.write_item_s, container=container)
            yield interleaved(container, partial(write_s, self._records), partial(write_s, SMALL_SHELF), self._rounds)

    def stalls(self) -> Iterator[Row]:
        limit_s = Config().election_timeout_ms / 2000
        for work, (call, method) in product(LARGE_WORK, [("refusal", "refuse_after"), ("query", "ask_after")]):
            stall_s = self._with_shelves.ask("stall", method, work)
            yield Row(f"{call}: {work}", stall_s, limit_s, stall_s / limit_s)

    def states(self) -> Iterator[Row]:
        records = self._records // 10
        hosts = [launch(self._stack, tree, "machine", records) for tree in (CHECKOUT, self._tree)]
        for method, field in product(("snapshot", "restore"), ("orders", "baskets")):
            ours, theirs = (partial(ask, host, method, field) for host in hosts)
            yield interleaved(f"{method} {records:,} {field}", ours, theirs, 1 + self._rounds // 10)
        for field in ("orders", "models"):
            ours, theirs = (partial(ask, host, "construct", field, 2000) for host in hosts)
            yield interleaved(f"construct one of the {field}", ours, theirs, self._rounds)


PARTS = {"writes": Run.writes, "reads": Run.reads, "nested": Run.nested, "stalls": Run.stalls, "states": Run.states}


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("parts", nargs=-1, type=click.Choice(list(PARTS)))
@click.option("--tree", type=PathType(exists=True, file_okay=False), default=CHECKOUT, metavar="DIR",
              help="The checkout to compare with; by default this one, which shows the noise.")  # fmt: skip
@click.option("--records", type=click.IntRange(min=2 * SMALL_SHELF), default=1_000_000, show_default=True)
@click.option("--members", type=click.IntRange(min=1), default=1, show_default=True)
@click.option("--rounds", type=click.IntRange(min=1), default=40, show_default=True)
@signals_as_exceptions()
def main(parts: tuple[str, ...], tree: Path, records: int, members: int, rounds: int) -> None:
    """Measure the CPU time of a typed machine's calls. Each line has two times in µs, and their ratio.

    Orders are flat dataclasses, models are the same with pydantic, and each basket has a list, a dict and a set.

    \b
    Parts (by default, all):
      writes  small commands through `Member`, this checkout : the other
      reads   local reads, this checkout : the other
      nested  a write to one item of a container, --records items : 1,000
      stalls  the loop's longest stall in a large call : half an election timeout
      states  snapshots, restores and constructors, this checkout : the other
    """
    if not (tree / "quorate" / "__init__.py").exists():
        raise click.BadParameter("is not a checkout of Quorate", param_hint="--tree")
    with ExitStack() as stack:
        run = Run(stack, tree.resolve(), members, records, rounds)
        try:
            for part in parts or PARTS:
                for name, measured_s, reference_s, ratio in PARTS[part](run):
                    click.echo(f"{part:8}{name:44}{1e6 * measured_s:14,.2f}{1e6 * reference_s:14,.2f}{ratio:8.2f}")
        except BenchmarkFailed as error:
            raise click.ClickException(str(error)) from None


if __name__ == "__main__":
    main(prog_name="python -m bench.transactions")
