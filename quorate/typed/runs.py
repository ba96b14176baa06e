"""Divides the capture of a snapshot into runs of items, so that no step grows with the state (contract N11).

A *run* is a few items that are handled without a pause. Limiting the number of items is not enough, because an item may
hold a long collection at any depth, or many short ones. So each run also has a `Budget` for the collections inside its
items. A collection that fits the budget is captured with the run. Any other becomes a `Long`, which has runs of its
own. The snapshot has the same bytes either way.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import chain, repeat, starmap
from typing import Any, TypeVar

from quorate.actors.runtime.slices import in_runs, pause, run_length

from .encoding import VALUE_2, Encoding
from .tables import Written
from .transactions.journal import stable

T = TypeVar("T")

MAX_RUN_ITEMS = 256  # stay in the CPU's cache while each field is handled in turn
NESTED_PER_ITEM = 16
_SEGMENT_ITEMS = 32

Column = Callable[[Encoding], Written]
"""Some values of one kind, captured. Each call converts them to msgpack types, in a new list or table."""


class Budget:
    """Limits how many nested items the capture of one run may include."""

    def __init__(self) -> None:
        self._run_items = run_length(MAX_RUN_ITEMS)
        self.renew()

    def renew(self) -> None:
        self._left = self._run_items * NESTED_PER_ITEM

    def admits(self, count: int, collections: int = 1) -> bool:
        """Spend the budget for `count` items in some collections; return False if they need runs of their own."""
        if count > self._left or count > self._run_items * collections:
            return False
        self._left -= count
        return True

    def runs(self, items: Iterable[T]) -> Iterator[list[T]]:
        """Yield the items in runs, each with a whole budget."""
        left = self._left
        for run in in_runs(items, self._run_items):
            self.renew()
            yield run
        self._left = left


@dataclass(eq=False, slots=True)
class Long:
    """A collection that was captured in runs. It stands in for a list or dict until it is packed.

    Attributes:
        count: how many values the runs yield. The keys of a dict count too.
        runs: a `Column` for each run; or, with `write_merged`, a `sorted_run`.
        is_map: whether it stands for a dict.
        write_merged: converts items of the merged runs to msgpack types.
    """

    count: int
    runs: list[Any]
    is_map: bool = False
    write_merged: Callable[[list[Any], Encoding], list[Any]] | None = None
    encoding: Encoding = VALUE_2

    def written(self, encoding: Encoding) -> Long:
        """Return the result of `Kind.write`, which leaves the work to `write_runs`."""
        if encoding.budget is not None:  # a union must know during the capture whether this alternative matches
            for _ in replace(self, encoding=encoding).write_runs():
                pause()
            encoding = replace(encoding, budget=None, rows=None, choices=None)
        return Long(self.count, self.runs, self.is_map, self.write_merged, encoding)

    def write_runs(self) -> Iterator[Written]:
        """Yield the written runs. If this object is dropped, each run is freed once it is written."""
        encoding = self.encoding
        if self.write_merged is not None:
            merged = heapq.merge(*[chain.from_iterable(drained(run.copy())) for run in self.runs])
            return map(self.write_merged, in_runs(merged, MAX_RUN_ITEMS), repeat(encoding))
        return (column(encoding) for column in drained(self.runs.copy()))

    def whole(self) -> list[Any] | dict[Any, Any]:
        """Return the list or dict that this stands for."""
        values = iter(self)
        return dict(zip(values, values, strict=True)) if self.is_map else list(values)

    def __iter__(self) -> Iterator[Any]:
        return chain.from_iterable(self.write_runs())

    def __len__(self) -> int:
        return self.count // 2 if self.is_map else self.count

    def __eq__(self, other: object) -> bool:
        """Compare with the default of a record's field."""
        return isinstance(other, list | dict) and len(other) == len(self) and self.whole() == other


def sorted_run(items: Iterable[Any]) -> list[tuple[Any, ...]]:
    """Sort some items, and return them in short segments.

    A merge frees each segment as it passes. Whole runs would all be freed at the end of the merge, in one long step.
    """
    return list(map(tuple, in_runs(sorted(items), _SEGMENT_ITEMS)))


def take_plain(value: list[Any] | dict[Any, Any], take: Callable[[Any, Encoding], Any], encoding: Encoding) -> Long:
    """Capture a long list or dict, given a function that captures its contents as msgpack types."""
    assert encoding.budget is not None
    items = chain.from_iterable(stable(value.items())) if isinstance(value, dict) else value
    runs = [tuple(map(take, run, repeat(encoding))) for run in encoding.budget.runs(items)]
    return Long(sum(map(len, runs)), list(map(_as_written, runs)), is_map=isinstance(value, dict))


def _as_written(values: tuple[Any, ...]) -> Column:
    return lambda _: list(values)


def drained[T](items: list[T]) -> Iterator[T]:
    """Remove and yield the items of a list, in order, so that they are freed one by one."""
    items.reverse()
    return starmap(items.pop, repeat((), len(items)))


def paced[T](items: Iterable[T]) -> Iterator[T]:
    """Yield the items, with a pause after each run."""
    return chain.from_iterable(in_runs(items, MAX_RUN_ITEMS))
