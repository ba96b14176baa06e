"""Writes new keys to Quorate from a separate process, and prints the throughput.

python -m bench.peers.fill ENDPOINTS KEYS OUTSTANDING BYTES
"""

from __future__ import annotations

import gc
import json
import sys
import time
from itertools import pairwise

from gevent.event import Event

from quorate.client.client import Client
from quorate.client.pipeline import Pipeline

TIMEOUT_S = 60.0


class _Filling:
    """A closed loop: each reply starts the next write."""

    def __init__(self, pipeline: Pipeline, keys: int, value: bytes) -> None:
        self.answered_s = [time.perf_counter()]
        self.ended = Event()
        self._pipeline = pipeline
        self._value = value
        self._keys = keys
        self._begun = 0

    def begin(self) -> None:
        if self._begun < self._keys:
            self._begun += 1
            self._pipeline.put(b"key-%d" % self._begun, self._value, timeout=TIMEOUT_S).when_done(self._done)

    def _done(self, error: BaseException | None) -> None:
        if error is not None:
            raise error
        self.answered_s.append(time.perf_counter())
        self.begin()
        if len(self.answered_s) > self._keys:
            self.ended.set()


def fill(endpoints: str, keys: int, outstanding: int, value_bytes: int) -> dict[str, float]:
    """Store new keys; return the writes per second of the first and the last tenth, and the longest gap."""
    with Client(endpoints) as client:
        filling = _Filling(client.pipeline(), keys, b"x" * value_bytes)
        for _ in range(outstanding):
            filling.begin()
        filling.ended.wait()
    at_s, tenth = filling.answered_s, keys // 10
    return {
        "first_rate": tenth / (at_s[tenth] - at_s[0]),
        "last_rate": tenth / (at_s[-1] - at_s[-1 - tenth]),
        "gap_ms": 1000 * max(later - earlier for earlier, later in pairwise(at_s)),
    }


if __name__ == "__main__":
    gc.freeze()
    print(json.dumps(fill(sys.argv[1], *map(int, sys.argv[2:]))))
