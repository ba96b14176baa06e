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

from bench.probe import processor_s
from quorate.cli.bench.histogram import Histogram
from quorate.cli.bench.load import WARM_UP_PART
from quorate.cli.bench.run import BenchmarkFailed, Measured

VALUE_BYTES = 128
PATIENCE_S = 60.0  # after this time a step counts as failed


class Load(NamedTuple):
    """What clients do.

    Attributes:
        outstanding: number of requests under way.
        reads: whether they are linearizable reads; otherwise they are writes.
    """

    outstanding: int
    reads: bool


class Cluster(Protocol):
    """A running cluster of three members."""

    def measure(self, load: Load, seconds: float) -> Measured:
        """Measure a load, after a warm-up of a fifth of that time."""


@dataclass(frozen=True)
class System:
    """A system to compare.

    Attributes:
        name: for people.
        start: returns a cluster that runs until the context ends.
        reads: whether it has linearizable reads.
    """

    name: str
    start: Callable[[], AbstractContextManager[Cluster]]
    reads: bool = True


class Growth(NamedTuple):
    """How a cluster took many new keys.

    Attributes:
        first_rate, last_rate: writes per second, of the first and the last tenth.
        gap_ms: the longest time without an answer.
        peak_mb: the most memory that a member took, in millions of bytes.
    """

    first_rate: float
    last_rate: float
    gap_ms: float
    peak_mb: float


@contextmanager
def home() -> Iterator[Path]:
    """Return a folder that is deleted when the context ends."""
    with tempfile.TemporaryDirectory(prefix="quorate-peers-", ignore_cleanup_errors=True) as folder:
        yield Path(folder)


def answer_of(command: list[str], timeout_s: float) -> Any:
    """Run a program that generates load, and return the JSON value that it prints."""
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
    return json.loads(answer)


def measured(load: Load, latencies: Histogram, seconds: float, failed: int) -> Measured:
    """Return what a client has measured in this time."""
    p50_s, p99_s = latencies.percentile_s(50), latencies.percentile_s(99)
    if p50_s is None or p99_s is None:
        raise BenchmarkFailed(f"no answers within {seconds:g} s")
    failures = {"errors": failed} if failed else {}
    return Measured(load.outstanding, latencies.total / seconds, 1000 * p50_s, 1000 * p99_s, failures)


def growth(answer: dict[str, float], pids: list[int]) -> Growth:
    """Return the answer of a program that has stored new keys, with the memory of the members."""
    lines = [line.split() for pid in pids for line in Path(f"/proc/{pid}/status").read_text().splitlines()]
    peaks = [int(words[1]) for words in lines if words[0] == "VmHWM:"]
    return Growth(**answer, peak_mb=max(peaks) * 1024 / 1e6)


def idle_percent(pids: list[int], seconds: float) -> list[float]:
    """Return how much of a core each member takes while no client asks, the least first."""
    gevent.sleep(seconds * WARM_UP_PART)
    before_s = [processor_s(pid) for pid in pids]
    gevent.sleep(seconds)
    return sorted(100 * (processor_s(pid) - used_s) / seconds for pid, used_s in zip(pids, before_s, strict=True))
