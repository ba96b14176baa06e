"""A process of `project.py` without a web server.

Each line of its input names a function below, with its arguments. It answers with a number.
"""

from __future__ import annotations

import sys
import threading
import time
import timeit
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from statistics import median
from typing import Any

import django
from django.core.cache import cache, caches
from django.utils.connection import ConnectionProxy

from quorate import Machine, command
from quorate.django.process import get_member

from .project import READY_S, TTL_S, VALUE, compute, configure, nap

STATEMENTS = {
    "get": "assert cache.get('item')",
    "set": "cache.set('item', VALUE, TTL_S)",
    "incr": "cache.incr('count')",
}
BATCH = 1000
IN_FLIGHT = 512
PAUSE_S = 0.002

_stopping = threading.Event()
_threads: list[threading.Thread] = []
_written_s: list[float] = []


class Orders(Machine):
    notes: dict[int, str]

    @command
    def add(self, count: int) -> None:
        for number in range(len(self.notes), len(self.notes) + count):
            self.notes[number] = f"{number:100}"


def leads() -> float:
    member = get_member()
    member.wait_until_ready(READY_S)
    return member.is_leader


def fill() -> None:
    for each in caches.all():
        each.set_many({"item": VALUE, "count": 0}, TTL_S)


def measure(alias: str, call: str, count: str) -> float:
    """Return the median time of a call, through the kind of proxy that `django.core.cache.cache` is."""
    names = globals() | {"cache": ConnectionProxy(caches, alias)}
    return median(timeit.repeat(STATEMENTS[call], globals=names, repeat=int(count), number=1))


# The GIL


def switch(interval_us: str) -> float:
    """Set the switch interval, and return the CPU time so far."""
    sys.setswitchinterval(int(interval_us) / 1e6)
    return time.process_time()


def compute_twice(steps: str) -> None:
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(compute, [int(steps)] * 2))


def put_keys(first: int | str, count: int | str) -> None:
    in_flight: deque[Any] = deque()
    with get_member().pipeline() as pipeline:
        for number in range(int(first), int(first) + int(count)):
            if len(in_flight) == IN_FLIGHT:
                in_flight.popleft().get()
            in_flight.append(pipeline.put(f"key{number}", b"x" * 100))
    for put in in_flight:
        put.get()


# Threads in the background


def keep_computing() -> None:
    _repeat(lambda: compute(1000))


def keep_napping() -> None:
    _repeat(nap)


def keep_reading() -> None:
    _repeat(lambda: cache.get("item"), PAUSE_S)


def keep_writing() -> None:
    def write() -> None:
        cache.set("item", VALUE, TTL_S)
        _written_s.append(time.monotonic())

    _written_s.clear()
    write()
    _repeat(write, PAUSE_S)


def longest_pause() -> float:
    """Return the longest time without a finished write, since `keep_writing`. It waits for one more write."""
    count = len(_written_s)
    while len(_written_s) == count:
        time.sleep(PAUSE_S)
    return max(later - earlier for earlier, later in pairwise(_written_s[:]))


def stop_threads() -> None:
    _stopping.set()
    while _threads:
        _threads.pop().join()
    _stopping.clear()


def _repeat(function: Callable[[], object], pause_s: float = 0) -> None:
    def run() -> None:
        while not _stopping.is_set():
            function()
            if pause_s:
                time.sleep(pause_s)

    _threads.append(threading.Thread(target=run, daemon=True))
    _threads[-1].start()


# Memory


def add_pages(count: str, size: str) -> None:
    for first in range(0, int(count), BATCH):
        cache.set_many({f"page{number}": b"x" * int(size) for number in range(first, first + BATCH)}, TTL_S)


def add_other_state(count: str) -> None:
    """Add so many records to the typed machine, and as many keys to the store."""
    member = get_member()
    for first in range(0, int(count), BATCH):
        member.calls.add(BATCH)
        put_keys(first, BATCH)


def main() -> None:
    configure()
    django.setup()
    for line in sys.stdin:
        function, *arguments = line.split()
        print(float(globals()[function](*arguments) or 0), flush=True)


if __name__ == "__main__":
    main()
