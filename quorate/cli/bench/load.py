"""One client process of the benchmark: a closed loop with a constant number of requests in flight.

It is started as `python -m quorate.cli.bench.load SETTINGS`, where SETTINGS is a JSON object with the fields of
`Settings`. It reports that it is ready, waits for a line on standard input, runs, and prints its measurements, all as
lines of JSON. Its token, if any, is in `QUORATE_TOKEN`.
"""

from __future__ import annotations

import gc
import json
import os
import sys
import time
from dataclasses import dataclass
from functools import partial
from typing import Any

import gevent
from gevent.event import Event

from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.client.client import Client
from quorate.client.environment import TOKEN
from quorate.raft.errors import RaftError

from .histogram import Histogram

KEYS = 100_000  # per client; they are reused, so that the stored data does not grow over time
READ_KEYS = 1000  # written before the measurement
TIMEOUT_S = 10.0  # per request
WARM_UP_PART = 0.2  # warm-up duration, as a fraction of the measurement


@dataclass(frozen=True)
class Settings:
    """The settings of a client process.

    Attributes:
        endpoints: comma-separated client addresses.
        name: this process's key prefix, so that processes write disjoint keys.
        outstanding: number of requests in flight.
        reads: whether to measure linearizable reads instead of writes.
    """

    endpoints: str
    name: str
    outstanding: int
    seconds: float
    value_bytes: int
    reads: bool


class _Load:
    """A closed-loop load generator: each response triggers the next request."""

    def __init__(self, client: Client, settings: Settings) -> None:
        self.durations_s: list[float] = []
        self.failures: dict[str, int] = {}
        self.measures = False
        self._settings = settings
        self._pipeline = client.pipeline()
        self._value = b"x" * settings.value_bytes
        self._prefix = settings.name.encode() + b"-"
        self._keys = READ_KEYS if settings.reads else KEYS
        self._begun = 0
        self._in_flight = 0
        self._ends = False
        self._ended = Event()

    def fill(self) -> None:
        """Write the keys that the read benchmark uses."""
        with self._pipeline:
            for number in range(self._keys):
                self._pipeline.put(self._key(number), self._value, timeout=TIMEOUT_S)
        self._pipeline.get(self._key(0), TIMEOUT_S).get()

    def start(self) -> None:
        for _ in range(self._settings.outstanding):
            self._begin()

    def end(self) -> None:
        self._ends = True
        if self._in_flight:
            self._ended.wait()

    def _key(self, number: int) -> bytes:
        return self._prefix + b"%d" % number

    def _begin(self) -> None:
        self._begun += 1
        self._in_flight += 1
        key = self._key(self._begun % self._keys)
        begun_s = time.perf_counter()
        if self._settings.reads:
            future: GeventFuture[Any] = self._pipeline.get(key, TIMEOUT_S)
        else:
            future = self._pipeline.put(key, self._value, timeout=TIMEOUT_S)
        future.when_done(partial(self._done, begun_s))

    def _done(self, begun_s: float, error: BaseException | None) -> None:
        self._in_flight -= 1
        if error is not None:
            name = type(error).__name__
            self.failures[name] = self.failures.get(name, 0) + 1
        elif self.measures:
            self.durations_s.append(time.perf_counter() - begun_s)
        if not self._ends:
            self._begin()
        elif not self._in_flight:
            self._ended.set()


def run(settings: Settings) -> dict[str, Any]:
    """Run a client process, and return its measurements."""
    with Client(settings.endpoints, token=os.environ.get(TOKEN)) as client:
        load = _Load(client, settings)
        if settings.reads:
            load.fill()
        else:
            client.put(b"warm", b"", timeout=TIMEOUT_S)
        print(json.dumps({"ready": True}), flush=True)
        sys.stdin.readline()
        load.start()
        gevent.sleep(settings.seconds * WARM_UP_PART)
        load.measures = True
        begun_s = time.perf_counter()
        gevent.sleep(settings.seconds)
        load.measures = False
        elapsed_s = time.perf_counter() - begun_s
        load.end()
    histogram = Histogram()
    for duration_s in load.durations_s:
        histogram.add(duration_s)
    return {"elapsed_s": elapsed_s, "buckets": histogram.buckets, "failures": load.failures}


def main() -> None:
    gc.freeze()
    settings = Settings(**json.loads(sys.argv[1]))
    try:
        print(json.dumps(run(settings)), flush=True)
    except RaftError as error:
        print(json.dumps({"error": str(error)}), flush=True)


if __name__ == "__main__":
    main()
