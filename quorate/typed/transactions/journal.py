"""The undo log of the call that is running."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from itertools import chain, islice, repeat
from typing import Any, ClassVar

Step = tuple[Callable[[Any, Any, Any], object], Any, Any, Any]
"""Undoes one change: a function, and its arguments `(changed, where, old)`, as for `setattr`. `where` may be None.

A step is logged before its change, and does nothing if that is absent. So a change may fail, and a rollback may be
interrupted and begin again.
"""

ABSENT: Any = object()

_FEW_ITEMS = 256


class Changing:
    """An object that logs its own steps, and can say what they amount to."""

    __slots__ = ()

    def _net_change(self, steps: list[Step]) -> list[list[Any]]:
        """Describe the changes that these steps would undo, in pieces whose order does not matter; see `effects`."""
        raise NotImplementedError


class Journal:
    """What a call has changed.

    Attributes:
        steps: the steps' items, in one flat list. A tuple for each would keep the garbage collector busy, and triple
            the time of a large call.
        log: adds a step.
        saved: the ids of the containers whose order has been saved, so that removals need no steps of their own.
        records: each record that the call has touched, by id, with its earlier values; None for these if it is new.
        unchecked: each container that may have gained a wrong or a plain value, by id, with the keys or positions.
        deferring: the dicts that defer their deletions; None if they must not.
        has_seen_deleted: whether the call has met such a deleted item.
    """

    __slots__ = ("deferring", "has_seen_deleted", "log", "records", "saved", "steps", "unchecked")

    rollbacks: ClassVar[int] = 0  # in this process; see `stable`

    def __init__(self) -> None:
        self.steps: list[Any] = []
        self.log: Callable[[Step], None] = self.steps.extend
        self.saved: set[int] = set()
        self.records: dict[int, tuple[Any, tuple[Any, ...] | None]] = {}
        self.unchecked: dict[int, tuple[Any, Any]] = {}
        self.deferring: list[Any] | None = [] if may_defer.get() else None
        self.has_seen_deleted = False

    def roll_back(self) -> None:
        """Undo the changes, latest first. This journal must not be `current`."""
        steps = self.steps
        if steps:
            Journal.rollbacks += 1
        while steps:
            steps[-4](steps[-3], steps[-2], steps[-1])
            del steps[-4:]

    def changes(self) -> Iterator[tuple[Any, Any, Any]]:
        """Yield the arguments of each step."""
        return zip(self.steps[1::4], self.steps[2::4], self.steps[3::4], strict=True)


current: ContextVar[Journal | None] = ContextVar("quorate_journal", default=None)
may_defer = ContextVar("quorate_may_defer", default=True)


def stable(items: Any) -> Iterable[Any]:
    """Return the items of a collection or a dict's view, for work that pauses.

    A query may change the collection during a pause. Its rollback restores the order, but breaks iterators.
    """
    return _handed_over(list(items)) if len(items) <= _FEW_ITEMS else chain.from_iterable(_stable_runs(items))


def _stable_runs[T](items: Iterable[T]) -> Iterator[Iterable[T]]:
    rollbacks = Journal.rollbacks
    remaining = iter(items)
    count = 0
    while run := list(islice(remaining, _FEW_ITEMS)):
        count += len(run)
        yield _handed_over(run)
        if Journal.rollbacks != rollbacks:
            yield _handed_over(list(islice(items, count, None)))
            return


def _handed_over[T](items: list[T]) -> Iterator[T]:
    """Keep no reference to an item that has been yielded: snapshots find shared objects by their reference counts."""
    items.reverse()
    return map(list.pop, repeat(items, len(items)))
