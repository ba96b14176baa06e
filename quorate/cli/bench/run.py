"""The benchmark driver: starts three local daemons and the client processes, then runs each measurement in turn."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import gevent
from gevent.socket import wait_read

from quorate.client.client import Client
from quorate.client.environment import TOKEN
from quorate.daemon.local_daemons import three
from quorate.raft.errors import RaftError
from quorate.transport_zmq.security.tokens import Token

from .histogram import Histogram
from .load import TIMEOUT_S, WARM_UP_PART, Settings

START_S = 30.0  # startup timeout for daemons and client processes
SHOWN_EVERY_S = 0.25


class BenchmarkFailed(Exception):
    """The benchmark has failed; the message says why."""


@dataclass(frozen=True)
class Measured:
    """The throughput and latency measured at one level of concurrency.

    Attributes:
        outstanding: number of requests in flight, across all clients.
        p50_ms, p99_ms: median and 99th percentile latency.
        failures: number of errors by name, including the warm-up.
    """

    outstanding: int
    operations_per_second: float
    p50_ms: float
    p99_ms: float
    failures: dict[str, int]


@contextmanager
def cluster(folder: Path | None) -> Iterator[str]:
    """Run three daemons for the duration of the context, and yield their comma-separated endpoints.

    Args:
        folder: parent of the data directories, which are deleted at the end; None for the temporary directory.

    Raises:
        BenchmarkFailed: the daemons did not start.
    """
    home = Path(tempfile.mkdtemp(prefix="quorate-bench-", dir=folder))
    daemons = three(home)
    endpoints = ",".join(daemon.client_address for daemon in daemons)
    try:
        for daemon in daemons:
            daemon.start()
        with Client(endpoints) as client:
            client.put(b"begin", b"", timeout=START_S)
        yield endpoints
    except RaftError as error:
        raise BenchmarkFailed(f"the cluster is not responding: {error}") from None
    finally:
        for daemon in daemons:
            daemon.kill()
        shutil.rmtree(home, ignore_errors=True)


def measure(
    endpoints: str,
    outstanding: int,
    *,
    clients: int = 1,
    seconds: float = 3.0,
    value_bytes: int = 128,
    reads: bool = False,
    progress: Callable[[float], object] = lambda part: None,
    token: Token | None = None,
) -> Measured:
    """Measure throughput and latency at one level of concurrency.

    Args:
        endpoints: comma-separated client addresses.
        outstanding: number of requests in flight, across all clients.
        clients: number of client processes, at most `outstanding`.
        seconds: duration of the measurement, excluding the warm-up.
        reads: whether to measure linearizable reads instead of writes.
        progress: called with the completed fraction, 0 to 1.
        token: the clients' token, for a cluster with a shared secret.

    Raises:
        BenchmarkFailed: a client process failed, or no request was answered.
    """
    shares = [outstanding // clients + (i < outstanding % clients) for i in range(clients)]
    processes = [
        _begin(Settings(endpoints, f"{outstanding}-{i}", share, seconds, value_bytes, reads), token)
        for i, share in enumerate(shares)
        if share
    ]
    try:
        for process in processes:
            _line(process)
        for process in processes:
            assert process.stdin is not None
            process.stdin.write(b"begin\n")
            process.stdin.flush()
        _report_progress(seconds * (1 + WARM_UP_PART), progress)
        found = [_line(process) for process in processes]
    finally:
        for process in processes:
            process.kill()
            process.wait()
    histogram = Histogram()
    failures: dict[str, int] = {}
    for each in found:
        histogram.add_buckets(each["buckets"])
        for name, count in each["failures"].items():
            failures[name] = failures.get(name, 0) + count
    p50_s, p99_s = histogram.percentile_s(50), histogram.percentile_s(99)
    if p50_s is None or p99_s is None:
        raise BenchmarkFailed(f"no request succeeded within {seconds} seconds: {failures or 'too slow'}")
    rate = sum(sum(count for _, count in each["buckets"]) / each["elapsed_s"] for each in found)
    return Measured(outstanding, round(rate, 1), round(p50_s * 1000, 3), round(p99_s * 1000, 3), failures)


def _begin(settings: Settings, token: Token | None) -> subprocess.Popen[bytes]:
    variables = {name: value for name, value in os.environ.items() if name != TOKEN}
    if token is not None:
        variables[TOKEN] = token.encode()  # other users of the host can see the arguments
    return subprocess.Popen(
        [sys.executable, "-P", "-m", "quorate.cli.bench.load", json.dumps(asdict(settings))],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=variables,
        start_new_session=True,
    )


def _line(process: subprocess.Popen[bytes]) -> dict[str, Any]:
    assert process.stdout is not None
    wait_read(process.stdout.fileno(), START_S + TIMEOUT_S, BenchmarkFailed("a client process does not respond"))
    line = process.stdout.readline()
    try:
        report: dict[str, Any] = json.loads(line)
    except ValueError:
        raise BenchmarkFailed("a client process failed") from None
    if "error" in report:
        raise BenchmarkFailed(f"a client process failed: {report['error']}")
    return report


def _report_progress(seconds: float, progress: Callable[[float], object]) -> None:
    begun_s = time.monotonic()
    while (passed_s := time.monotonic() - begun_s) < seconds:
        progress(passed_s / seconds)
        gevent.sleep(min(SHOWN_EVERY_S, seconds - passed_s))
    progress(1.0)
