"""Visits every world within the bounds once, with any number of processes, and stops at the first violation."""

from __future__ import annotations

import gc
import time
from array import array
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, Self

from quorate.system.paths import exists
from quorate.transport_sim.workers import NoAnswer, Worker

from . import checkpoint
from .bounds import Bounds
from .partition import NOWHERE, Partition, packed, unpacked
from .space import Space

ROUND = 3000  # number of worlds that each process expands before the processes exchange results
SAVE_EVERY_S = 60.0
_UNLIMITED = 1 << 40

_Call = tuple[str, tuple[Any, ...]]  # a method of `Partition`, and its arguments


@dataclass(frozen=True)
class Violation:
    """A violated invariant.

    Attributes:
        promise: the invariant's id in the contract.
        path: a shortest path to the violation: the initial state's number, then the action numbers (see `world.py`).
    """

    promise: str
    message: str
    path: tuple[int, ...]


@dataclass
class Progress:
    """The progress of an exploration.

    Attributes:
        states: number of cluster states visited.
        transitions: number of state transitions taken.
        depth: the current depth of the breadth-first search, in steps.
        frontier: number of states that are still in the queue.
        elections: the highest number of elections in any visited state.
        committed: the length of the longest committed log.
        seconds: total duration, including earlier sessions.
        complete: whether every state within the bounds was visited.
        violations: the violations found; the exploration ends with the first round that finds any.
    """

    states: int = 0
    transitions: int = 0
    depth: int = 0
    frontier: int = 0
    elections: int = 0
    committed: int = 0
    seconds: float = 0.0
    complete: bool = False
    violations: list[Violation] = field(default_factory=list)


@dataclass(frozen=True)
class Limits:
    """The limits that stop an exploration before it is complete.

    Attributes:
        states: a hard limit on the number of states to visit; None for no limit.
        seconds: time limit of this session; None for no limit.
        stopped: called after each round; returns whether to stop.
    """

    states: int | None = None
    seconds: float | None = None
    stopped: Callable[[], bool] = lambda: False


class Walk:
    """An exhaustive breadth-first exploration of a cluster's states (*worlds*).

    Args:
        bounds: the bounds of the exploration.
        jobs: number of processes.
        symmetric: whether worlds that differ only in the names of the members are equal.
        file: the checkpoint file, or None. The exploration resumes from an existing checkpoint, which must have the
            same bounds and number of processes (see `checkpoint.check`).
    """

    def __init__(self, bounds: Bounds, jobs: int = 1, symmetric: bool = True, file: Path | None = None) -> None:
        self.bounds = bounds
        self.jobs = jobs
        self.symmetric = symmetric
        self.progress = Progress()
        self._file = file
        self._replies: list[dict[str, Any]] = []
        self._for_all: list[tuple[array[int], list[Any]]] = []  # new transitions of each partition, to distribute
        self._for_share = [array("Q") for _ in range(jobs)]

    def run(self, limits: Limits = Limits(), show: Callable[[Progress], None] = lambda progress: None) -> Progress:
        """Explore until done, or until a violation or a limit is reached; call `show` after each round.

        Raises:
            checkpoint.Unusable: the file cannot be resumed.
            ShareFailed: a worker process died.
            OSError: the file cannot be written.
        """
        progress = self.progress
        began = saved = time.monotonic()
        with Shares(self.bounds, self.symmetric, self.jobs) as pool, _gc_disabled():
            self._begin(pool)
            before_s = progress.seconds
            while not (self._is_over() or self._reached(limits, began)):
                self._round(pool, ROUND, limits.states)
                progress.seconds = before_s + time.monotonic() - began
                show(progress)
                if self._file is not None and time.monotonic() - saved > SAVE_EVERY_S and not progress.violations:
                    self._save(pool)
                    saved = time.monotonic()
            if self._file is not None and not progress.violations:
                self._save(pool)
        return progress

    def _is_over(self) -> bool:
        return self.progress.complete or bool(self.progress.violations)

    def _reached(self, limits: Limits, began: float) -> bool:
        if limits.states is not None and self.progress.states >= limits.states:
            return True
        late = limits.seconds is not None and time.monotonic() - began >= limits.seconds
        return late or limits.stopped()

    def _begin(self, pool: Shares) -> None:
        restored = checkpoint.read(self._file) if self._file is not None and exists(self._file) else None
        self._for_all = [(array("Q"), []) for _ in range(self.jobs)]
        if restored is None:
            pool.call_all("begin")
        else:
            checkpoint.check(restored, self.bounds, self.jobs, self.symmetric)
            if not all(pool.call_all("load", restored.shares)):
                problem = "this version of the core behaves differently from the one that created it"
                raise checkpoint.Unusable(self._file, problem)
            self.progress.depth = restored.depth
            self.progress.seconds = restored.seconds
        self._round(pool, 0, 0)

    def _round(self, pool: Shares, count: int, limit: int | None, advance: bool = False) -> None:
        """Let every partition expand some states, and distribute the results among the partitions."""
        requests = []
        quotas = self._quotas(limit)
        for share in range(self.jobs):
            worked_out = array("Q")
            remembered: list[Any] = []
            for other, (pairs, histories) in enumerate(self._for_all):
                if other != share:
                    worked_out.extend(pairs)
                    remembered += histories
            header = {"count": count, "quota": quotas[share], "advance": advance, "remembered": remembered}
            requests.append(packed(header, worked_out=worked_out, worlds=self._for_share[share]))
        self._for_all = []
        self._for_share = [array("Q") for _ in range(self.jobs)]
        self._replies = []
        for answer in pool.call_all("round", requests):
            reply, arrays = unpacked(answer)
            self._replies.append(reply)
            self._for_all.append((arrays["worked_out"], reply["remembered"]))
            for share in range(self.jobs):
                self._for_share[share].extend(arrays[f"to_{share}"])
        self._aggregate(pool, limit)

    def _aggregate(self, pool: Shares, limit: int | None) -> None:
        progress, replies = self.progress, self._replies
        progress.states = sum(reply["states"] for reply in replies)
        progress.transitions = sum(reply["transitions"] for reply in replies)
        progress.frontier = sum(reply["frontier"] for reply in replies)
        progress.elections = max(reply["elections"] for reply in replies)
        progress.committed = max(reply["committed"] for reply in replies)
        has_work = any(reply["level"] or reply["waiting"] for reply in replies) or any(self._for_share)
        broken = [one for reply in replies for one in reply["broken"]]
        if broken:
            progress.violations = self._violations(pool, broken)
        elif progress.frontier == 0 and not has_work:
            progress.complete = True
        elif not has_work:
            progress.depth += 1
            self._round(pool, 0, limit, advance=True)

    def _quotas(self, limit: int | None) -> list[int]:
        """Return how many states each partition may visit in the next round without exceeding the limit."""
        if limit is None:
            return [_UNLIMITED] * self.jobs
        left = max(limit - self.progress.states, 0)
        if left >= self.jobs or not self._replies:
            return [left // self.jobs] * self.jobs
        work = [reply["waiting"] or reply["level"] for reply in self._replies]
        neediest = work.index(max(work))
        return [left if share == neediest else 0 for share in range(self.jobs)]

    def _violations(self, pool: Shares, broken: list[dict[str, Any]]) -> list[Violation]:
        """Return the first violation of each invariant, sorted by contract id."""
        first: dict[str, dict[str, Any]] = {}
        for one in broken:
            first.setdefault(one["promise"], one)
        return [
            Violation(promise, first[promise]["message"], self._path_to(pool, first[promise]["from"], first[promise]))
            for promise in sorted(first)
        ]

    def _path_to(self, pool: Shares, record: int, broken: dict[str, Any]) -> tuple[int, ...]:
        path = [broken["action"]]
        while record != NOWHERE:
            number, share = divmod(record, self.jobs)
            record, action = pool.call(share, "came_from", number)
            path.append(action)
        return tuple(reversed(path))

    def _save(self, pool: Shares) -> None:
        assert self._file is not None
        self._round(pool, 0, 0)  # delivers everything in flight
        shares = pool.call_all("saved")
        state = checkpoint.Checkpoint(
            self.bounds, self.jobs, self.symmetric, self.progress.depth, self.progress.seconds, shares
        )
        checkpoint.write(self._file, state)


@contextmanager
def _gc_disabled() -> Iterator[None]:
    """Disable garbage collection: the search creates no cycles, and scanning its data would be slow."""
    collecting = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collecting:
            gc.enable()


# Runs each partition of an exploration in its own worker process.


class ShareFailed(Exception):
    """A worker process died, for instance because memory ran out."""


@dataclass
class _Share:
    """A lazy proxy that creates its `Partition` on first use, in the worker process."""

    bounds: Bounds
    symmetric: bool
    index: int
    count: int

    @cached_property
    def _partition(self) -> Partition:
        return Partition(Space(self.bounds, self.symmetric), self.index, self.count)

    def __call__(self, call: _Call) -> Any:
        return getattr(self._partition, call[0])(*call[1])


class Shares:
    """Calls methods of `count` partitions; a lone partition runs in this process. Use it as a context manager."""

    def __init__(self, bounds: Bounds, symmetric: bool, count: int) -> None:
        self._shares = [_Share(bounds, symmetric, index, count) for index in range(count)]
        self._workers = [Worker(share) for share in self._shares] if count > 1 else []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for worker in self._workers:
            worker.kill()

    def call(self, index: int, method: str, *arguments: object) -> Any:
        """Call a method on one search partition."""
        return self._run({index: (method, arguments)})[0]

    def call_all(self, method: str, arguments: Sequence[object] = ()) -> list[Any]:
        """Call a method on all partitions in parallel, with either one argument per partition or no argument."""
        return self._run({index: (method, tuple(arguments[index : index + 1])) for index in range(len(self._shares))})

    def _run(self, calls: dict[int, _Call]) -> list[Any]:
        if not self._workers:
            return [self._shares[0](calls[0])]
        for index, call in calls.items():
            self._workers[index].submit(call)
        answers = [self._workers[index].result() for index in calls]
        for answer in answers:
            if isinstance(answer, NoAnswer):
                raise ShareFailed(f"{answer.why}; check that there is enough memory")
        return answers
