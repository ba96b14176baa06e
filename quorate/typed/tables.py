"""Records as a list per field. That saves a dict for each record, and in a snapshot, the repeated field names."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, repeat
from operator import countOf, itemgetter
from typing import Any

from .transactions.classes import STANDARD

UNSET = ""  # the key under which a model lists its unset fields
ABSENT = "\0quorate.absent"  # the key under which a `TypedDict` in a job lists the keys that it lacks


@dataclass(slots=True)
class Table:
    """Stands for a list of dicts that have the same keys, in the same order. Iterating yields that list.

    Attributes:
        columns: the values under each key; there is at least one.
        unset: each dict's value under `UNSET`, or None if it lacks that last key.
        keys: if given, the list alternates between these and the dicts, as the parts of a mapping do.
    """

    columns: dict[str, list[Any]]
    unset: list[Any] | None = None
    keys: list[Any] | None = None

    @property
    def count(self) -> int:
        """The number of dicts."""
        return len(next(iter(self.columns.values())))

    def __len__(self) -> int:
        return self.count if self.keys is None else 2 * self.count

    def __iter__(self) -> Iterator[Any]:
        records = list(map(dict.copy, repeat(dict.fromkeys(list(self.columns)), self.count)))
        for name, column in self.columns.items():
            for record, value in zip(records, column, strict=True):
                record[name] = value
        for record, names in zip(records, self.unset or (), strict=False):
            if names is not None:
                record[UNSET] = names
        return iter(records) if self.keys is None else chain.from_iterable(zip(self.keys, records, strict=True))

    def __getitem__(self, parts: slice) -> Table:
        start, stop, _ = parts.indices(len(self))
        rows = parts if self.keys is None else slice(start // 2, stop // 2)
        columns = {name: column[rows] for name, column in self.columns.items()}
        return Table(columns, self.unset and self.unset[rows], self.keys and self.keys[rows])

    def saved(self) -> list[Any]:
        """Return the arguments for `restored`."""
        has_unset = self.unset is not None and countOf(self.unset, None) < self.count
        return [self.columns, self.unset if has_unset else None, self.keys]


Written = list[Any] | Table


def restored(columns: Any, unset: Any, keys: Any) -> Table:
    """Return a table from a snapshot; raise `TypeError` or `AttributeError` if it is malformed."""
    lists = [*columns.values(), *[each for each in (unset, keys) if each is not None]]
    if not (columns and are_all(list, lists) and lists[0] and len(set(map(len, lists))) == 1):
        raise TypeError("the table is malformed")
    return Table(columns, unset, keys)


def of_records(records: Sequence[Any]) -> Table | None:
    """Return the table that stands for some values, if there is one."""
    if not are_all(dict, records):
        return None
    names = tuple(name for name in records[0] if name != UNSET)
    layouts = set(map(tuple, records))
    if not names or not layouts <= {names, (*names, UNSET)}:
        return None
    table = Table({name: list(map(itemgetter(name), records)) for name in names})
    if layouts != {names}:
        if any(record.get(UNSET, ()) is None for record in records):  # a `TypedDict` may have such a key
            return None
        table.unset = [record.get(UNSET) for record in records]
    return table


def of_parts(parts: list[Any]) -> Table | None:
    """Return the table for the parts in a batch, if there is one."""
    keys = parts[::2]
    if len(parts) % 2 or dict in map(type, keys):
        return of_records(parts)
    table = of_records(parts[1::2])
    return table and replace(table, keys=keys)


def joined(runs: list[Written]) -> Written:
    """Concatenate parts of one value. Return a table exactly if `of_parts` would."""
    tables = [run for run in runs if isinstance(run, Table)]
    if len(tables) < len(runs) or len({tuple(table.columns) for table in tables}) != 1:
        parts = list(chain.from_iterable(runs))
        return of_parts(parts) or parts
    whole = tables[0][:0]
    for table in tables:
        for name, column in table.columns.items():
            whole.columns[name] += column
        if whole.unset is not None:
            whole.unset += table.unset or ()
        if whole.keys is not None:
            whole.keys += table.keys or ()
    return whole


def are_all(cls: type, values: Sequence[Any]) -> bool:
    """Whether there are values, and all have exactly this class, or all have its counterpart in the state."""
    if not values:
        return False
    first = type(values[0])
    return STANDARD.get(first, first) is cls and len(values) == countOf(map(type, values), first)
