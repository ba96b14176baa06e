"""A process of the typed growth run. Each line of its input names a method, and it answers with a line of JSON."""

from __future__ import annotations

import gc
import json
import os
import pickle
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from bench.probe import peak_rss_bytes, rss_bytes
from quorate import Member, QuorateError, ReadFailed
from quorate.actors.runtime import background, slices

from .insides import Insides, has_own_copy
from .shop import Shop, new_orders
from .stalls import StallMeter

THINK_S = 0.01
READ_INTERVAL_S = 0.1
FILL_TIMEOUT_S = 60
MIN_FILL_COMMANDS = 1250  # more than the log keeps behind a snapshot, so that a new replica needs the snapshot
MAX_RECORDS_PER_COMMAND = 1000


class ReplicaHost:
    """A member and a thread that writes through it. Writes have the default timeout, and are not repeated."""

    def __init__(self, settings: dict[str, Any], samples_stacks: bool) -> None:
        self._member = Member(Shop, wait_ready=False, **settings)
        self._insides = background.call(partial(Insides, self._member))
        self._stalls = background.call(partial(StallMeter, samples_stacks=samples_stacks))
        self._writes: list[tuple[float, float, str]] = []
        self._written_s = 0.0
        self._answered_by = 0
        self._is_draining = threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)

    def start(self) -> None:
        self._member.start()
        self._writer.start()

    def close(self) -> None:
        self._is_draining.set()
        self._writer.join()
        self._member.close()

    def status(self) -> dict[str, Any]:
        if self._member.failure is not None:
            raise self._member.failure
        return {
            "leads": self._member.is_leader,
            "why_not_ready": self._member.why_not_ready,
            "written_s": self._written_s,
            "answered_by": self._answered_by,
            **background.call(self._insides.status),
        }

    def fill(self, records: int) -> None:
        step = min(records // MIN_FILL_COMMANDS, MAX_RECORDS_PER_COMMAND)
        for first in range(0, records, step):
            self._member.calls.options(timeout=FILL_TIMEOUT_S).add(first, min(step, records - first))

    def count(self) -> int:
        return _local_count(self._member)[0]

    def snapshot(self) -> int:
        return background.call(self._insides.snapshot)

    def compare(self) -> int:
        return background.call(self._insides.compare)

    def backup(self, file: str) -> None:
        self._member.cluster.backup(file)

    def take(self) -> dict[str, Any]:
        """Return what has happened since the last call."""
        writes = self._writes[:]
        del self._writes[: len(writes)]
        report = {
            "writes": writes,
            "stall": background.call(self._stalls.take),
            "counts": background.call(self._insides.take_counts),
            "rss_bytes": rss_bytes(),
            "peak_bytes": peak_rss_bytes(os.getpid()),
        }
        Path("/proc/self/clear_refs").write_text("5")  # resets the peak
        return report

    def _write(self) -> None:
        self._member.wait_until_ready()
        while not self._is_draining.wait(THINK_S):
            began_s = time.monotonic()
            try:
                self._answered_by = self._member.calls.pay()
            except QuorateError as error:
                self._writes.append((began_s, time.monotonic(), f"{type(error).__name__}: {error}"))
            else:
                self._writes.append((began_s, time.monotonic(), ""))
                self._written_s = began_s


class WorkerHost:
    """A process that attaches to a replica's member."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self._member = Member(Shop, **settings)

    def start(self) -> None:
        self._member.start()

    def read(self) -> tuple[int, int]:
        """Keep reading until this process has its own copy. Until then, the member's owner answers."""
        failures = 0
        while True:
            is_own = has_own_copy(self._member)
            count, failed = _local_count(self._member)
            failures += failed
            if is_own:
                return count, failures
            time.sleep(READ_INTERVAL_S)


class CodecHost:
    """A machine without a member."""

    def __init__(self, records: int) -> None:
        self._shop = Shop()
        self._shop.orders = new_orders(0, records)

    def quorate(self) -> dict[str, float]:
        copy = Shop()
        chunks, snapshot_s = _timed(lambda: list(self._shop.snapshot()))
        _, restore_s = _timed(lambda: copy.restore(chunks))
        if copy.orders != self._shop.orders:
            raise RuntimeError("the restored state differs")
        return {"snapshot": snapshot_s, "restore": restore_s, "bytes": sum(map(len, chunks))}

    def pickle(self) -> dict[str, float]:
        pickled, snapshot_s = _timed(lambda: pickle.dumps(self._shop.orders, pickle.HIGHEST_PROTOCOL))
        _, restore_s = _timed(lambda: pickle.loads(pickled))
        return {"snapshot": snapshot_s, "restore": restore_s, "bytes": len(pickled)}


def _local_count(member: Member[Shop]) -> tuple[int, int]:
    """Return the number of records, and how many reads failed before the state was there."""
    failures = 0
    while True:
        try:
            return member.local.count(), failures
        except ReadFailed:
            failures += 1
            time.sleep(THINK_S)


def _timed[T](work: Callable[[], T]) -> tuple[T, float]:
    """Run work in slices, as a member does, and return its result and its CPU time."""
    results = []
    gc.collect()
    began_s = time.process_time()
    for _ in slices.steps(lambda: results.append(work())):
        pass
    return results[0], time.process_time() - began_s


def main() -> None:
    """Serve requests until the input ends."""
    kind, *settings = json.loads(sys.argv[1])
    host = {"replica": ReplicaHost, "worker": WorkerHost, "codec": CodecHost}[kind](*settings)
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        try:
            answer = {"result": getattr(host, name)(*arguments)}
        except Exception as error:
            answer = {"error": f"{name}: {type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
