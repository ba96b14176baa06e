"""Quorate as a library: three processes, each with an embedded member."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from bench.probe import rss_bytes
from quorate.cli.bench.load import KEYS, WARM_UP_PART
from quorate.cli.bench.run import Measured, measure
from quorate.daemon.local_daemons import LOCALHOST, free_ports

from . import hosts
from .system import VALUE_BYTES, Footprint, Load, home, idle_percent

NAMES = ("n1", "n2", "n3")
CLASSES = ("Member", "AsyncMember")


class Embedded:
    """A running cluster. `endpoints` are its client addresses, if it has any."""

    def __init__(self, members: hosts.Hosts, endpoints: list[str]) -> None:
        self._members = members
        self._endpoints = ",".join(endpoints)

    def measure(self, load: Load, seconds: float, is_local: bool = False) -> Measured:
        """Measure a load inside the leader's process. Reads are linearizable, unless `is_local`."""
        request = [load.reads, is_local, load.outstanding, seconds * WARM_UP_PART, seconds, KEYS, VALUE_BYTES]
        return self._members.measure(load, seconds, request)

    def measure_client(self, load: Load, seconds: float) -> Measured:
        """Measure a load that comes from a `Client` in a process of its own."""
        return measure(self._endpoints, load.outstanding, seconds=seconds, value_bytes=VALUE_BYTES, reads=load.reads)

    def idle(self, seconds: float) -> list[Footprint]:
        """Measure what each member adds to a bare interpreter."""
        bare_bytes, pids = _bare_rss_bytes(), self._members.pids
        self._members.leader()
        percents = idle_percent(pids, seconds)
        return [Footprint((rss_bytes(pid) - bare_bytes) / 1e6, cpu) for pid, cpu in zip(pids, percents, strict=True)]


@contextmanager
def start(class_name: str, *, serves_clients: bool = False, **settings: Any) -> Iterator[Embedded]:
    """Run a cluster of one of the `CLASSES` for the duration of the `with` block, passing it extra `settings`."""
    addresses = [f"{LOCALHOST}:{port}" for port in free_ports(2 * len(NAMES))]
    peers = dict(zip(NAMES, addresses, strict=False))
    endpoints = dict(zip(NAMES, addresses[len(NAMES) :], strict=True)) if serves_clients else {}
    with home() as folder:
        arguments = []
        for name in NAMES:
            own = {"name": name, "peers": peers, "data_dir": str(folder / name)}
            if serves_clients:
                own["client_listen"] = endpoints[name]
            arguments.append([class_name, {**own, **settings}])
        with hosts.start("Quorate", "bench.peers.embedded_member", arguments, folder) as members:
            yield Embedded(members, list(endpoints.values()))


def _bare_rss_bytes() -> int:
    command = [sys.executable, "-c", "import sys; print(flush=True); sys.stdin.read()"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as bare:
        assert bare.stdout is not None
        bare.stdout.readline()
        return rss_bytes(bare.pid)
