"""Compares the Django cache with Django's Redis back end.

python -m bench.cache --help
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from importlib.util import find_spec
from statistics import median

import click

from quorate.daemon.local_daemons import free_ports, signals_as_exceptions

from .peers.system import home
from .workers import CHECKOUT, POLL_S, Worker

INSTALL = "apt install redis-server; pip install django redis hiredis"
NAMES = ("n1", "n2", "n3")
# The alias, the call, and how many calls make a round: so few that both sides meet the same load on the machine.
CASES = {
    "local `get`": ("local", "get", 50),
    "`get`": ("default", "get", 15),
    "`set`": ("default", "set", 7),
    "`incr`": ("default", "incr", 7),
}
WARM_UP_CALLS = 500  # meanwhile, an attached process fetches its copy of the state


class Servers:
    """A Redis server, and Django processes that form a cluster."""

    def __init__(self, stack: ExitStack) -> None:
        redis_port, *ports = free_ports(1 + len(NAMES))
        self._stack = stack
        self._folder = stack.enter_context(home())
        self._peers = ",".join(f"{name}=127.0.0.1:{port}" for name, port in zip(NAMES, ports, strict=True))
        self._redis_url = f"redis://127.0.0.1:{redis_port}"
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(redis_port), "--dir", str(self._folder)]
        self._own(subprocess.Popen(command, stdout=subprocess.DEVNULL))

    def start_django(self, name: str) -> Worker:
        """Start a process. The first with a name runs that member, and later ones attach to it."""
        environment = {key: value for key, value in os.environ.items() if not key.startswith("QUORATE_")}
        environment["QUORATE_NAME"] = name
        environment["QUORATE_PEERS"] = self._peers
        environment["QUORATE_DATA_DIR"] = str(self._folder / name)
        environment["QUORATE_GUEST"] = "0"
        command = [sys.executable, "-m", "bench.cache_worker", self._redis_url]
        worker = Worker(
            command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=CHECKOUT, env=environment
        )
        self._own(worker)
        return worker

    def _own(self, process: subprocess.Popen[bytes]) -> None:
        self._stack.enter_context(process)
        self._stack.callback(process.kill)


def is_installed() -> bool:
    return bool(shutil.which("redis-server") and find_spec("redis") and find_spec("django"))


def callers(servers: Servers) -> Iterator[tuple[str, Worker]]:
    owners = {name: servers.start_django(name) for name in NAMES}
    for role in ("leader", "follower"):
        while not (names := [name for name in NAMES if owners[name].ask("leads") == (role == "leader")]):
            time.sleep(POLL_S)
        yield f"{role}, owner", owners[names[0]]
        yield f"{role}, attached", servers.start_django(names[0])


def compare(worker: Worker, alias: str, call: str, count: int, rounds: int) -> str:
    """Return a cell of the table: our time, that of Redis, and the median ratio within a round."""
    times_s = []
    for number in range(rounds):
        order = (alias, "redis") if number % 2 else ("redis", alias)
        times_s.append({each: worker.ask("measure", each, call, count) for each in order})
    ours_us = 1e6 * median(pair[alias] for pair in times_s)
    theirs_us = 1e6 * median(pair["redis"] for pair in times_s)
    speed = median(pair["redis"] / pair[alias] for pair in times_s)
    return f"{ours_us:,.0f} : {theirs_us:,.0f} ({speed:.2g}×)"


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--rounds", type=click.IntRange(min=1), default=40, show_default=True, help="For each cell.")
@signals_as_exceptions()
def main(rounds: int) -> None:
    """Time cache calls on three members, interleaved with the same calls on a Redis server, all on the loopback."""
    if not is_installed():
        raise click.ClickException(f"Redis or Django is missing: {INSTALL}")
    click.echo(f"| µs, Quorate : Redis (speed) | {' | '.join(CASES)} |")
    click.echo("|---|" + "---:|" * len(CASES))
    with ExitStack() as stack:
        for caller, worker in callers(Servers(stack)):
            worker.ask("fill")
            worker.ask("measure", "local", "get", WARM_UP_CALLS)
            cells = [compare(worker, *case, rounds) for case in CASES.values()]
            click.echo(f"| {caller} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main(prog_name="python -m bench.cache")
