"""Compares the work queue with Dramatiq on Redis, and measures what waiting workers and idle queues cost."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from importlib.util import find_spec
from statistics import median
from typing import Any

from quorate.daemon.local_daemons import LOCALHOST, free_ports

from . import hosts
from .comparison import Show
from .jobs_host import IDLE_QUEUES, IDLE_SCHEDULES, TIMEOUT_S, Figures
from .report import table
from .system import home

INSTALL = "apt install redis-server; pip install 'dramatiq[redis]' hiredis"
HOST = "bench.peers.jobs_host"
SYNCED = ("--appendonly", "yes", "--appendfsync", "always")
PREFETCH = 128  # with few workers, Dramatiq's default of two jobs for each is what limits it
OURS = {"one": "one member", "three": "three members, at the leader", "follower": "three members, at a follower"}
THEIRS = {
    "synced-redis": "Dramatiq, synced Redis",
    "default-redis": "Dramatiq, default Redis",
    "prefetch": f"Dramatiq, synced Redis with prefetch {PREFETCH}",
}
CASES = (*OURS, *THEIRS, "waiting", "idle")
DEFAULT_CASES = tuple(case for case in CASES if case != "follower")
PRODUCERS = (8, 32)  # each waits for its put, so a few cannot keep many workers busy
FEW_WORKERS = 8
MANY_WORKERS = 1000
# How long each kind of measurement takes, in multiples of `--seconds`.
THROUGHPUT_TIMES = 1.5
WAITING_TIMES = 0.5
IDLE_TIMES = 10

Section = tuple[str, Any, Iterator[str]]


def is_installed() -> bool:
    return bool(shutil.which("redis-server") and find_spec("dramatiq") and find_spec("redis"))


def measure(cases: Sequence[str], workers: list[int], rounds: int, seconds: float, show: Show) -> Iterator[Section]:
    """Measure some of the `CASES`, and yield the name, the JSON object and the lines of each table."""
    if systems := [case for case in cases if case in OURS or (case in THEIRS and is_installed())]:
        for count in workers:
            for producers in PRODUCERS if count >= max(PRODUCERS) else PRODUCERS[:1]:
                yield _throughput(systems, count, producers, rounds, THROUGHPUT_TIMES * seconds, show)
    if "waiting" in cases:
        yield _waiting(rounds, WAITING_TIMES * seconds, show)
    if "idle" in cases:
        yield _idle(IDLE_TIMES * seconds, show)


def _throughput(systems: list[str], workers: int, producers: int, rounds: int, seconds: float, show: Show) -> Section:
    request = ["throughput", workers, producers, seconds]
    runs = {
        "one": partial(_on_quorate, request),
        "three": partial(_on_quorate, request, members=3),
        "follower": partial(_on_quorate, request, members=3, at_follower=True),
        "synced-redis": partial(_on_dramatiq, request, *SYNCED),
        "default-redis": partial(_on_dramatiq, request),
    }
    if 2 * workers < PREFETCH:
        runs["prefetch"] = partial(_on_dramatiq, request, *SYNCED, prefetch=PREFETCH)
    rates = _interleaved({name: runs[name] for name in systems if name in runs}, "rate", rounds, show)
    others = [name for name in rates if name in THEIRS]
    found = {}
    rows = []
    for name, own in rates.items():
        ratios = {other: _ratio(own, rates[other]) for other in others}
        found[name] = {"jobs_per_second": own, "ratios": ratios}
        cells = [f"**{ratio:.2f}**" if name in OURS else "" for ratio in ratios.values()]
        rows.append([(OURS | THEIRS)[name], f"{median(own):,.0f}/s", f"{min(own):,.0f} to {max(own):,.0f}", *cells])
    title = "1 worker" if workers == 1 else f"{workers} workers"
    header = [
        f"{title}, {producers} producers",
        "jobs",
        "range",
        *(f"ratio to {THEIRS[other].removeprefix('Dramatiq, ')}" for other in others),
    ]
    return f"jobs_{workers}_{producers}", found, table(header, rows)


def _waiting(rounds: int, seconds: float, show: Show) -> Section:
    found = {}
    rows = []
    for style in ("worker", "take"):
        runs = {
            f"{count:,} waiting workers": partial(_on_quorate, ["waiting", style, count, seconds], kind="AsyncMember")
            for count in (FEW_WORKERS, MANY_WORKERS)
        }
        few, many = _interleaved(runs, "cpu_ms", rounds, show).values()
        found[style] = {"few_ms": few, "many_ms": many, "ratio": _ratio(many, few)}
        rows.append([f"`{style}`", f"{median(few):.2f} ms", f"{median(many):.2f} ms", f"**{_ratio(many, few):.2f}**"])
    return "jobs_waiting", found, table(["CPU time of a job", *runs, "ratio"], rows)


def _idle(seconds: float, show: Show) -> Section:
    found = {}
    rows = []
    for kind in ("Member", "AsyncMember"):
        show(f"idle queues and schedules, {kind}")
        added = _on_quorate(["idle", seconds], kind=kind)
        found[kind] = added
        rows.append([f"`{kind}`", f"{added['cpu_percent']:.2f} %", f"{added['threads']:,}", f"{added['entries']:,}"])
    title = f"{IDLE_QUEUES:,} idle queues and {IDLE_SCHEDULES} schedules add"
    return "jobs_idle", found, table([title, "share of a core", "threads", f"log entries in {seconds:g} s"], rows)


def _interleaved(
    runs: Mapping[str, Callable[[], Figures]], figure: str, rounds: int, show: Show
) -> dict[str, list[float]]:
    found: dict[str, list[float]] = {name: [] for name in runs}
    order = list(runs)
    for number in range(rounds):
        for name in order:
            show(f"jobs: {name}, round {number + 1} of {rounds}")
            found[name].append(runs[name]()[figure])
        order.reverse()
    return found


def _ratio(these: list[float], those: list[float]) -> float:
    return median(this / that for this, that in zip(these, those, strict=True))


def _on_quorate(request: list[Any], *, kind: str = "Member", members: int = 1, at_follower: bool = False) -> Figures:
    """Have one process of a fresh cluster measure something."""
    peers = {f"n{number}": f"{LOCALHOST}:{port}" for number, port in enumerate(free_ports(members), 1)}
    common: dict[str, Any] = {"peers": peers}
    if members == 1:
        common["election_timeout_ms"] = 500  # this only shortens its start
    with home() as folder:
        settings = [[kind, {**common, "name": name, "data_dir": str(folder / name)}] for name in peers]
        with hosts.start("Quorate", HOST, settings, folder) as cluster:
            return _ask(cluster, cluster.follower() if at_follower else cluster.leader(), request)


def _on_dramatiq(request: list[Any], *options: str, prefetch: int | None = None) -> Figures:
    """Have Dramatiq measure something, on a fresh Redis with these options."""
    (port,) = free_ports(1)
    settings = {"host": LOCALHOST, "port": port, "prefetch": prefetch}
    with home() as folder:
        command = ["redis-server", "--bind", LOCALHOST, "--port", str(port), "--dir", str(folder), *options]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True) as redis:
            try:
                with hosts.start("Dramatiq", HOST, [["Dramatiq", settings]], folder) as one:
                    return _ask(one, one.leader(), request)
            finally:
                redis.kill()


def _ask(cluster: hosts.Hosts, host: hosts.Host, request: list[Any]) -> Figures:
    seconds = request[-1]
    figures: Figures = cluster.ask(host, request, 2 * (seconds + TIMEOUT_S))
    return figures
