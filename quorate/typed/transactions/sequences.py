"""The lists and deques in a machine's state, and heaps, which `heapq` changes without calling their methods."""

from __future__ import annotations

import builtins
import heapq
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from importlib.util import module_from_spec
from itertools import islice
from operator import index as as_index
from types import ModuleType
from typing import Any, SupportsIndex

from quorate.system.interposition import intercept

from .journal import Journal, Step, current
from .journaled import Journaled

MAX_SHIFTED = 256


class Positions:
    """The positions in a sequence whose items need a check at the commit."""

    __slots__ = ("_marked", "_offset")

    def __init__(self) -> None:
        self._marked: set[int] | None = set()  # None stands for all
        self._offset = 0  # makes a change at the front of a deque cheap

    def within(self, length: int) -> list[int] | None:
        """Return the positions in order; None if every item needs a check."""
        if self._marked is None or len(self._marked) > MAX_SHIFTED + length // 8:
            return None
        return sorted([at + self._offset for at in self._marked])

    def mark(self, start: int, count: int) -> None:
        if self._marked is not None:
            self._marked.update(range(start - self._offset, start - self._offset + count))

    def mark_all(self) -> None:
        self._marked = None

    def follow(self, start: int, stop: int, count: int, length: int) -> None:
        """Follow the replacement of a slice with `count` items, in a sequence that had `length` items."""
        marked, shift = self._marked, count - (stop - start)
        if marked is None:
            return
        marked.difference_update(range(start - self._offset, stop - self._offset))
        if shift and not start:
            self._offset += shift
        elif shift and stop < length:
            first = stop - self._offset
            self._marked = None if len(marked) > MAX_SHIFTED else {at + shift if at >= first else at for at in marked}


def _positions(journal: Journal, sequence: Any) -> Positions:
    found = journal.unchecked.get(id(sequence))
    if found is None:
        found = journal.unchecked[id(sequence)] = sequence, Positions()
    positions: Positions = found[1]
    return positions


class _Sequence(Journaled):
    """The mutators that lists and deques share. Each says which slice it replaces, and then runs the original."""

    __slots__ = ()

    @classmethod
    def of(cls, items: Any) -> Any:
        """Return an instance with the same items."""
        new = cls._base.__new__(cls)
        cls._base.extend(new, items)
        return new

    def __reduce_ex__(self: Any, protocol: Any) -> Any:
        return self._base, (), None, iter(self)

    def append(self: Any, item: Any, /) -> None:
        journal = current.get()
        if journal is not None:
            journal.log((_truncate, self, len(self), None))
            if type(item) not in self._rule.item_types:
                _positions(journal, self).mark(len(self), 1)
        self._base.append(self, item)

    def extend(self: Any, items: Iterable[Any], /) -> None:
        if isinstance(items, Iterator):  # it may read this sequence, and must then see the items so far
            for item in items:
                self.append(item)
            return
        items = list(items)
        self._replacing(len(self), len(self), items)
        self._base.extend(self, items)

    def __iadd__(self: Any, items: Iterable[Any]) -> Any:
        self.extend(items)
        return self

    def __imul__(self: Any, count: int) -> Any:
        if as_index(count) < 1:
            self.clear()
        self.extend(list(self) * (count - 1))
        return self

    def insert(self: Any, index: int, item: Any, /) -> None:
        at = slice(as_index(index), None).indices(len(self))[0]
        self._replacing(at, at, [item])
        self._base.insert(self, at, item)

    def __setitem__(self: Any, index: Any, item: Any) -> None:
        journal = current.get()
        if journal is not None and (at := self._position(index)) is not None:
            journal.log((self._base.__setitem__, self, at, self[at]))
            if type(item) not in self._rule.item_types:
                _positions(journal, self).mark(at, 1)
        self._base.__setitem__(self, index, item)

    def __delitem__(self: Any, index: Any) -> None:
        self._removing(index)
        self._base.__delitem__(self, index)

    def remove(self: Any, item: Any, /) -> None:
        try:
            at = self.index(item)
        except ValueError:
            self._base.remove(self, item)  # raises with its own message
        else:
            del self[at]

    def clear(self: Any) -> None:
        self._replacing(0, len(self), [])
        self._base.clear(self)

    def reverse(self: Any) -> None:
        self._rearranging()
        self._base.reverse(self)

    def _net_change(self: Any, steps: list[Step]) -> list[list[Any]]:
        """Describe the items that these steps have written, with their positions, or removed."""
        if {step[0] for step in steps} == {_truncate}:
            return [self._slice(steps[0][2], len(self))]
        written = Positions()
        changes = []
        for start, stop, count, length, removed in reversed(list(_replacements(steps, len(self)))):
            written.follow(start, stop, count, length)
            written.mark(start, count)
            if not count and removed:
                changes.append([removed[0], removed[-1], None])
        positions = written.within(len(self))
        if positions is None:
            return [list(self)]
        return changes + [[at, self[at]] for at in positions]

    def _position(self: Any, index: Any) -> int | None:
        """Return the position that an index means; None if it is out of range."""
        at, length = as_index(index), len(self)
        return at % length if -length <= at < length else None

    def _removing(self: Any, index: Any) -> None:
        if (at := self._position(index)) is not None:
            self._replacing(at, at + 1, [])

    def _replacing(self: Any, start: int, stop: int, items: list[Any]) -> None:
        journal = current.get()
        if journal is None:
            return
        journal.log((_put_back, self, (start, len(self) - stop), self._slice(start, stop)))
        if id(self) in journal.unchecked:
            _positions(journal, self).follow(start, stop, len(items), len(self))
        if not self._rule.item_types.issuperset(map(type, items)):
            _positions(journal, self).mark(start, len(items))

    def _rearranging(self: Any) -> None:
        journal = current.get()
        if journal is None:
            return
        journal.log((_put_back, self, (0, 0), list(self)))
        if id(self) in journal.unchecked:
            _positions(journal, self).mark_all()


def _replacements(steps: list[Step], length: int) -> Iterator[tuple[int, int, int, int, list[Any]]]:
    """Yield the arguments of `Positions.follow` for each step, and the items that it has replaced; latest first."""
    for undo, _, where, old in reversed(steps):
        if undo is _put_back:
            (start, tail), removed = where, old
        elif undo is _truncate:
            start, tail, removed = where, 0, []
        else:
            start, tail, removed = where, length - where - 1, [old]
        count = length - start - tail
        length = start + len(removed) + tail
        yield start, start + len(removed), count, length, removed


def _truncate(changed: Any, length: int, _: None) -> None:
    if len(changed) > length:
        changed._base.pop(changed)


def _put_back(changed: Any, kept: tuple[int, int], items: list[Any]) -> None:
    """Replace what lies between the items that are kept at the head and at the tail."""
    head, tail = kept
    if changed._base is list:
        list.__setitem__(changed, slice(head, len(changed) - tail), items)
        return
    count = len(changed) - head - tail
    deque.rotate(changed, -head)
    for _ in range(count):
        deque.popleft(changed)
    deque.extendleft(changed, reversed(items))
    deque.rotate(changed, head)


class JournaledList(_Sequence, list[Any]):  # type: ignore[misc]
    """A list in the state."""

    __slots__ = ("_rule",)

    _base = list

    def __setitem__(self, index: Any, item: Any) -> None:
        if type(index) is not slice:
            _Sequence.__setitem__(self, index, item)
            return
        items = list(item)
        start, stop, step = index.indices(len(self))
        if step == 1:
            self._replacing(start, max(start, stop), items)
            list.__setitem__(self, index, items)
        else:
            whole = list(self)
            whole[index] = items
            self[:] = whole

    def __delitem__(self, index: Any) -> None:
        if type(index) is not slice:
            _Sequence.__delitem__(self, index)
        elif index.indices(len(self))[2] == 1:
            self[index] = ()
        else:
            self._rearranging()
            list.__delitem__(self, index)

    def pop(self, index: Any = -1, /) -> Any:
        self._removing(index)
        return list.pop(self, index)

    def sort(self, *, key: Any = None, reverse: bool = False) -> None:
        self._rearranging()
        list.sort(self, key=key, reverse=reverse)

    def _slice(self, start: int, stop: int) -> list[Any]:
        return self[start:stop]


class JournaledDeque(_Sequence, deque[Any]):  # type: ignore[misc]
    """A deque in the state. It has no `maxlen`."""

    __slots__ = ("_rule",)

    _base = deque

    def appendleft(self, item: Any, /) -> None:
        self._replacing(0, 0, [item])
        deque.appendleft(self, item)

    def extendleft(self, items: Iterable[Any], /) -> None:
        for item in list(items) if items is self else items:
            self.appendleft(item)

    def pop(self) -> Any:  # type: ignore[override]
        self._removing(-1)
        return deque.pop(self)

    def popleft(self) -> Any:
        self._removing(0)
        return deque.popleft(self)

    def rotate(self, n: SupportsIndex = 1, /) -> None:
        count = as_index(n) % (len(self) or 1)
        if count <= len(self) // 2:
            self.extendleft([self.pop() for _ in range(count)])
        else:
            self.extend([self.popleft() for _ in range(len(self) - count)])

    def _slice(self, start: int, stop: int) -> list[Any]:
        if stop == len(self):
            return list(islice(reversed(self), stop - start))[::-1]
        return [self[at] for at in range(start, stop)] if stop - start <= 1 else list(islice(self, start, stop))


# Heaps


@cache
def journal_heaps() -> None:
    """Make `heapq` use a list's methods, if that list is in the state. Its Python implementation does so (PEP 399)."""
    in_python = _heapq_in_python()
    for name, function in vars(heapq).items():
        if getattr(function, "__module__", "") == "_heapq":
            intercept(function, partial(_heapify if "heapify" in name else _heap_function, getattr(in_python, name)))


def _heapq_in_python() -> ModuleType:
    def without_accelerator(name: str, *args: Any) -> Any:
        if name == "_heapq":
            raise ImportError(name)
        return __import__(name, *args)

    spec = heapq.__spec__
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    vars(module)["__builtins__"] = vars(builtins) | {"__import__": without_accelerator}
    spec.loader.exec_module(module)
    return module


def _heap_function(in_python: Callable[..., Any], in_c: Callable[..., Any]) -> Callable[..., Any]:
    return lambda heap, *args: (in_python if type(heap) is JournaledList else in_c)(heap, *args)


def _heapify(_: object, in_c: Callable[..., Any]) -> Callable[..., Any]:
    def heapify(heap: Any) -> None:
        if type(heap) is JournaledList:
            heap._rearranging()
        in_c(heap)

    return heapify
