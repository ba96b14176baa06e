"""A program that puts and runs trivial jobs, with an embedded member or with Dramatiq.

python -m bench.peers.jobs_host SETTINGS: each line of standard input is a JSON list, with the name of a measurement and
its arguments. The replies are JSON, too.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib import import_module
from typing import Any

MIN_JOBS = 64
WARM_UP_JOBS = 200
MAX_JOBS = 50_000  # below a queue's default limit
IDLE_QUEUES = 1000
IDLE_SCHEDULES = 500
QUIET_S = 2.0  # a member has finished starting its workers and schedules once it writes nothing for this long
TIMEOUT_S = 120.0
POLL_S = 0.002

Figures = dict[str, float]


class Batch:
    """Jobs that are numbered from 0, and their runs."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.has_run = threading.Event()
        self._runs: list[int] = []

    def run(self, number: int) -> None:
        self._runs.append(number)
        if len(self._runs) >= self.size:
            self.has_run.set()

    def check(self, left: int) -> None:
        """Raise unless each job has run exactly once, and none is `left` in the queue."""
        if left or sorted(self._runs) != list(range(self.size)):
            runs = f"{len(set(self._runs))} of {self.size} jobs ran, in {len(self._runs)} runs"
            raise RuntimeError(f"{runs}, and the queue still holds {left}")


class Throughput:
    """The load of all systems. Their workers call `run`."""

    def __init__(self, producers: int) -> None:
        self._producers = producers
        self._batch = Batch(0)

    def run(self, number: int) -> None:
        self._batch.run(number)

    def measure(self, put: Callable[[int], object], left: Callable[[], int], seconds: float) -> Figures:
        """Warm up, and then time as many jobs as should take `seconds`."""
        rate = self._rate(put, left, WARM_UP_JOBS)
        rate = self._rate(put, left, _size(rate, seconds / 5))  # the first batch has also opened connections
        return {"rate": self._rate(put, left, _size(rate, seconds))}

    def _rate(self, put: Callable[[int], object], left: Callable[[], int], size: int) -> float:
        def produce(first: int) -> None:
            for number in range(first, size, self._producers):
                put(number)

        self._batch = Batch(size)
        began_s = time.perf_counter()
        with ThreadPoolExecutor(self._producers) as producers:
            list(producers.map(produce, range(self._producers)))
        self._batch.has_run.wait(TIMEOUT_S)
        while left() and time.perf_counter() < began_s + TIMEOUT_S:  # the last jobs are still being marked done
            time.sleep(POLL_S)
        took_s = time.perf_counter() - began_s
        self._batch.check(left())
        return size / took_s


def _size(rate: float, seconds: float) -> int:
    return min(max(MIN_JOBS, round(rate * seconds)), MAX_JOBS)


class DramatiqHost:
    """Dramatiq with its default middleware."""

    def __init__(self, settings: dict[str, Any]) -> None:
        redis = import_module("dramatiq.brokers.redis")  # by name, so that types check alike with and without it
        self._broker = redis.RedisBroker(host=settings["host"], port=settings["port"], max_connections=10_000)
        self._prefetch = settings["prefetch"]

    def status(self) -> dict[str, bool]:
        from redis import RedisError

        try:
            return {"ready": self._broker.client.ping(), "leads": True}
        except RedisError:
            return {"ready": False, "leads": True}

    def throughput(self, workers: int, producers: int, seconds: float) -> Figures:
        dramatiq = import_module("dramatiq")
        load = Throughput(producers)
        actor = dramatiq.actor(load.run, broker=self._broker)
        self._broker.emit_after("process_boot")  # as Dramatiq's command does
        worker = dramatiq.Worker(self._broker, worker_threads=workers)
        if self._prefetch:
            worker.queue_prefetch = self._prefetch
        worker.start()
        return load.measure(actor.send, partial(self._broker.do_qsize, actor.queue_name), seconds)


class MemberHost:
    """A `Member` with its default settings."""

    def __init__(self, settings: dict[str, Any]) -> None:
        from quorate import Member

        self._member = Member(**settings)
        self._member.start()

    def status(self) -> dict[str, bool]:
        return _status(self._member, self._node())

    def throughput(self, workers: int, producers: int, seconds: float) -> Figures:
        from quorate import Queue

        load = Throughput(producers)
        queue = Queue(self._member, "jobs", int)
        queue.worker(concurrency=workers)(lambda job: load.run(job.value))
        return load.measure(queue.put, queue.length, seconds)

    def idle(self, seconds: float) -> Figures:
        from quorate import Queue

        before = _idle_cost(self._node, time.sleep, seconds)
        batch = Batch(IDLE_QUEUES)
        queues = [Queue(self._member, f"idle-{number}", int) for number in range(IDLE_QUEUES)]
        for queue in queues:
            queue.worker(concurrency=1)(lambda job: batch.run(job.value))
        _declare_schedules(self._member, lambda tick: None)
        after = _idle_cost(self._node, time.sleep, seconds)
        for number, queue in enumerate(queues):  # shows that the workers were waiting
            queue.put(number)
        batch.has_run.wait(TIMEOUT_S)
        batch.check(left=0)
        return {name: after[name] - before[name] for name in after}

    def _node(self) -> Any:
        return self._member.status()[0].node


class AsyncMemberHost:
    """An `AsyncMember` with its default settings. Its loop runs only during measurements."""

    def __init__(self, settings: dict[str, Any]) -> None:
        from quorate import AsyncMember

        self._run = asyncio.Runner().run
        self._member = AsyncMember(**settings)
        self._batch = Batch(0)
        self._takers: list[asyncio.Task[None]] = []
        self._run(self._member.start())

    def status(self) -> dict[str, bool]:
        return _status(self._member, self._node())

    def waiting(self, style: str, workers: int, seconds: float) -> Figures:
        """Measure the CPU time of a job, with workers in the style "worker" or "take"."""
        queue = self._run(self._queue("jobs", style, workers))
        _wait_until_quiet(self._node, self._sleep, QUIET_S / 10)
        cpu_s = self._run(self._cpu_s([queue], WARM_UP_JOBS))
        return {"cpu_ms": 1000 * self._run(self._cpu_s([queue], _size(1 / cpu_s, seconds)))}

    def idle(self, seconds: float) -> Figures:
        async def report(tick: object) -> None:
            pass

        async def declare() -> list[Any]:
            _declare_schedules(self._member, report)
            return [await self._queue(f"idle-{number}", "worker", 1) for number in range(IDLE_QUEUES)]

        before = _idle_cost(self._node, self._sleep, seconds)
        queues = self._run(declare())
        after = _idle_cost(self._node, self._sleep, seconds)
        self._run(self._cpu_s(queues, IDLE_QUEUES))  # shows that the workers were waiting
        return {name: after[name] - before[name] for name in after}

    async def _queue(self, name: str, style: str, workers: int) -> Any:
        from quorate import AsyncQueue

        async def work(job: Any) -> None:
            self._batch.run(job.value)

        async def take() -> None:
            while True:
                async with queue.take() as job:
                    await work(job)

        queue = AsyncQueue(self._member, name, int)
        if style == "worker":
            queue.worker(concurrency=workers)(work)
        else:
            self._takers += [asyncio.create_task(take()) for _ in range(workers)]
        return queue

    async def _cpu_s(self, queues: list[Any], size: int) -> float:
        """Return the CPU time per job. A single producer is slower than the workers, so nearly all of them wait."""
        self._batch = Batch(size)
        began_s = time.process_time()
        async with asyncio.timeout(TIMEOUT_S):
            for number in range(size):
                await queues[number % len(queues)].put(number)
            for queue in queues:
                while await queue.length():
                    await asyncio.sleep(POLL_S)
        used_s = time.process_time() - began_s
        self._batch.check(left=0)
        return used_s / size

    def _sleep(self, seconds: float) -> None:
        self._run(asyncio.sleep(seconds))

    def _node(self) -> Any:
        return self._run(self._member.status())[0].node


def _status(member: Any, node: dict[str, Any]) -> dict[str, bool]:
    from quorate.raft.features import FEATURE_LEVEL

    return {"ready": member.ready and node["feature_level"] == FEATURE_LEVEL, "leads": member.is_leader}


def _declare_schedules(member: Any, function: Callable[[Any], object]) -> None:
    hour = (time.gmtime().tm_hour + 12) % 24  # so that none is due
    for number in range(IDLE_SCHEDULES):
        member.cron(f"{number % 60} {hour} * * *", name=f"daily-{number}")(function)


def _wait_until_quiet(node: Callable[[], Any], sleep: Callable[[float], None], quiet_s: float) -> None:
    """Wait until the log stops growing. If it never does, the measurement shows that."""
    for _ in range(10):
        index = node()["last_index"]
        sleep(quiet_s)
        if node()["last_index"] == index:
            return


def _idle_cost(node: Callable[[], Any], sleep: Callable[[float], None], seconds: float) -> Figures:
    _wait_until_quiet(node, sleep, QUIET_S)
    index = node()["last_index"]
    began_s = time.process_time()
    sleep(seconds)
    return {
        "cpu_percent": 100 * (time.process_time() - began_s) / seconds,
        "threads": len(os.listdir("/proc/self/task")),
        "entries": node()["last_index"] - index,
    }


def main() -> None:
    """Serve requests until this process is killed."""
    kind, settings = json.loads(sys.argv[1])
    host = {"Member": MemberHost, "AsyncMember": AsyncMemberHost, "Dramatiq": DramatiqHost}[kind](settings)
    for line in sys.stdin:
        name, *arguments = json.loads(line) or ["status"]
        try:
            answer = getattr(host, name)(*arguments)
        except Exception as error:
            answer = {"error": repr(error)}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
