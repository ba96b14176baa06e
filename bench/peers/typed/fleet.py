"""Starts, stops and questions the processes of the run."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import gevent

from bench.peers import hosts
from bench.peers.system import home
from quorate.cli.bench.run import BenchmarkFailed
from quorate.daemon.local_daemons import LOCALHOST, free_ports

from .figures import Life, Phase, Size

HOST = "bench.peers.typed.host"
NAMES = ("n1", "n2", "n3")
POLL_S = 0.1
MIN_TIMEOUT_S = 120
SLOWEST_RATE = 5000  # records a second; a slower step counts as stuck

Status = dict[str, Any]


class Process:
    """One host, which lives no longer than `stack`."""

    def __init__(self, stack: ExitStack, size: Size, settings: list[Any], *, explains: bool, release: int = 1) -> None:
        log = None if explains else Path(os.devnull)
        launch = hosts.launch(HOST, settings, log, SHOP_RECORD=size.kind, SHOP_RELEASE=str(release))
        self._host = stack.enter_context(launch)
        self._size = size

    def ask(self, *request: Any) -> Any:
        self.send(*request)
        return self.receive()

    def send(self, *request: Any) -> None:
        hosts.send(self._host, list(request))

    def receive(self) -> Any:
        return hosts.receive(f"the run with {self._size}", self._host, _timeout_s(self._size))["result"]

    def kill(self) -> None:
        self._host.kill()
        self._host.wait()


class Fleet:
    """Three replicas that keep writing, and what was measured on them."""

    def __init__(self, stack: ExitStack, size: Size, *, explains: bool) -> None:
        self.size = size
        self.life = Life()
        self.folder = stack.enter_context(home())
        self.replicas: dict[str, Process] = {}
        self._stack = stack
        self._explains = explains
        self._peers = {name: f"{LOCALHOST}:{port}" for name, port in zip(NAMES, free_ports(len(NAMES)), strict=True)}
        self._reports: list[tuple[str, dict[str, Any]]] = []
        for name in NAMES:
            self.start(name)
        self._wait_until_steady()
        self.life.empty_bytes = min(each.ask("take")["rss_bytes"] for each in self.replicas.values())

    def start(self, name: str, release: int = 1) -> None:
        settings = ["replica", self._settings(name), self._explains]
        self.replicas[name] = Process(self._stack, self.size, settings, explains=self._explains, release=release)
        self.replicas[name].ask("start")

    def stop(self, name: str) -> None:
        self.replicas[name].ask("close")
        self.kill(name)

    def kill(self, name: str) -> None:
        replica = self.replicas.pop(name)
        self._reports.append((name, replica.ask("take")))
        replica.kill()

    def new_worker(self, name: str) -> Process:
        return Process(self._stack, self.size, ["worker", self._settings(name)], explains=self._explains)

    def leader(self) -> str:
        statuses = self.wait_for("a leader", lambda statuses: sum(each["leads"] for each in statuses.values()) == 1)
        return next(name for name, each in statuses.items() if each["leads"])

    def wait_for(self, what: str, condition: Callable[[dict[str, Status]], object]) -> dict[str, Status]:
        """Return the replicas' statuses, by name, once they meet a condition."""
        until_s = time.monotonic() + _timeout_s(self.size)
        while True:
            statuses = {name: each.ask("status") for name, each in self.replicas.items()}
            if condition(statuses):
                return statuses
            if time.monotonic() > until_s:
                raise BenchmarkFailed(f"timed out waiting for {what}, with {self.size}: {statuses}")
            gevent.sleep(POLL_S)

    def wait_for_each(self, what: str, condition: Callable[[Status], object]) -> None:
        self.wait_for(what, lambda statuses: all(map(condition, statuses.values())))

    def wait_until_ready(self, name: str) -> None:
        self.wait_for(f"{name} to be ready", lambda statuses: statuses[name]["why_not_ready"] is None)

    @contextmanager
    def measuring(self, name: str, *, settles: bool = True) -> Iterator[Phase]:
        """Measure a phase. It gets all that the members have recorded since the last, so that no stall is missed.

        Args:
            settles: whether the phase lasts until the work that it has caused is over.
        """
        began_s = time.monotonic()
        phase = Phase()
        yield phase
        if settles:
            self._wait_until_steady()
        else:
            now_s = time.monotonic()  # a pause that spanned two phases would count as two shorter ones
            self.wait_for_each("a write", lambda each: each["written_s"] > now_s)
        self._reports += [(member, each.ask("take")) for member, each in self.replicas.items()]
        phase.record(self._reports, began_s, time.monotonic())
        self._reports = []
        self.life.phases[name] = phase

    def _wait_until_steady(self) -> None:
        now_s = time.monotonic()
        self.wait_for_each("steady writes", lambda each: each["written_s"] > now_s and not each["is_busy"])

    def _settings(self, name: str) -> dict[str, Any]:
        return {"name": name, "peers": self._peers, "data_dir": str(self.folder / name), "join": "auto"}


def _timeout_s(size: Size) -> float:
    return MIN_TIMEOUT_S + size.records / SLOWEST_RATE
