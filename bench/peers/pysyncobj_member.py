"""One PySyncObj member. PySyncObj is a library, so the load is generated inside the leader's process.

python -m bench.peers.pysyncobj_member SETTINGS: each line of standard input is a JSON list; the replies are JSON, too.
"""

from __future__ import annotations

import gc
import json
import sys
import threading
import time
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, SyncObjException
from pysyncobj.batteries import ReplDict

from quorate.cli.bench.histogram import Histogram
from quorate.cli.bench.load import KEYS, WARM_UP_PART

LOST_S = 5.0  # a reply that takes longer counts as lost


class _Load:
    """A closed loop: each reply starts the next write."""

    def __init__(self, values: Any, outstanding: int, seconds: float, value_bytes: int) -> None:
        self._values = values
        self._value = "x" * value_bytes
        self._name = str(outstanding)
        self._begun = 0
        self._in_flight = outstanding
        self._begin_s = time.perf_counter() + seconds * WARM_UP_PART
        self._end_s = self._begin_s + seconds
        self._ended = threading.Event()
        self._failed = 0
        self._took_s: list[float] = []

    def run(self, blocks: bool) -> dict[str, Any]:
        if blocks:
            self._write_one_at_a_time()
        else:
            for _ in range(self._in_flight):
                self._begin()
            self._ended.wait(self._end_s - time.perf_counter() + LOST_S)
        histogram = Histogram()
        for took_s in self._took_s:
            histogram.add(took_s)
        return {"buckets": histogram.buckets, "failed": self._failed}

    def _next_key(self) -> str:
        self._begun += 1
        return f"{self._name}-{self._begun % KEYS}"

    def _write_one_at_a_time(self) -> None:
        while (begun_s := time.perf_counter()) < self._end_s:
            try:
                self._values.set(self._next_key(), self._value, sync=True, timeout=LOST_S)
            except SyncObjException:
                self._failed += 1
            else:
                if self._begin_s < (now_s := time.perf_counter()) < self._end_s:
                    self._took_s.append(now_s - begun_s)

    def _begin(self) -> None:
        begun_s = time.perf_counter()

        def done(result: object, reason: int) -> None:
            now_s = time.perf_counter()
            if reason != FAIL_REASON.SUCCESS:
                self._failed += 1
            elif self._begin_s < now_s < self._end_s:
                self._took_s.append(now_s - begun_s)
            if now_s < self._end_s:
                self._begin()
            else:
                self._in_flight -= 1
                if not self._in_flight:
                    self._ended.set()

        self._values.set(self._next_key(), self._value, callback=done)


def main() -> None:
    """Run a member until it is killed."""
    own, others, settings = json.loads(sys.argv[1])
    values = ReplDict()
    member = SyncObj(own, others, consumers=[values], conf=SyncObjConf(**settings))
    gc.freeze()
    for line in sys.stdin:
        request = json.loads(line)
        if request:
            blocks, *load = request
            answer: Any = _Load(values, *load).run(blocks)
        else:
            status = member.getStatus()
            answer = {"ready": member.isReady(), "leads": status["leader"] == status["self"]}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
