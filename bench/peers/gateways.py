"""Puts over HTTP, through `quorate gateway` and through etcd's JSON gateway. wrk generates the load for both."""

from __future__ import annotations

import base64
import math
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from statistics import median

import gevent

from bench.probe import peak_rss_bytes, processor_s
from quorate.cli.bench.load import WARM_UP_PART
from quorate.cli.bench.run import BenchmarkFailed, Measured
from quorate.daemon.local_daemons import LOCALHOST, free_ports

from . import etcd, quorate
from .comparison import Speeds
from .system import TIMEOUT_S, VALUE_BYTES, Load, answer_of, home

INSTALL = "apt install wrk && pip install '.[gateway]'"
LOAD = Load(64, reads=False)  # one put in flight on each connection
SCRIPT = Path(__file__).with_name("puts.lua")
VALUE = "v" * VALUE_BYTES


@dataclass(frozen=True)
class HttpMeasured(Measured):
    """A measurement and its cost.

    `costs` has the CPU time per put (`gateway_us`, `members_us`, `generator_us`) and the gateway's peak RSS
    (`gateway_mb`). etcd's gateway is part of the leader, so it has no entries of its own.
    """

    costs: dict[str, float]


@dataclass(frozen=True)
class Gateway:
    """A running cluster that serves HTTP at `address`. `arguments` are those of the wrk script."""

    address: str
    arguments: tuple[str, str]
    member_pids: list[int]
    pid: int | None = None

    def measure(self, load: Load, seconds: float) -> HttpMeasured:
        """Measure for `seconds`, rounded up to whole seconds for wrk. Any response but a success fails the run."""
        self._run_wrk(load, seconds * WARM_UP_PART)
        before_s = self._cpu_s()
        found = self._run_wrk(load, seconds)
        used_s = {name: now_s - before_s[name] for name, now_s in self._cpu_s().items()} | {"generator": found["cpu_s"]}
        costs = {f"{name}_us": 1e6 * each_s / found["puts"] for name, each_s in used_s.items()}
        if self.pid:
            costs["gateway_mb"] = peak_rss_bytes(self.pid) / 1e6
        rate = found["puts"] / found["seconds"]
        return HttpMeasured(load.outstanding, rate, found["p50_ms"], found["p99_ms"], {}, costs)

    def _cpu_s(self) -> dict[str, float]:
        gateway = {"gateway": processor_s(self.pid)} if self.pid else {}
        return gateway | {"members": sum(map(processor_s, self.member_pids))}

    def _run_wrk(self, load: Load, seconds: float) -> dict[str, float]:
        command = [
            *("wrk", "--threads", "1", "--connections", str(load.outstanding), "--duration", str(math.ceil(seconds))),
            *("--timeout", f"{TIMEOUT_S:.0f}", "--script", str(SCRIPT), f"http://{self.address}", "--"),
        ]
        found: dict[str, float] = answer_of([*command, *self.arguments], seconds + TIMEOUT_S)
        if found["failed"] or not found["puts"]:
            raise BenchmarkFailed(f"{self.arguments[0]}: {found['puts']} puts succeeded and {found['failed']} failed")
        return found


def is_installed() -> bool:
    """Whether wrk and the libraries of the gateway are installed."""
    return bool(shutil.which("wrk") and find_spec("fastapi") and find_spec("uvicorn"))


def costs(puts: Speeds) -> dict[str, dict[str, float]]:
    """Return the median of each cost over the rounds, by system."""
    medians = {}
    for name, found in puts.found.items():
        rounds = [each.costs for each in found if isinstance(each, HttpMeasured)]
        medians[name] = {key: round(median(each[key] for each in rounds), 1) for key in rounds[0]}
    return medians


@contextmanager
def start_quorate() -> Iterator[Gateway]:
    """Run three daemons and a gateway for the duration of the `with` block."""
    with quorate.start() as cluster, home() as folder, open(folder / "gateway.log", "w+b") as log:
        (port,) = free_ports(1)
        address = f"{LOCALHOST}:{port}"
        with subprocess.Popen(
            [sys.executable, "-P", "-m", "quorate", "gateway", "--listen", address, "--endpoints", cluster.endpoints],
            env={name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        ) as process:
            try:
                if not _listens(process, port):
                    log.seek(0)
                    raise BenchmarkFailed(f"the gateway did not start: {log.read().decode(errors='replace')}")
                yield Gateway(address, ("quorate", VALUE), cluster.pids, process.pid)
            finally:
                process.kill()


@contextmanager
def start_etcd(program: str) -> Iterator[Gateway]:
    """Run an etcd cluster for the duration of the `with` block. The load goes to the leader, which is fastest."""
    with etcd.start(program) as cluster:
        yield Gateway(cluster.leader(), ("etcd", base64.b64encode(VALUE.encode()).decode()), cluster.pids)


def _listens(process: subprocess.Popen[bytes], port: int) -> bool:
    """Wait until a process accepts connections; return False if it exits or times out first."""
    until_s = time.monotonic() + TIMEOUT_S
    while process.poll() is None and time.monotonic() < until_s:
        with suppress(ConnectionError), socket.create_connection((LOCALHOST, port)):
            return True
        gevent.sleep(0.05)
    return False
