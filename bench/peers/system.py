"""What the compared systems have in common."""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import gevent
from gevent.socket import wait_read

from bench.probe import peak_rss_bytes, processor_s
from quorate.cli.bench.histogram import Histogram
from quorate.cli.bench.load import WARM_UP_PART
from quorate.cli.bench.run import BenchmarkFailed, Measured

VALUE_BYTES = 128
TIMEOUT_S = 60.0  # timeout of each step


class Load(NamedTuple):
    """A workload: `outstanding` requests in flight, which are either linearizable reads or writes."""

    outstanding: int
    reads: bool


class Cluster(Protocol):
    """A running cluster of three members."""

    def measure(self, load: Load, seconds: float) -> Measured:
        """Measure a load for `seconds`, after a warm-up of a fifth of that time."""


@dataclass(frozen=True)
class System:
    """A system to compare. `start` returns a context manager for a cluster; `reads` means linearizable reads."""

    name: str
    start: Callable[[], AbstractContextManager[Cluster]]
    reads: bool = True


class Growth(NamedTuple):
    """How a cluster performed while storing many new keys.

    Attributes:
        first_rate, last_rate: writes per second for the first and the last tenth of the keys.
        gap_ms: the longest time without a reply.
        peak_mb: the highest peak RSS of any member, in MB.
    """

    first_rate: float
    last_rate: float
    gap_ms: float
    peak_mb: float


class Footprint(NamedTuple):
    """What an idle embedded member adds to its host: resident memory in MB, and CPU usage in percent of a core."""

    rss_mb: float
    cpu_percent: float


@contextmanager
def home() -> Iterator[Path]:
    """Yield a temporary directory."""
    with tempfile.TemporaryDirectory(prefix="quorate-peers-", ignore_cleanup_errors=True) as folder:
        yield Path(folder)


def answer_of(command: list[str], timeout_s: float) -> Any:
    """Run a load generator, and return the JSON value in the last line that it prints."""
    late = BenchmarkFailed(f"{command[0]} has not ended within {timeout_s:g} s")
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as program:
        assert program.stdout is not None
        try:
            wait_read(program.stdout.fileno(), timeout_s, late)
            answer = program.stdout.read()
        finally:
            program.kill()
    if not answer:
        raise BenchmarkFailed(f"{command[0]} has failed")
    return json.loads(answer.splitlines()[-1])


def measured(load: Load, latencies: Histogram, seconds: float, failed: int) -> Measured:
    """Summarize the latencies that a client recorded in `seconds`."""
    p50_s, p99_s = latencies.percentile_s(50), latencies.percentile_s(99)
    if p50_s is None or p99_s is None:
        raise BenchmarkFailed(f"no answers within {seconds:g} s")
    failures = {"errors": failed} if failed else {}
    return Measured(load.outstanding, latencies.total / seconds, 1000 * p50_s, 1000 * p99_s, failures)


def growth(answer: dict[str, float], pids: list[int]) -> Growth:
    """Combine a load generator's output with the members' peak memory."""
    return Growth(**answer, peak_mb=max(map(peak_rss_bytes, pids)) / 1e6)


def idle_percent(pids: list[int], seconds: float) -> list[float]:
    """Return each idle member's CPU usage in percent of a core."""
    gevent.sleep(seconds * WARM_UP_PART)
    before_s = [processor_s(pid) for pid in pids]
    gevent.sleep(seconds)
    return [100 * (processor_s(pid) - used_s) / seconds for pid, used_s in zip(pids, before_s, strict=True)]
