"""PySyncObj: three processes, each with one member."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import gevent
from gevent.socket import wait_read

from quorate.cli.bench.histogram import Histogram
from quorate.cli.bench.run import BenchmarkFailed, Measured
from quorate.daemon.local_daemons import LOCALHOST, free_ports

from .system import TIMEOUT_S, VALUE_BYTES, Load, home, measured

MEMBERS = range(3)
INSTALL = "pip install pysyncobj"
AT_ONCE = {"appendEntriesUseBatch": False}  # fastest with few writes in flight
IN_BATCHES = {"appendEntriesPeriod": 0.01, "autoTickPeriod": 0.005}  # fastest with many


def is_installed() -> bool:
    return find_spec("pysyncobj") is not None


class PySyncObj:
    """A running cluster with the given `SyncObjConf` settings. It never syncs its journals in `folder`."""

    def __init__(self, folder: Path, settings: dict[str, Any]) -> None:
        self._folder = folder
        self._settings = settings
        self._members: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        addresses = [f"{LOCALHOST}:{port}" for port in free_ports(len(MEMBERS))]
        for own in addresses:
            others = [address for address in addresses if address != own]
            settings = {**self._settings, "journalFile": str(self._folder / f"journal-{len(self._members)}")}
            command = [sys.executable, "-m", "bench.peers.pysyncobj_member", json.dumps([own, others, settings])]
            with open(self._folder / f"member-{len(self._members)}.log", "wb") as log:
                self._members.append(
                    subprocess.Popen(
                        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, start_new_session=True
                    )
                )

    def close(self) -> None:
        for member in self._members:
            member.kill()
            member.communicate()

    def measure(self, load: Load, seconds: float) -> Measured:
        found = _ask(self._leader(), [load.outstanding, seconds, VALUE_BYTES])
        return measured(load, Histogram(found["buckets"]), seconds, found["failed"])

    def _leader(self) -> subprocess.Popen[bytes]:
        until_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < until_s:
            members = [(member, _ask(member, [])) for member in self._members]
            leaders = [member for member, status in members if status["leads"]]
            if len(leaders) == 1 and all(status["ready"] for _, status in members):
                return leaders[0]
            gevent.sleep(0.02)
        raise BenchmarkFailed("PySyncObj has no leader")


@contextmanager
def start(settings: dict[str, Any]) -> Iterator[PySyncObj]:
    with home() as folder:
        cluster = PySyncObj(folder, settings)
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.close()


def _ask(member: subprocess.Popen[bytes], request: list[Any]) -> Any:
    assert member.stdin is not None
    assert member.stdout is not None
    member.stdin.write(json.dumps(request).encode() + b"\n")
    member.stdin.flush()
    wait_read(member.stdout.fileno(), TIMEOUT_S, BenchmarkFailed("a member of PySyncObj does not respond"))
    if not (line := member.stdout.readline()):
        raise BenchmarkFailed("a member of PySyncObj has failed")
    return json.loads(line)
