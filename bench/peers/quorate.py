"""Quorate: three daemons, and a client in a process of its own."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from bench import failover
from quorate.cli.bench.run import Measured, measure
from quorate.client.client import Client
from quorate.daemon.local_daemons import DaemonProcess, three

from .system import TIMEOUT_S, VALUE_BYTES, Growth, Load, answer_of, growth, home, idle_percent


class Quorate:
    """A running cluster."""

    def __init__(self, daemons: list[DaemonProcess]) -> None:
        self.pids = [daemon.pid for daemon in daemons]
        self.endpoints = ",".join(daemon.client_address for daemon in daemons)
        with Client(self.endpoints) as client:
            client.put("begin", "", timeout=TIMEOUT_S)

    def measure(self, load: Load, seconds: float) -> Measured:
        return measure(self.endpoints, load.outstanding, seconds=seconds, value_bytes=VALUE_BYTES, reads=load.reads)

    def grow(self, keys: int, outstanding: int, timeout_s: float) -> Growth:
        settings = [self.endpoints, str(keys), str(outstanding), str(VALUE_BYTES)]
        answer = answer_of([sys.executable, "-m", "bench.peers.fill", *settings], timeout_s)
        return growth(answer, self.pids)

    def idle(self, seconds: float) -> list[float]:
        return idle_percent(self.pids, seconds)


@contextmanager
def start(*options: str) -> Iterator[Quorate]:
    """Run a cluster for the duration of the `with` block, passing extra `options` to `quorate serve`."""
    with home() as folder:
        daemons = three(folder)
        try:
            for daemon in daemons:
                daemon.arguments += options
                daemon.start()
            yield Quorate(daemons)
        finally:
            for daemon in daemons:
                daemon.kill()


def pause_ms() -> float:
    """Return how long writes pause after `kill -9` of the leader."""
    (loss,) = failover.measure(kills=1, stops=0, rolls=0).kills
    return loss.pause_ms
