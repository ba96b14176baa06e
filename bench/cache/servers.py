"""The processes that the benchmark starts."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from importlib.util import find_spec

import click

from bench.peers.system import TIMEOUT_S, home
from bench.workers import CHECKOUT, POLL_S, Worker
from quorate.daemon.local_daemons import free_ports

INSTALL = "apt install redis-server; pip install django gunicorn uvicorn redis hiredis"
NAMES = ("n1", "n2", "n3")
GUNICORN = "gunicorn bench.cache.project:wsgi() --no-control-socket -t 0 --log-level error --bind 127.0.0.1:{port}"
UVICORN = "uvicorn bench.cache.project:asgi --factory --lifespan off --log-level warning --port {port}"

type Table = Iterator[list[str]]  # the first row is the header
type Environment = dict[str, str]


def is_installed() -> bool:
    return bool(shutil.which("redis-server")) and all(map(find_spec, ("django", "gunicorn", "uvicorn", "redis")))


def interleaved[T](sides: Sequence[T], rounds: int) -> Iterator[tuple[int, T]]:
    """Yield each round's number with each side. The order alternates, so that a trend in the load favors none."""
    for number in range(rounds):
        for side in reversed(sides) if number % 2 else sides:
            yield number, side


def find(owners: Sequence[Worker], role: str) -> Worker:
    """Return the owner at the "leader" or at a "follower"."""
    while not (found := [owner for owner in owners if owner.ask("leads") == (role == "leader")]):
        time.sleep(POLL_S)
    return found[0]


class Servers(ExitStack):
    """Starts processes, and kills them at its exit. The environment of one says which caches it has."""

    def start_redis(self) -> Environment:
        (port,) = free_ports(1)
        folder = self.enter_context(home())
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", str(folder)]
        self._listen(command, port, {})
        return {"REDIS_URL": f"redis://127.0.0.1:{port}"}

    def new_cluster(self, names: Sequence[str] = NAMES) -> list[Environment]:
        """Return each host's environment. The first process on a host runs its member, and later ones attach."""
        folder = self.enter_context(home())
        peers = ",".join(f"{name}=127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)), strict=True))
        shared = {"QUORATE_PEERS": peers, "QUORATE_GUEST": "0"}
        return [shared | {"QUORATE_NAME": name, "QUORATE_DATA_DIR": str(folder / name)} for name in names]

    def start_worker(self, host: Environment) -> Worker:
        """Start a process that runs `worker.py`."""
        command = [sys.executable, "-m", "bench.cache.worker"]
        worker = Worker(
            command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=CHECKOUT, env=_complete(host)
        )
        self.enter_context(worker)
        self.callback(worker.kill)
        return worker

    def start_web_server(self, arguments: str, host: Environment) -> int:
        """Start a server of `project.py`, and return its port."""
        (port,) = free_ports(1)
        self._listen([sys.executable, "-m", *arguments.format(port=port).split()], port, host)
        return port

    def _listen(self, command: list[str], port: int, host: Environment) -> None:
        server = subprocess.Popen(
            command, stdout=subprocess.DEVNULL, cwd=CHECKOUT, env=_complete(host), process_group=0
        )
        self.enter_context(server)
        self.callback(_kill_group, server.pid)
        until_s = time.monotonic() + TIMEOUT_S
        while server.poll() is None and time.monotonic() < until_s:
            with suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                return
            time.sleep(POLL_S)
        raise click.ClickException(f"{' '.join(command)} has not started")


def _complete(host: Environment) -> Environment:
    return {key: value for key, value in os.environ.items() if not key.startswith(("QUORATE_", "REDIS_"))} | host


def _kill_group(pid: int) -> None:
    if sys.platform != "win32":
        with suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)
