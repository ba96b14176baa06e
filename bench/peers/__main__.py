"""Compares Quorate with etcd, PySyncObj and Dramatiq in interleaved runs.

python -m bench.peers --help
"""

from __future__ import annotations

import json
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from functools import partial
from itertools import chain
from pathlib import Path
from types import ModuleType
from typing import Any, TypeVar

import click
from rich.console import Console

from quorate.cli.bench.run import BenchmarkFailed
from quorate.cli.commands.bench import depths
from quorate.cli.options import NumberRange, PathType
from quorate.daemon.local_daemons import signals_as_exceptions
from quorate.raft.errors import RaftError

from . import embedded, etcd, floor, gateways, jobs, pysyncobj, quorate, report
from .comparison import Show, Speeds, in_turns
from .system import VALUE_BYTES, Footprint, Growth, Load, System, home
from .typed import run as typed

DEFAULT_PARTS = ("writes", "reads", "unsynced", "failover", "idle", "embedded", "gateway")
PARTS = (*DEFAULT_PARTS, "growth", "jobs", "typed")
FAILED, INTERRUPTED = 1, 130
QUORATE, ETCD, PYSYNCOBJ = "Quorate", "etcd", "PySyncObj"
MEMBER, LOCAL, CLIENT = "Member", "member.local", "Client"
GROWING = 512  # writes in flight while a cluster grows
FEWEST_KEYS = 20_000  # a tenth of them is timed, which must be several times the writes in flight
SLOWEST_RATE = 500  # a slower cluster counts as stuck
IDLE_TIMES = 5  # an idle member uses little CPU, so it is measured for longer

T = TypeVar("T")


class Peers:
    """Runs the parts of the comparison. `client` is etcd's load generator, or None if etcd is not installed."""

    def __init__(self, client: str | None, rounds: int, show: Show) -> None:
        self._client = client
        self._rounds = rounds
        self._show = show

    def synced(self, loads: list[Load], seconds: float) -> list[Speeds]:
        """Compare Quorate, etcd and the floor, which sync every write."""
        systems = [System(QUORATE, quorate.start)]
        if self._client:
            systems.append(System(ETCD, partial(etcd.start, self._client)))
        systems.append(System(report.FLOOR, floor.start, reads=False))
        return in_turns(systems, loads, self._rounds, seconds, self._show)

    def unsynced(self, loads: list[Load], seconds: float) -> list[Speeds]:
        """Compare Quorate with the faster configuration of PySyncObj; neither syncs."""
        systems = [System(QUORATE, partial(quorate.start, "--sync", "never")), *_pysyncobj()]
        found = in_turns(systems, loads, self._rounds, seconds, self._show)
        return [_beside_best(QUORATE, each) for each in found]

    def embedded_unsynced(self, loads: list[Load], seconds: float) -> dict[str, list[Speeds]]:
        """Compare each class of embedded member with the faster configuration of PySyncObj; none of them syncs."""
        systems = [System(name, partial(embedded.start, name, sync="never")) for name in embedded.CLASSES]
        found = in_turns([*systems, *_pysyncobj()], loads, self._rounds, seconds, self._show)
        return {name: [_beside_best(name, each) for each in found] for name in embedded.CLASSES}

    def embedded_blocking(self, seconds: float) -> Speeds:
        """Compare a blocking `put` with PySyncObj's blocking call; both cross threads, and neither syncs."""
        systems = [
            System(MEMBER, partial(embedded.start, MEMBER, sync="never")),
            System(PYSYNCOBJ, partial(pysyncobj.start, pysyncobj.AT_ONCE, blocks=True)),
        ]
        (speeds,) = in_turns(systems, [Load(1, reads=False)], self._rounds, seconds, self._show)
        return speeds

    def embedded_synced(self, seconds: float) -> tuple[Speeds, Speeds, Speeds, list[list[Footprint]]]:
        """Measure `Member` with default settings: single requests beside etcd, local reads, and idle members."""
        writes = Speeds(Load(1, reads=False), {MEMBER: []} | ({ETCD: []} if self._client else {}))
        linearizable = Speeds(Load(1, reads=True), {name: [] for name in writes.found})
        reads = Speeds(Load(1, reads=True), {LOCAL: [], CLIENT: []})
        footprints = []
        for number in range(self._rounds):
            self._show(f"{MEMBER}, synced, round {number + 1} of {self._rounds}")
            with embedded.start(MEMBER, serves_clients=True) as members:
                footprints.append(members.idle(IDLE_TIMES * seconds))
                reads.found[LOCAL].append(members.measure(reads.load, seconds, is_local=True))
                reads.found[CLIENT].append(members.measure_client(reads.load, seconds))
                for each in (writes, linearizable):
                    each.found[MEMBER].append(members.measure(each.load, seconds))
            if self._client:
                with etcd.start(self._client) as cluster:
                    for each in (writes, linearizable):
                        each.found[ETCD].append(cluster.measure(each.load, seconds))
        return writes, linearizable, reads, footprints

    def gateways(self, seconds: float) -> Speeds:
        """Compare synced puts through the HTTP gateways of Quorate and etcd."""
        systems = [System(QUORATE, gateways.start_quorate)]
        if self._client:
            systems.append(System(ETCD, partial(gateways.start_etcd, self._client)))
        (speeds,) = in_turns(systems, [gateways.LOAD], self._rounds, seconds, self._show)
        return speeds

    def pauses_ms(self) -> dict[str, list[float]]:
        """Measure how long writes pause after `kill -9` of the leader."""
        found: dict[str, list[float]] = {QUORATE: []} | ({ETCD: []} if self._client else {})
        for number in range(self._rounds):
            self._show(f"loss of a leader, {number + 1} of {self._rounds}")
            found[QUORATE].append(quorate.pause_ms())
            if self._client:
                with etcd.start(self._client) as cluster:
                    found[ETCD].append(cluster.pause_ms())
        return found

    def idle(self, seconds: float) -> dict[str, list[list[float]]]:
        """Measure each member's CPU usage without clients."""
        return self._in_turns("idle", lambda cluster: sorted(cluster.idle(seconds)))

    def growth(self, keys: int) -> dict[str, list[Growth]]:
        timeout_s = 60 + keys / SLOWEST_RATE
        return self._in_turns(f"{keys:,} new keys", lambda cluster: cluster.grow(keys, GROWING, timeout_s))

    def _in_turns(self, what: str, measure: Callable[[quorate.Quorate | etcd.Etcd], T]) -> dict[str, list[T]]:
        """In each round, measure a fresh Quorate cluster and a fresh etcd cluster."""
        starts: dict[str, Callable[[], AbstractContextManager[quorate.Quorate | etcd.Etcd]]] = {QUORATE: quorate.start}
        if self._client:
            starts[ETCD] = partial(etcd.start, self._client)
        found: dict[str, list[T]] = {name: [] for name in starts}
        for number in range(self._rounds):
            for name, start in starts.items():
                self._show(f"{name}, {what}, round {number + 1} of {self._rounds}")
                with start() as cluster:
                    found[name].append(measure(cluster))
        return found


def _pysyncobj() -> list[System]:
    """Return the configurations of PySyncObj, if it is installed."""
    settings: dict[str, dict[str, Any]] = {"at once": pysyncobj.AT_ONCE, "in batches": pysyncobj.IN_BATCHES}
    systems = [System(f"{PYSYNCOBJ} {name}", partial(pysyncobj.start, each)) for name, each in settings.items()]
    return systems if pysyncobj.is_installed() else []


def _beside_best(name: str, speeds: Speeds) -> Speeds:
    """Keep only the system `name` and the fastest configuration of PySyncObj."""
    settings = [each for each in speeds.found if each.startswith(PYSYNCOBJ)]
    best = {PYSYNCOBJ: speeds.found[max(settings, key=speeds.rate)]} if settings else {}
    return Speeds(speeds.load, {name: speeds.found[name], **best})


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("parts", nargs=-1, type=click.Choice(PARTS))
@click.option("--outstanding", callback=depths, default="1,64,512", show_default=True, metavar="N,...",
              help="Number of requests in flight; one measurement for each number.")  # fmt: skip
@click.option("--rounds", type=click.IntRange(1, 100), default=5, show_default=True,
              help="Turns of each system; medians are shown.")  # fmt: skip
@click.option("--seconds", type=NumberRange(0.1, 60), default=1.0, show_default=True,
              help="Duration of each measurement, after a warm-up of a fifth of that.")  # fmt: skip
@click.option("--keys", type=click.IntRange(FEWEST_KEYS, 100_000_000), default=1_000_000, show_default=True,
              help="Number of new keys for growth.")  # fmt: skip
@click.option("--workers", callback=depths, default="1,64", show_default=True, metavar="N,...",
              help="Number of worker threads for jobs; one measurement for each number.")  # fmt: skip
@click.option("--case", "cases", type=click.Choice(jobs.CASES), multiple=True, default=jobs.DEFAULT_CASES,
              help="Measure only this case of jobs; repeatable.  [default: all but follower]")  # fmt: skip
@click.option("--records", type=click.IntRange(typed.MIN_RECORDS, 100_000_000), multiple=True, metavar="N",
              help="Run typed only with this many dataclasses; repeatable.")  # fmt: skip
@click.option("--models", type=click.IntRange(typed.MIN_RECORDS, 100_000_000), multiple=True, metavar="N",
              help="Run typed only with this many pydantic models; repeatable.")  # fmt: skip
@click.option("--phase", "phases", type=click.Choice(typed.PHASES), multiple=True, default=typed.PHASES,
              help="Run only this phase of typed, and those that it needs; repeatable.")  # fmt: skip
@click.option("--explain", is_flag=True,
              help="For typed, show the stack of each phase's longest stall, errors, and warnings.")  # fmt: skip
@click.option("--dir", "folder", type=PathType(exists=True, file_okay=False), metavar="DIR",
              help="Directory for all data; its disk is measured.  "
                   "[default: the directory for temporary files]")  # fmt: skip
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@signals_as_exceptions()
def main(
    parts: tuple[str, ...],
    outstanding: list[int],
    rounds: int,
    seconds: float,
    keys: int,
    workers: list[int],
    cases: tuple[str, ...],
    records: tuple[int, ...],
    models: tuple[int, ...],
    phases: tuple[str, ...],
    explain: bool,
    folder: Path | None,
    as_json: bool,
) -> None:
    """Compare Quorate with etcd, PySyncObj and Dramatiq in interleaved runs.

    Each system runs as three processes. The load comes from a client process or, for a library, from the leader's
    process. Only ratios within one run are meaningful: absolute numbers depend on the machine.

    \b
      writes    synced writes, compared with etcd and with the same writes without consensus
      reads     linearizable reads, compared with etcd
      unsynced  writes that are not synced, compared with PySyncObj
      failover  the pause in writes after `kill -9` of the leader, compared with etcd
      idle      the CPU usage of idle members, compared with etcd
      embedded  members inside a program: writes and reads at the leader, local reads, and the cost of an idle member
      gateway   synced puts over 64 HTTP connections, compared with etcd's JSON gateway
      growth    a million new keys, compared with etcd; minutes for each round, so only when named
      jobs      the work queue, compared with Dramatiq on one Redis, and its idle costs; minutes, so only when named
      typed     a typed machine with up to a million records: stalls, pauses and memory; minutes, so only when named

    \b
    Exit codes:
      0    all measurements succeeded
      1    one failed
      2    wrong command line
      130  interrupted
    """
    if folder:
        tempfile.tempdir = str(folder)
    console = Console(stderr=True, highlight=False)
    answer: dict[str, Any] = {"value_bytes": VALUE_BYTES, "rounds": rounds, "seconds": seconds}
    try:
        with home() as programs, console.status("starting") as status:
            sections = []
            if not parts or set(parts) - {"jobs", "typed"}:
                peers = Peers(_client(programs, console), rounds, status.update)
                sections.append(_measure(peers, parts or DEFAULT_PARTS, outstanding, seconds, keys))
            if "jobs" in parts:
                _report_if_missing("Dramatiq", jobs, console)
                sections.append(jobs.measure(cases, workers, rounds, seconds, status.update))
            if "typed" in parts:
                sizes = typed.sizes_of(records, models)
                sections.append(typed.measure(sizes, phases, rounds, status.update, explains=explain))
            for name, found, lines in chain(*sections):
                answer[name] = found
                if not as_json:
                    print(*lines, "", sep="\n", flush=True)
    except (BenchmarkFailed, RaftError) as error:
        console.print(f"bench.peers: {error}", style="bold red", markup=False)
        sys.exit(FAILED)
    except KeyboardInterrupt:
        console.print("bench.peers: interrupted")
        sys.exit(INTERRUPTED)
    if as_json:
        print(json.dumps(answer))


def _client(programs: Path, console: Console) -> str | None:
    """Build etcd's load generator if possible, and print how to install any missing system."""
    for name, module in ((ETCD, etcd), (PYSYNCOBJ, pysyncobj), ("The gateway", gateways)):
        _report_if_missing(name, module, console)
    return etcd.build(programs) if etcd.is_installed() else None


def _report_if_missing(name: str, module: ModuleType, console: Console) -> None:
    if not module.is_installed():
        console.print(f"{name} is left out. To install it: {module.INSTALL}", markup=False, soft_wrap=True)


def _measure(
    peers: Peers, parts: Sequence[str], outstanding: list[int], seconds: float, keys: int
) -> Iterator[tuple[str, Any, Iterator[str]]]:
    """Measure the parts, and yield the name, the JSON object and the lines of each."""
    if kinds := [name for name in ("writes", "reads") if name in parts]:
        loads = [Load(depth, name == "reads") for name in kinds for depth in outstanding]
        found = peers.synced(loads, seconds)
        for name in kinds:
            speeds = [each for each in found if each.load.reads == (name == "reads")]
            yield name, [each.as_object() for each in speeds], report.of_speeds(name, speeds)
    if "unsynced" in parts:
        speeds = peers.unsynced([Load(depth, reads=False) for depth in outstanding], seconds)
        yield "unsynced", [each.as_object() for each in speeds], report.of_speeds("unsynced writes", speeds)
    if "failover" in parts:
        pauses_ms = peers.pauses_ms()
        yield "failover", pauses_ms, report.of_pauses(pauses_ms)
    if "idle" in parts:
        percents = peers.idle(IDLE_TIMES * seconds)
        yield "idle", percents, report.of_idle(percents)
    if "embedded" in parts:
        yield from _measure_embedded(peers, outstanding, seconds)
    if "gateway" in parts and gateways.is_installed():
        puts = peers.gateways(seconds)
        costs = gateways.costs(puts)
        yield "gateway", puts.as_object() | {"costs": costs}, report.of_gateways(puts, costs)
    if "growth" in parts:
        grown = peers.growth(keys)
        objects = {name: [each._asdict() for each in rounds] for name, rounds in grown.items()}
        yield "growth", objects, report.of_growth(keys, grown)


def _measure_embedded(peers: Peers, outstanding: list[int], seconds: float) -> Iterator[tuple[str, Any, Iterator[str]]]:
    by_class = peers.embedded_unsynced([Load(depth, reads=False) for depth in outstanding], seconds)
    objects = {name: [each.as_object() for each in speeds] for name, speeds in by_class.items()}
    yield "embedded_unsynced", objects, report.of_classes("unsynced writes", by_class)
    if pysyncobj.is_installed():
        blocking = peers.embedded_blocking(seconds)
        yield "embedded_blocking", blocking.as_object(), report.of_speeds("blocking unsynced writes", [blocking])
    writes, linearizable, reads, footprints = peers.embedded_synced(seconds)
    yield "embedded_writes", writes.as_object(), report.of_speeds("writes", [writes])
    yield "embedded_linearizable", linearizable.as_object(), report.of_speeds("linearizable reads", [linearizable])
    yield "embedded_reads", reads.as_object(), report.of_local_reads(reads)
    rounds = [[each._asdict() for each in members] for members in footprints]
    yield "embedded_idle", rounds, report.of_footprints(footprints)


if __name__ == "__main__":
    main(prog_name="python -m bench.peers")
