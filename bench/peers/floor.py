"""The floor: the same writes through Quorate's libraries and the same disk, without consensus (`bench/floor.py`)."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from bench import floor
from quorate.cli.bench.histogram import Histogram
from quorate.cli.bench.run import Measured
from quorate.daemon.local_daemons import free_ports

from .system import TIMEOUT_S, VALUE_BYTES, Load, answer_of, home, measured


class Floor:
    """The running processes of the floor."""

    def __init__(self, client_port: int) -> None:
        self._client_port = client_port

    def measure(self, load: Load, seconds: float) -> Measured:
        settings = [str(self._client_port), str(load.outstanding), str(seconds), str(VALUE_BYTES)]
        buckets = answer_of([sys.executable, "-m", "bench.floor", "client", *settings], seconds + TIMEOUT_S)
        return measured(load, Histogram(buckets), seconds, failed=0)


@contextmanager
def start() -> Iterator[Floor]:
    client_port, peer_port = free_ports(2)
    with home() as folder, floor.processes(folder, client_port, peer_port):
        yield Floor(client_port)
