"""Runs long work on a state in slices, so that the loop can do other things in between.

The work is ordinary code that calls `pause` now and then. Under `steps` it runs in a greenlet, which `pause` suspends
once the slice is over. Anywhere else `pause` does nothing, so scripts and offline tools call the same functions.

Queries may run during a pause, so the work must not pause while the state is half changed.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import copy_context
from itertools import islice

from greenlet import getcurrent, greenlet

SLICE_S = 0.006  # above the GIL's switch interval, or a thread that waits would never get to demand it
PAUSE_S = 1e-6  # not 0, or the loop would resume the work up to 50 times before polling timers and sockets
RUN_ITEMS = 2000  # take about a millisecond


class _Work(greenlet):
    is_late: Callable[[], bool]
    run_items: int
    locks: tuple[AbstractContextManager[object], ...] = ()


def pause() -> None:
    """Let the loop run, if the caller's slice is over. Raises `GreenletExit` if the work is abandoned meanwhile."""
    current = getcurrent()
    if type(current) is _Work and current.is_late():
        assert current.parent is not None
        for lock in current.locks:
            lock.__exit__(None, None, None)
        try:
            current.parent.switch()
        finally:
            for lock in current.locks:
                lock.__enter__()


def suspend() -> None:
    """End the slice now, because the work must wait for its input. Only work under `steps` may call this."""
    current = getcurrent()
    assert type(current) is _Work
    current.is_late = lambda: True
    pause()


@contextmanager
def holding(lock: AbstractContextManager[object]) -> Iterator[None]:
    """Hold a lock, except during pauses."""
    current = getcurrent()
    with lock:
        if type(current) is not _Work:
            yield
            return
        current.locks += (lock,)
        try:
            yield
        finally:
            current.locks = current.locks[:-1]


@contextmanager
def without_pauses() -> Iterator[None]:
    """Keep `pause` from ending the slice, because the state is half changed. Only work under `steps` needs this."""
    current = getcurrent()
    assert type(current) is _Work
    is_late = current.is_late
    current.is_late = _never_late
    try:
        yield
    finally:
        current.is_late = is_late


def can_pause() -> bool:
    """Whether the caller runs under `steps`."""
    return type(getcurrent()) is _Work


def run_length(max_items: int = RUN_ITEMS) -> int:
    """Return the length of the lists from `in_runs`."""
    current = getcurrent()
    return min(current.run_items, max_items) if type(current) is _Work else max_items


def in_runs[T](items: Iterable[T], max_items: int = RUN_ITEMS) -> Iterator[list[T]]:
    """Yield the items in lists, with a `pause` after each. No result may depend on how long the lists are."""
    count = run_length(max_items)
    remaining = iter(items)
    while run := list(islice(remaining, count)):
        yield run
        pause()


def _never_late() -> bool:
    return False


def _timed_slice() -> Callable[[], bool]:
    until_s = time.perf_counter() + SLICE_S
    return lambda: time.perf_counter() > until_s


def steps(
    work: Callable[[], object], begin_slice: Callable[[], Callable[[], bool]] = _timed_slice, run_items: int = RUN_ITEMS
) -> Generator[None]:
    """Run `work`, and yield between its slices. Closing the generator abandons the work.

    Args:
        begin_slice: returns a function that says whether the slice which begins now is over.
        run_items: the length of the lists from `in_runs`.
    """
    running = _Work(work)
    running.gr_context = copy_context()
    running.run_items = run_items
    try:
        while True:
            running.is_late = begin_slice()
            running.parent = getcurrent()
            running.switch()
            if running.dead:
                return
            yield
    finally:
        if running:  # a suspended greenlet is never collected
            running.is_late = _never_late
            running.parent = getcurrent()
            running.throw()


class TimedSlicer:
    """The `raft.driver.ports.Slicer` of a real member."""

    def steps(self, work: Callable[[], object]) -> Generator[None]:
        return steps(work)

    def rest_ms(self) -> int:
        return 0
