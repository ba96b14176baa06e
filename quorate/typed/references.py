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
from functools import partial
from itertools import chain, islice
from operator import attrgetter
from typing import Any

from quorate.actors.runtime.slices import in_runs, pause, run_length

from .encoding import Encoding, Misfit
from .kinds import Composite
from .packing import Link
from .records import Named, Record
from .runs import MAX_RUN_ITEMS, Long, paced
from .transactions.classes import class_of, with_variants
from .transactions.journal import stable
from .transactions.sets import MAX_UNINDEXED, unordered

_RUN_ROWS = 32  # few, because each may have used a whole `Budget`
_DICTS = with_variants(dict, defaultdict, Counter, OrderedDict)
_MUTABLE = _DICTS | with_variants(list, set, deque)
_CONTAINERS = _MUTABLE | with_variants(tuple, frozenset)


def _max_references(values: list[Any]) -> int:
    return max(map(sys.getrefcount, values))


_ONE_OWNER = _max_references([[]]) + 1  # the reference count of an item referenced only by its collection


class Survey:
    """Finds objects with several references before a snapshot. Uses bulk operations, since writes wait for it.

    Args:
        records: the kinds of the record classes that the state may hold.
        walks_keys: whether dict keys may be non-scalar.

    Attributes:
        shared: the ids of the mutable objects that are reachable by several paths.
    """

    def __init__(self, records: Mapping[type, Record], walks_keys: bool) -> None:
        self.shared: set[int] = set()
        self._seen: set[int] = set()
        self._visits: Counter[int] = Counter()  # of the instances of frozen recursive classes
        self._records = records
        self._walked = [*sorted(_CONTAINERS, key=repr), *records]  # ordered, so that simulated runs repeat
        self._walks_keys = walks_keys

    def walk(self, root: Any) -> None:
        """Visit the value of a field; raise `Misfit` if a record has an attribute that a snapshot would omit."""
        count = run_length(MAX_RUN_ITEMS)
        pending = [(iter([root]), False)]  # (values, whether the objects that hold them are visited only once)
        while pending:
            values, is_only_path = pending[-1]
            run = list(islice(values, count))
            if len(run) < count:
                pending.pop()
            groups = self._by_class(run)
            del run  # it would count as an owner
            for cls, alike in groups.items():
                pending += self._visit(cls, alike, is_only_path)
            pause()

    def _by_class(self, values: list[Any]) -> dict[type, list[Any]]:
        classes = set(map(type, values))
        return {
            cls: values if len(classes) == 1 else [value for value in values if type(value) is cls]
            for cls in self._walked
            if cls in classes
        }

    def _visit(self, cls: type, values: list[Any], is_only_path: bool) -> list[tuple[Iterator[Any], bool]]:
        """Note which of some values are shared, and return the contents that remain to be visited."""
        record = self._records.get(cls)
        is_only_visit = is_only_path and _max_references(values) <= _ONE_OWNER
        if not is_only_visit and (cls in _MUTABLE or (record is not None and record.is_mutable)):
            values = _unseen(values, self._seen, self.shared)
            is_only_visit = True
        elif not is_only_visit and record is not None and record.is_recursive:
            values = list(filter(self._may_visit, values))
        contents: list[Iterator[Any]]
        if record is not None:
            record.check_attributes(values)
            contents = [map(attrgetter(each.attribute), values) for each in record.fields if not each.kind.is_immutable]
        elif cls in _DICTS:
            sides = (dict.keys, dict.values) if self._walks_keys else (dict.values,)
            contents = [chain.from_iterable(map(stable, map(side, values))) for side in sides]
        elif issubclass(cls, list | tuple):
            contents = [chain.from_iterable(values)]
        elif issubclass(cls, set | frozenset) and max(map(len, values), default=0) <= MAX_UNINDEXED:
            contents = [chain.from_iterable(map(list, map(unordered, values)))]  # sorting would take much longer
        else:
            contents = [chain.from_iterable(map(stable, values))]
        return [(each, is_only_visit) for each in contents]

    def _may_visit(self, value: Any) -> bool:
        """Allow each instance of a frozen recursive class two visits.

        The second visit is what marks its mutable contents as shared. Without a limit, a cycle would never end.
        """
        self._visits[id(value)] += 1
        return self._visits[id(value)] <= 2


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
        self.shared: dict[int, Link | None] = dict.fromkeys(paced(shared))
        self._further: dict[tuple[int, Composite, int], Link] = {}
        self._rows: list[tuple[Link, Composite, int, Any]] = []  # first row, kind, depth, captured value
        self._pending: list[tuple[int, Any]] = []  # rows of recursive classes, with the instance to capture
        self._returned = 0

    def link(self, value: Any, kind: Composite, encoding: Encoding) -> Link:
        """Return the link to the row of an object; add the row if there is none."""
        if class_of(value) not in kind.classes:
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

    def added(self, encoding: Encoding) -> Long:
        """Complete the rows that were added since the last call, and return them."""
        assert encoding.budget is not None
        while self._pending:
            pause()
            encoding.budget.renew()
            row, value = self._pending.pop()
            first, kind, depth, _ = self._rows[row]
            try:
                self._rows[row] = first, kind, depth, kind.take_inline(value, encoding)
            except Misfit as misfit:
                raise misfit.within(f"…{kind.text}") from None
        numbers = range(self._returned, len(self._rows))
        self._returned = len(self._rows)
        runs = in_runs(map(self._rows.__getitem__, numbers), _RUN_ROWS)
        return Long(len(numbers), [partial(_write_rows, run) for run in runs])


def _write_rows(rows: Iterable[tuple[Link, Composite, int, Any]], encoding: Encoding) -> list[Any]:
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
        if class_of(value) not in kind.classes:
            raise Misfit(kind.text, value)
        return value

    def complete(self, encoding: Encoding) -> None:
        """Fill the instances of recursive classes that `follow` has left blank."""
        while self._pending:
            pause()
            kind, value, plain = self._pending.pop()
            kind.fill(value, plain, encoding)
