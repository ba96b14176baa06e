"""Drives a library's members. Each runs in a host process, which answers lines of JSON on its standard input."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Any

import gevent
from gevent.socket import wait_read

from quorate.cli.bench.histogram import Histogram
from quorate.cli.bench.run import BenchmarkFailed, Measured

from .system import TIMEOUT_S, Load, measured

Host = subprocess.Popen[bytes]


class Hosts:
    """The host processes of one cluster of the system `name`. A host answers the request `[]` with its status."""

    def __init__(self, name: str, processes: list[Host]) -> None:
        self._name = name
        self._processes = processes

    @property
    def pids(self) -> list[int]:
        return [host.pid for host in self._processes]

    def measure(self, load: Load, seconds: float, request: list[Any]) -> Measured:
        """Have the leader's host generate a load."""
        found = self.ask(self.leader(), request, seconds + TIMEOUT_S)
        return measured(load, Histogram(found["buckets"]), seconds, found["failed"])

    def leader(self) -> Host:
        """Wait until all members are ready and one of them leads, and return its host."""
        until_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < until_s:
            statuses = [(host, self.ask(host, [], TIMEOUT_S)) for host in self._processes]
            leaders = [host for host, status in statuses if status["leads"]]
            if len(leaders) == 1 and all(status["ready"] for _, status in statuses):
                return leaders[0]
            gevent.sleep(0.02)
        raise BenchmarkFailed(f"{self._name} has no leader")

    def follower(self) -> Host:
        """Like `leader`, but return another host."""
        leader = self.leader()
        return next(host for host in self._processes if host is not leader)

    def ask(self, host: Host, request: list[Any], timeout_s: float) -> Any:
        """Return a host's answer; raise `BenchmarkFailed` if it has none, or reports an error."""
        send(host, request)
        return receive(self._name, host, timeout_s)


def send(host: Host, request: list[Any]) -> None:
    assert host.stdin is not None
    with suppress(BrokenPipeError):  # `receive` reports it
        host.stdin.write(json.dumps(request).encode() + b"\n")
        host.stdin.flush()


def receive(name: str, host: Host, timeout_s: float) -> Any:
    """Return the answer to the request that was sent last; see `Hosts.ask`."""
    assert host.stdout is not None
    wait_read(host.stdout.fileno(), timeout_s, BenchmarkFailed(f"a member of {name} does not respond"))
    if not (line := host.stdout.readline()):
        raise BenchmarkFailed(f"a member of {name} has failed")
    answer = json.loads(line)
    if "error" in answer:
        raise BenchmarkFailed(f"{name} has failed: {answer['error']}")
    return answer


@contextmanager
def launch(module: str, settings: Any, log: Path | None, **environment: str) -> Iterator[Host]:
    """Run one host for the duration of the `with` block. Without a `log`, it shares our standard error."""
    with nullcontext() if log is None else open(log, "ab") as errors:
        host = subprocess.Popen(
            [sys.executable, "-m", module, json.dumps(settings)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            env=os.environ | environment,
            start_new_session=True,
        )
    try:
        yield host
    finally:
        host.kill()
        host.communicate()


@contextmanager
def start(name: str, module: str, settings: list[Any], folder: Path) -> Iterator[Hosts]:
    """Run `module` once with each of the `settings`, for the duration of the `with` block. Logs go to `folder`."""
    with ExitStack() as stack:
        launches = [launch(module, each, folder / f"member-{number}.log") for number, each in enumerate(settings)]
        yield Hosts(name, [stack.enter_context(each) for each in launches])
