"""Keeps a large state out of CPython's garbage collections, which stop all threads while they scan it (ADR 0016).

Once a state is large, the member's loop collects garbage itself, before much has accumulated, and freezes the
survivors. Later collections skip those. Reference counting still frees a frozen object, but not one that dies in a
cycle. So everything is scanned again if the heap outgrows the state.
"""

from __future__ import annotations

import gc
import math
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import islice
from types import FunctionType, MethodType, ModuleType
from typing import Any

import gevent

from .forks import on_fork
from .slices import PAUSE_S

POLL_S = 0.2
IDLE_POLL_S = 1.0  # while the states are small and the loop has little to do
WORK_S = 0.1  # the loop's CPU time between two collections, which bounds how much a state can change meanwhile
SLOW_S = 0.005  # the survivors of a faster collection stay unfrozen
LARGE_REFERENCES = 300_000  # about 50,000 records, which add 10 ms to a collection
LARGE_SNAPSHOT_BYTES = 1 << 21
MAX_HEAP_GROWTH = 2.5  # relative to the state; a switch of code rightly doubles the heap
BLOATED_S = 30.0  # how long the heap may exceed that, as it does for a snapshot during a switch
THAW_INTERVAL_S = 3600.0  # a few dead objects do not show in the heap's size, but may hold files or large buffers
MEASURE_GROWTH = 1.125  # the states are measured again when the heap has grown by this factor
SAMPLE_ITEMS = 256  # of each container
MAX_SAMPLED = 10_000  # take about 10 ms

States = Callable[[], Iterable[object]]

_CODE = (type, ModuleType, FunctionType, MethodType)  # these lead to the rest of the program


class Collector:
    """Manages garbage collection for all members of a process, which share one loop."""

    def __init__(self) -> None:
        self._watched: list[States] = []
        self._restores = 0  # large ones, in progress
        self._tended_cpu_s = 0.0
        self._has_frozen = False
        self._has_host_frozen = False
        self._thaw_at_s = math.inf
        self._bloated_since_s = math.inf
        self._measured_blocks = 0
        self._references = 1.0  # the highest estimate
        self._blocks_per_reference = math.inf  # the lowest ratio, at which the heap had the least garbage

    @contextmanager
    def watching(self, states: States) -> Iterator[None]:
        """Watch the state machines that a function returns, from this thread's loop."""
        # Not `gc.callbacks`: they run in the host's threads, where they would swallow a Ctrl-C.
        polling = gevent.spawn(self._poll)
        watched = self._watched  # a forked child has another list
        watched.append(states)
        try:
            yield
        finally:
            polling.kill(block=False)
            watched.remove(states)
            if not self._watched:
                self._release()

    @contextmanager
    def restoring(self, size_bytes: int) -> Iterator[None]:
        """Announce a restore from a snapshot of this size. The new state cannot be measured until it is complete."""
        count = 1 if size_bytes >= LARGE_SNAPSHOT_BYTES else 0
        self._restores += count
        try:
            yield
        finally:
            self._restores -= count

    def tend(self) -> None:
        """Collect garbage if a state is large, and freeze the survivors if there are many."""
        if not gc.isenabled() or not gc.get_threshold()[0]:
            return  # the host decides when to collect
        if not self._restores:
            blocks = sys.getallocatedblocks()
            self._measure(blocks)
            if self._has_frozen and self._is_thaw_due(blocks):
                self._thaw()
            elif self._references < LARGE_REFERENCES:
                return
        began_s = time.thread_time()
        gc.collect()
        if time.thread_time() - began_s >= SLOW_S:
            self._freeze()

    def begin_in_child(self) -> None:
        """Forget the parent's members."""
        self._watched = []
        self._restores = 0
        self._tended_cpu_s = 0.0
        self._release()

    def _poll(self) -> None:
        is_active = True
        while True:
            gevent.sleep(POLL_S if is_active else IDLE_POLL_S, ref=False)
            has_worked = time.thread_time() - self._tended_cpu_s >= WORK_S
            if has_worked:
                self.tend()
                self._tended_cpu_s = time.thread_time()
            is_active = has_worked or self._restores > 0 or self._references >= LARGE_REFERENCES

    def _measure(self, blocks: int) -> None:
        states = [state for watched in self._watched for state in watched()]
        if not states or blocks < MEASURE_GROWTH * self._measured_blocks:
            self._measured_blocks = min(blocks, self._measured_blocks)
            return
        self._measured_blocks = blocks
        references = estimate_references(states)
        self._references = max(references, self._references)  # a worker has no state while it replaces its copy
        if references >= LARGE_REFERENCES:
            self._blocks_per_reference = min(blocks / references, self._blocks_per_reference)
            gevent.sleep(PAUSE_S)  # a collection follows

    def _is_thaw_due(self, blocks: int) -> bool:
        now_s = time.monotonic()
        if blocks > MAX_HEAP_GROWTH * self._blocks_per_reference * self._references:
            self._bloated_since_s = min(now_s, self._bloated_since_s)
        else:
            self._bloated_since_s = math.inf
        return now_s >= min(self._thaw_at_s, self._bloated_since_s + BLOATED_S)

    def _forget_sizes(self) -> None:
        self._measured_blocks = 0
        self._references = 1.0
        self._blocks_per_reference = math.inf

    def _freeze(self) -> None:
        if not self._has_frozen:
            self._has_frozen = True
            self._has_host_frozen = gc.get_freeze_count() > 0
        if not self._has_host_frozen:
            self._thaw_at_s = min(self._thaw_at_s, time.monotonic() + THAW_INTERVAL_S)
        gc.freeze()

    def _thaw(self) -> None:
        gc.unfreeze()
        self._thaw_at_s = math.inf
        self._forget_sizes()

    def _release(self) -> None:
        if self._has_host_frozen:
            return  # its objects would thaw too; the sizes stay, to bound what the next member adds
        if self._has_frozen:
            self._has_frozen = False
            self._thaw()
        self._forget_sizes()


def estimate_references(roots: Iterable[object]) -> float:
    """Estimate how many references the data under these objects has, from the first items of each container."""
    pending = deque((root, 1.0) for root in roots)  # each with the number of objects that it stands for
    seen: set[int] = set()
    total = 0.0
    while pending:
        parent, weight = pending.popleft()
        count, sample = _sample(parent)
        total += weight * count
        if len(seen) >= MAX_SAMPLED:
            continue
        for child in sample:
            has_references = gc.is_tracked(child) or type(child) in (dict, tuple)
            if has_references and id(child) not in seen and not issubclass(type(child), _CODE):
                seen.add(id(child))
                pending.append((child, weight * count / len(sample)))
    return total


def _sample(parent: Any) -> tuple[int, list[object]]:
    """Return how many objects this one refers to, and some of them. None of the user's code runs."""
    kind: Any
    for kind in (dict, list, tuple, set, frozenset, deque):
        if issubclass(type(parent), kind):
            items = dict.values(parent) if kind is dict else kind.__iter__(parent)
            try:
                return kind.__len__(parent), list(islice(items, SAMPLE_ITEMS))
            except RuntimeError:  # another thread has changed it
                return 0, []
    referents = gc.get_referents(parent)
    return len(referents), referents[:SAMPLE_ITEMS]


COLLECTOR = Collector()
on_fork(COLLECTOR.begin_in_child)
