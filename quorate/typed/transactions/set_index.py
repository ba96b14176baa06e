"""Keeps the items of a large set in order, so that no single operation has to sort them."""

from __future__ import annotations

import heapq
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from operator import itemgetter
from typing import Any

from quorate.actors.runtime.slices import can_pause, in_runs, pause

from .journal import current
from .set_order import Key, can_change, sort_key

_MAX_UNSLICED = 2000  # items
_BLOCK = 512  # a block with twice as many items is split
_NATURAL = (str, int, bytes)  # `<` orders items of one of these types as their keys would
_last = itemgetter(-1)


def in_order(items: Iterable[Any]) -> list[Any]:
    """Return the items, sorted."""
    ordered = list(items)
    if len(ordered) > 1:
        ordered.sort(key=None if _natural_type(ordered) else sort_key)
    return ordered


def paced_if_long(items: Iterable[Any]) -> Iterable[Any]:
    """Return the items; those of a long list with a pause after each run."""
    return chain.from_iterable(in_runs(items)) if type(items) is list and _needs_slices(len(items)) else items


def _needs_slices(count: int) -> bool:
    """A call never pauses, since others would see its state half changed."""
    return count > _MAX_UNSLICED and can_pause() and current.get() is None


def _natural_type(items: Iterable[Any]) -> Any:
    """Return the type of all the items, if they have the same one and need no keys; otherwise None."""
    types = set(map(type, items))
    return cls if len(types) == 1 and (cls := types.pop()) in _NATURAL else None


def _drained(rows: list[Any]) -> Iterator[Any]:
    """Remove and yield the rows one by one, since freeing all keys at the end would be one long step."""
    rows.reverse()
    while rows:
        yield rows.pop()


class SetIndex:
    """Distinct items, sorted in short blocks. Keys are computed when needed, since they are larger than the items."""

    __slots__ = ("_blocks", "_mutable", "_natural")

    def __init__(self, items: Iterable[Any], count: int) -> None:
        """Sort `count` items. If they are many, this may pause."""
        self._mutable: dict[Any, Any] = {}  # items whose keys can change, which are sorted for each iteration
        self._blocks: list[list[Any]] = []  # none is empty
        if _needs_slices(count):
            self._fill_in_slices(items)
            return
        listed = list(items)
        self._natural = _natural_type(listed)
        ordered = iter(sorted(listed)) if self._natural else map(_last, self._sorted_rows(listed))
        while block := list(islice(ordered, _BLOCK)):
            self._blocks.append(block)

    def _fill_in_slices(self, items: Iterable[Any]) -> None:
        runs = list(in_runs(items))
        self._natural = _natural_type(chain.from_iterable(in_runs(chain.from_iterable(runs))))
        merging = []
        while runs:
            run = runs.pop()
            merging.append(_drained(sorted(run) if self._natural else self._sorted_rows(run)))
            pause()
        merged = heapq.merge(*merging)
        self._blocks += in_runs(merged if self._natural else map(_last, merged), _BLOCK)

    def _sorted_rows(self, items: list[Any]) -> list[tuple[Key, int, Any]]:
        """Set the mutable items aside, and sort the others. Ids keep items with equal keys from being compared."""
        rows = []
        for item in items:
            if can_change(key := sort_key(item)):
                self._mutable[item] = item
            else:
                rows.append((key, id(item), item))
        rows.sort(key=itemgetter(0))
        return rows

    def __iter__(self) -> Iterator[Any]:
        immutable = chain.from_iterable(self._blocks)
        if self._mutable:
            return iter(heapq.merge(immutable, in_order(self._mutable), key=sort_key))
        return immutable

    def insert(self, item: Any) -> None:
        """Add an item that is absent."""
        if type(item) is not self._natural:
            if can_change(sort_key(item)):
                self._mutable[item] = item
                return
            self._natural = None
        if not self._blocks:
            self._blocks.append([item])
            return
        number, at = self._locate(item)
        block = self._blocks[number]
        block.insert(at, item)
        if len(block) >= 2 * _BLOCK:
            self._blocks.insert(number + 1, block[_BLOCK:])
            del block[_BLOCK:]

    def delete(self, item: Any) -> Any:
        """Remove and return the item that equals the given one."""
        if self._mutable and item in self._mutable:
            return self._mutable.pop(item)
        number, at = (0, 0) if self._blocks[0][0] is item else self._find(item)
        block = self._blocks[number]
        stored = block.pop(at)
        if not block:
            del self._blocks[number]
        return stored

    def _locate(self, item: Any) -> tuple[int, int]:
        """Return the block and the position in it where an item belongs."""
        blocks = self._blocks
        last = len(blocks) - 1
        if type(item) is self._natural:
            number = bisect_left(blocks, item, 0, last, key=_last)
            return number, bisect_left(blocks[number], item)
        key = sort_key(item)
        number = bisect_left(blocks, key, 0, last, key=lambda block: sort_key(block[-1]))
        return number, bisect_left(blocks[number], key, key=sort_key)

    def _find(self, item: Any) -> tuple[int, int]:
        number, at = self._locate(item)
        if self._blocks[number][at : at + 1] == [item]:
            return number, at
        # Keys and equality disagree: there are several NaNs, or the class defines `__eq__`.
        wanted = {item}
        for number, block in enumerate(self._blocks):
            if not wanted.isdisjoint(block):
                return number, [each in wanted for each in block].index(True)
        raise KeyError(item)
