"""From the first put until four workers in the same process have run all jobs. The size is the number of jobs."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from importlib import import_module
from queue import SimpleQueue
from typing import Any
from uuid import uuid4

from bench.features.caller import TIMEOUT_S, Caller, Timer, timed
from quorate import AsyncQueue, Queue
from quorate.queues.queue import start_workers

WORKERS = 4


def _until_run(put: Callable[[int], object], runs: SimpleQueue[int], size: int) -> Timer:
    def put_and_wait() -> list[int]:
        for number in range(size):
            put(number)
        return sorted(runs.get(timeout=TIMEOUT_S) for _ in range(size))

    return timed(put_and_wait, list(range(size)))


def blocking(caller: Caller, size: int) -> Iterator[Timer]:
    runs: SimpleQueue[int] = SimpleQueue()
    queue = Queue(caller.store, uuid4().hex, int)
    queue.worker(concurrency=WORKERS)(lambda job: runs.put(job.value))
    start_workers(queue)  # for a guest, as `quorate work` does
    yield _until_run(queue.put, runs, size)


def awaited(caller: Caller, size: int) -> Iterator[Timer]:
    async def work(job: Any) -> None:
        runs.put_nowait(job.value)

    async def declare() -> None:
        queue.worker(concurrency=WORKERS)(work)

    async def put_and_wait() -> list[int]:
        for number in range(size):
            await queue.put(number)
        return sorted([await runs.get() for _ in range(size)])

    runs: asyncio.Queue[int] = asyncio.Queue()
    queue = AsyncQueue(caller.store, uuid4().hex, int)
    caller.run(declare())
    yield caller.timed(put_and_wait, list(range(size)))


def dramatiq(caller: Caller, size: int) -> Iterator[Timer]:
    library = import_module("dramatiq")
    runs: SimpleQueue[int] = SimpleQueue()
    broker = import_module("dramatiq.brokers.redis").RedisBroker(url=caller.addresses.redis_url)
    work = library.actor(lambda number: runs.put(number), actor_name="work", broker=broker)
    broker.emit_after("process_boot")  # as Dramatiq's command does
    worker = library.Worker(broker, worker_threads=WORKERS)
    worker.start()
    yield _until_run(work.send, runs, size)
    worker.stop()
