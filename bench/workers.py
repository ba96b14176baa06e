"""Measures what it costs to share a member between processes.

python -m bench.workers --help
"""

from __future__ import annotations

import json
import mmap
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from statistics import median

import click

from quorate.cli.options import PathType
from quorate.daemon.local_daemons import free_ports, signals_as_exceptions

from .peers.system import home
from .probe import load_average, processor_s, rss_bytes

CHECKOUT = Path(__file__).resolve().parents[1]
CALLS_PER_TURN = {"read": 200, "write": 5}  # so few that both sides meet the same load on the machine
LARGE_BYTES = 10_000_000
POLL_S = 0.05

Figures = Iterator[tuple[str, float]]


class Worker(subprocess.Popen[bytes]):
    """A process that runs `bench/worker.py`."""

    def ask(self, *request: object) -> float:
        assert self.stdin is not None and self.stdout is not None
        with suppress(BrokenPipeError):
            self.stdin.write(" ".join(map(str, request)).encode() + b"\n")
        if not (answer := self.stdout.readline()):
            raise click.ClickException("a worker has failed")
        return float(answer)


class Host:
    """The processes of one member."""

    def __init__(self, stack: ExitStack, tree: Path, *arguments: str) -> None:
        self._stack, self._environment = stack, os.environ | {"PYTHONPATH": str(tree)}
        self._command = [sys.executable, "-P", str(CHECKOUT / "bench" / "worker.py"), *arguments]
        self.owner = self._start()

    def attach(self) -> Worker:
        """Start another process, and have it fetch its copy of the state."""
        worker = self._start()
        worker.ask("leads")
        worker.ask("resume")
        while worker.ask("read", 10) > 5 * self.owner.ask("read", 10):  # it still asks the owner
            time.sleep(POLL_S)
        return worker

    def _start(self) -> Worker:
        worker = Worker(self._command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=self._environment)
        self._stack.enter_context(worker)
        self._stack.callback(worker.kill)
        return worker


@contextmanager
def cluster(size: int, tree: Path = CHECKOUT) -> Iterator[list[Host]]:
    ports = {f"n{number}": port for number, port in enumerate(free_ports(size), 1)}
    peers = ",".join(f"{name}=127.0.0.1:{port}" for name, port in ports.items())
    with home() as folder, ExitStack() as stack:
        hosts = [Host(stack, tree, name, peers, str(folder / name)) for name in ports]
        find(hosts, "leader").owner.ask("resume")
        yield hosts


def find(hosts: list[Host], role: str) -> Host:
    while not (found := [host for host in hosts if host.owner.ask("leads") == (role != "follower")]):
        time.sleep(POLL_S)
    return found[0]


def compare(name: str, worker: Worker, baseline: Worker, rounds: int) -> Figures:
    """Let two processes take turns; yield the first one's times, and the median ratio of adjacent turns."""
    for call, count in CALLS_PER_TURN.items():
        orders = [(worker, baseline), (baseline, worker)] * 20 * rounds
        turns = [{each: each.ask(call, count) for each in order} for order in orders]
        yield f"{name}_{call}_us", 1e6 * median(turn[worker] for turn in turns)
        yield f"{name}_{call}_ratio", median(turn[worker] / turn[baseline] for turn in turns)


def calls(rounds: int) -> Figures:
    with cluster(3) as hosts:
        for role in ("leader", "follower"):
            host = find(hosts, role)
            worker = host.attach()
            yield from compare(role, worker, host.owner, rounds)
            worker.kill()


def idle(rounds: int) -> Figures:
    bare = subprocess.check_output([sys.executable, "-c", "print(open('/proc/self/statm').read())"])
    bare_bytes = int(bare.split()[1]) * mmap.PAGESIZE
    with cluster(3) as hosts:
        pids = [find(hosts, role).attach().pid for role in ("leader", "follower")]
        before_s, seconds = {pid: processor_s(pid) for pid in pids}, 2 * rounds
        time.sleep(seconds)
        yield "cpu_percent", 100 * max(processor_s(pid) - before_s[pid] for pid in pids) / seconds
        yield "added_mb", (max(map(rss_bytes, pids)) - bare_bytes) / 1e6


def takeover(rounds: int, size_bytes: int = 0) -> Figures:
    for size, roles in ((1, ["alone"]), (3, ["follower", "leader"])):
        with cluster(size) as hosts:
            find(hosts, "leader").owner.ask("fill", size_bytes)
            for role in roles:
                pauses_ms = [1000 * kill_owner(find(hosts, role)) for _ in range(rounds)]
                yield f"{role}_median_ms", median(pauses_ms)
                yield f"{role}_longest_ms", max(pauses_ms)


def kill_owner(host: Host) -> float:
    """Return how long it takes until an attached process has written and read again."""
    killed, host.owner = host.owner, host.attach()
    began_s = time.monotonic()
    killed.kill()
    return host.owner.ask("resume") - began_s


def single(rounds: int, tree: Path) -> Figures:
    with cluster(3) as ours, cluster(3, tree) as theirs:
        for role in ("leader", "follower"):
            yield from compare(role, find(ours, role).owner, find(theirs, role).owner, rounds)


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("parts", nargs=-1, type=click.Choice(["calls", "idle", "takeover", "large", "single"]))
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True,
              help="Each has 40 turns of calls, 2 idle seconds, or one kill.")  # fmt: skip
@click.option("--tree", type=PathType(exists=True, file_okay=False), default=CHECKOUT, metavar="DIR",
              help="The checkout for `single`; by default this one, which shows the noise.")  # fmt: skip
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@signals_as_exceptions()
def main(parts: tuple[str, ...], rounds: int, tree: Path, as_json: bool) -> None:
    """Measure processes that share members with default settings and a typed machine. Requires Linux.

    \b
    Parts (by default, all but the last):
      calls     local reads and lone writes, attached process : owner
      idle      the memory and CPU time of an attached process
      takeover  the pause after kill -9 of the owner
      large     the same with a state of 10 MB
      single    calls with nothing attached, this checkout : another
    """
    if not (tree / "quorate" / "__init__.py").exists():
        raise click.BadParameter("is not a checkout of Quorate", param_hint="--tree")
    measure: dict[str, Callable[[int], Figures]] = {
        "calls": calls,
        "idle": idle,
        "takeover": takeover,
        "large": lambda rounds: takeover(rounds, LARGE_BYTES),
        "single": lambda rounds: single(rounds, tree.resolve()),
    }
    figures = {}
    for part in parts or list(measure)[:-1]:
        figures[part] = dict(measure[part](rounds), load_average=load_average())
        if not as_json:
            click.echo("\n".join(f"{part:9}{name:22}{value:9.2f}" for name, value in figures[part].items()))
    if as_json:
        click.echo(json.dumps(figures))


if __name__ == "__main__":
    main(prog_name="python -m bench.workers")
