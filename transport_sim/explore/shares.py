"""Runs each partition of an exploration in its own worker process."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Self

from transport_sim.workers import NoAnswer, Worker

from .bounds import Bounds
from .partition import Partition
from .space import Space

_Call = tuple[str, tuple[Any, ...]]  # a method of `Partition`, and its arguments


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
