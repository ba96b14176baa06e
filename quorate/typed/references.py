"""Shared references in snapshots.

An object with several owners is stored once, in a numbered row, and each owner holds a `Link` to that row. Every
instance of a mutable recursive class is stored the same way, which lets cycles and long chains be stored without
recursion.

Owners may refer to the same object with different annotations, or at different depths. Each combination has a row of
its own, and a row begins with the number of the object's first row. Each owner can therefore be read and checked on its
own, even if a later machine version has dropped the other owners.
"""

from __future__ import annotations

import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from operator import attrgetter, methodcaller
from typing import Any

from quorate.actors.runtime.slices import pause

from .encoding import Encoding, Misfit
from .kinds import Composite
from .packing import Link
from .records import Named, Record

_SLICE = 4096
_DICTS = frozenset((dict, defaultdict, Counter, OrderedDict))
_MUTABLE = _DICTS | {list, set, deque}
_CONTAINERS = _MUTABLE | {tuple, frozenset}


def _max_references(values: list[Any]) -> int:
    return max(map(sys.getrefcount, values))


_ONE_OWNER = _max_references([[]]) + 1  # the reference count of an item referenced only by its collection


class Survey:
    """Finds objects with several references before a snapshot. Uses bulk operations, since it blocks the member.

    Args:
        state: the value of each field.
        records: the kinds of the record classes that the state may hold.
        walks_keys: whether dict keys may be non-scalar.

    Attributes:
        shared: the ids of the mutable objects that are reachable by several paths.
    """

    def __init__(self, state: Mapping[str, Any], records: Mapping[type, Record], walks_keys: bool) -> None:
        self.shared: set[int] = set()
        self._records = records
        self._walks_keys = walks_keys
        self._instances: list[tuple[str, Record, list[Any]]] = []
        seen: set[int] = set()
        for name, value in state.items():
            self._walk(name, value, seen)

    def _walk(self, field: str, root: Any, seen: set[int]) -> None:
        pending = [([root], False)]  # (values, whether they are items of collections that are visited only once)
        while pending:
            pause()
            values, are_items = pending.pop()
            classes = set(map(type, values))
            for cls in classes:
                record = self._records.get(cls)
                if record is None and cls not in _CONTAINERS:
                    continue
                alike: list[Any] = values if len(classes) == 1 else [value for value in values if type(value) is cls]
                is_mutable = cls in _MUTABLE or (record is not None and record.is_mutable)
                if is_mutable and not (are_items and _max_references(alike) <= _ONE_OWNER):
                    alike = _unseen(alike, seen, self.shared)
                if record is not None:
                    self._instances.append((field, record, alike))
                    changing = [each.attribute for each in record.fields if not each.kind.is_immutable]
                    pending += [(list(map(attrgetter(name), alike)), False) for name in changing]
                    continue
                if self._walks_keys or cls not in _DICTS:
                    pending.append((list(chain.from_iterable(alike)), is_mutable))
                if cls in _DICTS:
                    pending.append((list(chain.from_iterable(map(methodcaller("values"), alike))), True))

    def checks(self) -> Iterator[tuple[str, Record, list[Any]]]:
        """Yield all record instances in batches, with their field and kind, for incremental checks."""
        for field, record, instances in self._instances:
            for start in range(0, len(instances), _SLICE):
                yield field, record, instances[start : start + _SLICE]


def _unseen(values: list[Any], seen: set[int], shared: set[int]) -> list[Any]:
    """Return the values not seen before, and add the rest to `shared`."""
    if seen.isdisjoint(map(id, values)):
        before = len(seen)
        seen.update(map(id, values))
        if len(seen) - before == len(values):
            return values
        seen.difference_update(map(id, values))
    unseen = []
    for value in values:
        if id(value) in seen:
            shared.add(id(value))
        else:
            seen.add(id(value))
            unseen.append(value)
    return unseen


class Rows:
    """Collects a snapshot's table of shared objects, one row per object, while the state is captured.

    Attributes:
        shared: maps the id of each shared object to its first row's link, or to None until it has a row.
    """

    def __init__(self, shared: Iterable[int]) -> None:
        self.shared: dict[int, Link | None] = dict.fromkeys(shared)
        self._further: dict[tuple[int, Composite, int], Link] = {}
        self._rows: list[tuple[Link, Composite, int, Any]] = []  # first row, kind, depth, captured value
        self._pending: list[tuple[int, Any]] = []  # rows of recursive classes, with the instance to capture
        self._returned = 0

    def link(self, value: Any, kind: Composite, encoding: Encoding) -> Link:
        """Return the link to the row of an object; add the row if there is none."""
        if type(value) not in kind.classes:
            raise Misfit(kind.text, value)
        depth = 0 if kind.is_linked else encoding.depth
        first = self.shared.get(id(value))
        if first is not None:
            known = (
                first if self._rows[first.row][1:3] == (kind, depth) else self._further.get((id(value), kind, depth))
            )
            if known is not None:
                return known
        taken = None if kind.is_linked else kind.take_inline(value, encoding)
        if not isinstance(kind, Record):
            kind.write_inline(taken, encoding)  # an enclosing union must know now whether this alternative matches
        link = Link(len(self._rows))
        first = self.shared.get(id(value))
        if first is None:
            first = self.shared[id(value)] = link
        else:
            self._further[id(value), kind, depth] = link
        self._rows.append((first, kind, depth, taken))
        if kind.is_linked:
            self._pending.append((link.row, value))
        return link

    def added(self, encoding: Encoding) -> list[tuple[Link, Composite, int, Any]]:
        """Complete the rows that were added since the last call, and return them."""
        while self._pending:
            pause()
            row, value = self._pending.pop()
            first, kind, depth, _ = self._rows[row]
            try:
                self._rows[row] = first, kind, depth, kind.take_inline(value, encoding)
            except Misfit as misfit:
                raise misfit.within(f"…{kind.text}") from None
        start, self._returned = self._returned, len(self._rows)
        return self._rows[start:]


def write_rows(rows: Iterable[tuple[Link, Composite, int, Any]], encoding: Encoding) -> list[Any]:
    """Convert rows to msgpack types."""
    written = []
    for first, kind, _, taken in rows:
        try:
            written.append([first.row, kind.write_inline(taken, encoding)])
        except Misfit as misfit:
            raise misfit.within(f"…{kind.text}" if isinstance(kind, Named) else "…") from None
    return written


class Objects:
    """Builds objects from snapshot rows, lazily, when each object's first owner is read.

    Attributes:
        rows: the rows read so far.
    """

    def __init__(self) -> None:
        self.rows: list[list[Any]] = []
        self._objects: dict[int, Any] = {}  # by the number of the first row
        self._pending: list[tuple[Record, Any, Any]] = []  # blank instances, with their contents

    def follow(self, link: Link, kind: Composite, encoding: Encoding) -> Any:
        """Return the shared object that a link refers to, building it on first use."""
        row = self.rows[link.row]
        value = self._objects.get(row[0])
        if value is None:
            plain = row.pop(1) if encoding.carried is None else row[1]  # carried data may link to it too
            if isinstance(kind, Record) and kind.is_linked:
                value = object.__new__(kind.classes[0])
                self._pending.append((kind, value, plain))
            else:
                value = kind.read_inline(plain, encoding)
            self._objects[row[0]] = value
        if type(value) not in kind.classes:
            raise Misfit(kind.text, value)
        return value

    def complete(self, encoding: Encoding) -> None:
        """Fill the instances of recursive classes that `follow` has left blank."""
        while self._pending:
            pause()
            kind, value, plain = self._pending.pop()
            kind.fill(value, plain, encoding)
