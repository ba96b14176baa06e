"""Measures how long writes pause when the leader is lost, with three local daemons and a client that writes nonstop.

python -m bench.failover --help
"""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any

import click
import gevent
from gevent.pool import Pool
from rich.console import Console
from rich.table import Table

from quorate.cli.options import NumberRange
from quorate.client.client import Client
from quorate.daemon.local_daemons import DaemonProcess, signals_as_exceptions, three
from quorate.raft.config import Config
from quorate.raft.errors import RaftError

TIMEOUT_S = 60.0  # timeout of each step
SETTLED = 100  # acknowledged writes to wait for before and after each failover
READERS = 32  # concurrent reads at the end
ELECTION_TIMEOUT_MS = Config().election_timeout_ms


class Stuck(RaftError):
    """The cluster did not reach the state to be measured in time."""


@dataclass(frozen=True)
class Loss:
    """One failover. `pause_ms` is the longest time without an acknowledged write after the signal."""

    member: str
    successor: str
    pause_ms: float


@dataclass(frozen=True)
class Report:
    """The results of a run.

    Attributes:
        kills, stops: the failovers after SIGKILL and after SIGTERM.
        rolls_ms: the longest pause in each rolling restart.
        lost: keys of acknowledged writes that are missing.
    """

    kills: list[Loss]
    stops: list[Loss]
    rolls_ms: list[float]
    lost: list[str]

    @property
    def median_timeouts(self) -> float | None:
        """The median pause after SIGKILL, in election timeouts; None if there was none."""
        gaps = [loss.pause_ms for loss in self.kills]
        return median(gaps) / ELECTION_TIMEOUT_MS if gaps else None

    def keeps_to(self, kill_timeouts: float, stop_ms: float, roll_ms: float) -> bool:
        """Whether no write was lost and all pauses are within bounds.

        The bounds apply to the median after SIGKILL (in election timeouts), the median after SIGTERM, and the longest
        pause in a rolling restart.
        """
        stops = [loss.pause_ms for loss in self.stops]
        return (
            not self.lost
            and (self.median_timeouts or 0) <= kill_timeouts
            and (not stops or median(stops) <= stop_ms)
            and max(self.rolls_ms, default=0) <= roll_ms
        )

    def as_object(self) -> dict[str, Any]:
        return {
            "election_timeout_ms": ELECTION_TIMEOUT_MS,
            "kills_ms": [round(loss.pause_ms, 1) for loss in self.kills],
            "kill_median_timeouts": None if self.median_timeouts is None else round(self.median_timeouts, 3),
            "stops_ms": [round(loss.pause_ms, 1) for loss in self.stops],
            "rolls_ms": [round(pause_ms, 1) for pause_ms in self.rolls_ms],
            "lost": self.lost,
        }


class _Cluster:
    """Three daemons, and a client that writes one value after another."""

    def __init__(self, folder: Path) -> None:
        self.daemons = three(folder)
        self.client = Client([daemon.client_address for daemon in self.daemons])
        self.acknowledged_s: list[float] = []
        self._writer = gevent.spawn(self._write_on)

    def lose_leader(self, end: Callable[[DaemonProcess], object]) -> Loss:
        """Terminate the leader with `end`, measure the pause, and restart it."""
        leader = self.wait(self.leader)
        self.settle()
        first, begun_s = len(self.acknowledged_s), time.monotonic()
        end(leader)
        wanted = len(self.acknowledged_s) + SETTLED
        self.wait(lambda: len(self.acknowledged_s) > wanted)
        pause_ms = _longest_pause_ms([begun_s, *self.acknowledged_s[first:]])
        successor = self.wait(self.leader)
        leader.start()
        self.wait(self.all_ready)
        return Loss(leader.id, successor.id, pause_ms)

    def roll(self) -> float:
        """Do a rolling restart, and return the longest pause."""
        self.settle()
        first = len(self.acknowledged_s) - 1
        for daemon in self.daemons:
            _stop(daemon)
            daemon.start()
            self.wait(self.all_ready)
        self.settle()
        return _longest_pause_ms(self.acknowledged_s[first:])

    def settle(self) -> None:
        """Wait for some more acknowledged writes."""
        wanted = len(self.acknowledged_s) + SETTLED
        self.wait(lambda: len(self.acknowledged_s) >= wanted)

    def lost(self) -> list[str]:
        """Return the acknowledged writes that are missing."""
        self._writer.kill()
        numbers = range(len(self.acknowledged_s))
        read = Pool(READERS).map(lambda number: self.client.get(f"key {number}", TIMEOUT_S), numbers)
        return [str(number) for number in numbers if read[number] != b"%d" % number]

    def close(self) -> None:
        self._writer.kill()
        self.client.close()
        for daemon in self.daemons:
            daemon.kill()

    def wait(self, condition: Callable[[], Any]) -> Any:
        """Wait until a condition is true, and return its result."""
        until_s = time.monotonic() + TIMEOUT_S
        while not (result := condition()):
            if self._writer.dead:
                raise Stuck(f"the client has stopped writing: {self._writer.exception}")
            if time.monotonic() > until_s:
                raise Stuck(f"the cluster has not recovered within {TIMEOUT_S:g} s")
            gevent.sleep(0.02)
        return result

    def leader(self) -> DaemonProcess | None:
        """Return the running leader with the highest term, if any."""
        terms = {id: node["term"] for id, node in self._nodes().items() if node["role"] == "leader"}
        return next(
            (daemon for daemon in self.daemons if terms and daemon.id == max(terms, key=terms.__getitem__)), None
        )

    def all_ready(self) -> bool:
        return [node["ready"] for node in self._nodes().values()] == [True] * len(self.daemons)

    def _nodes(self) -> dict[str, dict[str, Any]]:
        return {answer.node["id"]: answer.node for answer in self.client.status(1.0) if answer.node is not None}

    def _write_on(self) -> None:
        while True:
            number = len(self.acknowledged_s)
            self.client.put(f"key {number}", str(number), timeout=TIMEOUT_S)
            self.acknowledged_s.append(time.monotonic())


def _longest_pause_ms(moments_s: list[float]) -> float:
    return 1000 * max(later - earlier for earlier, later in pairwise(moments_s))


def measure(kills: int, stops: int, rolls: int, show: Callable[[str], None] = lambda line: None) -> Report:
    """Measure failovers after SIGKILL and SIGTERM, then rolling restarts. `show` receives progress lines."""
    folder = Path(tempfile.mkdtemp(prefix="quorate-failover-"))
    cluster = _Cluster(folder)
    found: dict[str, list[Loss]] = {"SIGKILL": [], "SIGTERM": []}
    try:
        for daemon in cluster.daemons:
            daemon.start()
        cluster.wait(cluster.all_ready)
        for name, count, end in (("SIGKILL", kills, _kill), ("SIGTERM", stops, _stop)):
            for number in range(1, count + 1):
                show(f"{name} for the leader, {number} of {count}")
                found[name].append(cluster.lose_leader(end))
        rolls_ms = []
        for number in range(1, rolls + 1):
            show(f"restarting all members, {number} of {rolls}")
            rolls_ms.append(cluster.roll())
        show("reading everything back")
        return Report(found["SIGKILL"], found["SIGTERM"], rolls_ms, cluster.lost())
    finally:
        cluster.close()
        shutil.rmtree(folder, ignore_errors=True)


def _kill(daemon: DaemonProcess) -> None:
    daemon.kill()


def _stop(daemon: DaemonProcess) -> None:
    if (code := daemon.stop(TIMEOUT_S)) != 0:
        raise Stuck(f"{daemon.id} has ended with {code} on SIGTERM")


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--kills", type=click.IntRange(0, 1000), default=20, show_default=True, help="Leaders to end by SIGKILL.")
@click.option("--stops", type=click.IntRange(0, 1000), default=5, show_default=True, help="Leaders to end by SIGTERM.")
@click.option(
    "--rolls", type=click.IntRange(0, 1000), default=3, show_default=True, help="Restarts of all three members."
)
@click.option(
    "--kill-bound",
    type=NumberRange(min=0),
    default=0.5,
    show_default=True,
    help="Maximum median pause after SIGKILL, in election timeouts.",
)
@click.option(
    "--stop-bound",
    type=NumberRange(min=0),
    default=100.0,
    show_default=True,
    help="Maximum median pause after SIGTERM, in milliseconds.",
)
@click.option(
    "--roll-bound",
    type=NumberRange(min=0),
    default=500.0,
    show_default=True,
    help="Maximum pause during restarts of all members, in milliseconds.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object instead of a table.")
@signals_as_exceptions()
def main(
    kills: int, stops: int, rolls: int, kill_bound: float, stop_bound: float, roll_bound: float, as_json: bool
) -> None:
    """Measure how long writes pause when three daemons lose their leader.

    \b
    Exit codes:
      0  all pauses are within their bounds, and no acknowledged write is lost
      1  otherwise
    """
    console = Console(stderr=True, highlight=False)
    try:
        with console.status("starting three daemons") as status:
            report = measure(kills, stops, rolls, status.update)
    except RaftError as error:
        console.print(f"bench.failover: {error}", style="bold red")
        sys.exit(1)
    passed = report.keeps_to(kill_bound, stop_bound, roll_bound)
    if as_json:
        print(json.dumps({"passed": passed, **report.as_object()}))
    else:
        _print(report)
        print(
            "within the bounds" if passed else f"NOT within the bounds, or lost: {', '.join(report.lost) or 'nothing'}"
        )
    sys.exit(not passed)


def _print(report: Report) -> None:
    table = Table("cause", "times", "shortest", "median", "longest", title="pause in acknowledged writes")
    kills, stops = ([loss.pause_ms for loss in losses] for losses in (report.kills, report.stops))
    for name, gaps in (("SIGKILL", kills), ("SIGTERM", stops), ("restart of all members", report.rolls_ms)):
        if gaps:
            table.add_row(name, str(len(gaps)), *(f"{each(gaps):,.0f} ms" for each in (min, median, max)))
    Console(highlight=False).print(table)
    if report.median_timeouts is not None:
        print(f"SIGKILL: median of {report.median_timeouts:.2f} election timeouts of {ELECTION_TIMEOUT_MS} ms")


if __name__ == "__main__":
    main()
