"""A program with one embedded member, which generates the load when it leads.

python -m bench.peers.embedded_member SETTINGS: each line of standard input is a JSON list; the replies are JSON, too.
Whatever this module imports counts as the member's memory.
"""

from __future__ import annotations

import asyncio
import gc
import json
import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from time import perf_counter
from typing import Any

from quorate import AsyncMember, Member, RaftError
from quorate.cli.bench.histogram import Histogram

TIMEOUT_S = 10.0  # per write


class _Load:
    """The requests of a closed loop, and their latencies after the warm-up."""

    def __init__(
        self,
        reads: bool,
        is_local: bool,
        outstanding: int,
        warm_up_s: float,
        seconds: float,
        keys: int,
        value_bytes: int,
    ) -> None:
        self.reads = reads
        self.is_local = is_local
        self.outstanding = outstanding
        self.value = b"x" * value_bytes
        self.failed = 0
        self._keys = keys
        self._begun = 0
        self._begin_s = perf_counter() + warm_up_s
        self._end_s = self._begin_s + seconds
        self._took_s: list[float] = []

    def next_key(self) -> str:
        self._begun += 1
        return f"{self.outstanding}-{self._begun % self._keys}"

    def is_running(self) -> bool:
        return perf_counter() < self._end_s

    def record(self, begun_s: float) -> None:
        now_s = perf_counter()
        if self._begin_s < now_s and (now_s < self._end_s or not self._took_s):  # even a stalled run has a result
            self._took_s.append(now_s - begun_s)

    def summary(self) -> dict[str, Any]:
        histogram = Histogram()
        for took_s in self._took_s:
            histogram.add(took_s)
        return {"buckets": histogram.buckets, "failed": self.failed}


def _read(member: Member, load: _Load) -> None:
    key = load.next_key()
    member.put(key, load.value, timeout=TIMEOUT_S)
    get = member.local.get if load.is_local else member.get
    while load.is_running():
        begun_s = perf_counter()
        if get(key) == load.value:
            load.record(begun_s)
        else:
            load.failed += 1


def _write_one_at_a_time(member: Member, load: _Load) -> None:
    while load.is_running():
        begun_s = perf_counter()
        try:
            member.put(load.next_key(), load.value, timeout=TIMEOUT_S)
            load.record(begun_s)
        except RaftError:
            load.failed += 1


def _write_in_a_pipeline(member: Member, load: _Load) -> None:
    in_flight: deque[tuple[float, Any]] = deque()
    with member.pipeline() as pipeline:
        while load.is_running():
            while len(in_flight) < load.outstanding:
                in_flight.append((perf_counter(), pipeline.put(load.next_key(), load.value, timeout=TIMEOUT_S)))
            begun_s, future = in_flight.popleft()
            try:
                future.get()
                load.record(begun_s)
            except RaftError:
                load.failed += 1
        for _, future in in_flight:  # these end after the measurement
            with suppress(RaftError):
                future.get()


async def _write_in_tasks(member: AsyncMember, load: _Load) -> None:
    async def write() -> None:
        while load.is_running():
            begun_s = perf_counter()
            try:
                await member.put(load.next_key(), load.value, timeout=TIMEOUT_S)
                load.record(begun_s)
            except RaftError:
                load.failed += 1

    await asyncio.gather(*(write() for _ in range(load.outstanding)))


def _generate(member: Member, load: _Load) -> None:
    if load.reads:
        _read(member, load)
    elif load.outstanding == 1:
        _write_one_at_a_time(member, load)
    else:
        _write_in_a_pipeline(member, load)


def _serve(member: Member | AsyncMember, generate: Callable[[_Load], None]) -> None:
    gc.freeze()  # as for PySyncObj
    for line in sys.stdin:
        if request := json.loads(line):
            load = _Load(*request)
            generate(load)
            answer = load.summary()
        else:
            answer = {"ready": member.ready, "leads": member.is_leader}
        print(json.dumps(answer), flush=True)


def main() -> None:
    """Run a member until it is killed."""
    class_name, settings = json.loads(sys.argv[1])
    if class_name == "Member":
        with Member(**settings) as member:
            _serve(member, lambda load: _generate(member, load))
    else:
        async_member = AsyncMember(**settings)
        with asyncio.Runner() as runner:
            runner.run(async_member.start())
            _serve(async_member, lambda load: runner.run(_write_in_tasks(async_member, load)))


if __name__ == "__main__":
    main()
