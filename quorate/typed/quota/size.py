"""Estimates the memory that a state takes, from its objects and their lengths.

The size of a snapshot would be a poor measure: a million small numbers pack into a few megabytes, but each is an object
to capture, restore and collect. The figures below are close to CPython's, and the same on every member.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Reversible
from contextlib import suppress
from enum import Enum
from itertools import chain, filterfalse, islice, repeat
from operator import attrgetter
from typing import Any, NamedTuple

from quorate.actors.runtime.slices import in_runs

from ..containers import PLAIN
from ..records import Field, Models, Record
from ..scalars import Plain
from ..transactions.journal import stable

ALARM_BYTES = 400
SAMPLE_ITEMS = 64  # of each field, at each depth
MAX_SAMPLES = 200  # for one estimate

# An object's own bytes, and those for each of its items or fields.
_SIZED = {
    str: (49, 1),
    bytes: (33, 1),
    dict: (160, 40),
    list: (56, 8),
    tuple: (40, 8),
    deque: (760, 8),
    set: (216, 40),
    frozenset: (216, 40),
}
_DATACLASS = (56, 8)
_MODEL = (440, 16)  # pydantic keeps a dict and a set for each
_NUMBER_BYTES = 32
_OTHER_BYTES = 80  # such as a datetime, a Decimal or a UUID

_ONE_OWNER = max(map(sys.getrefcount, [[]])) + 1  # the references to an item of a run that the state holds once


class Estimate(NamedTuple):
    """A size, and whether the samples have covered the whole state."""

    size_bytes: int
    is_complete: bool


def count(fields: Iterable[Any], records: Mapping[type, Record]) -> int:
    """Return the size of these values. This visits every object, and pauses; see `slices`."""
    size_bytes = 0
    seen: set[int] = set()
    pending = [(in_runs(fields), True)]  # runs, and whether the objects that hold them are visited only once
    while pending:
        runs, is_only_path = pending[-1]
        run = next(runs, None)
        if run is None:
            pending.pop()
            continue
        classes = set(map(type, run))
        is_only_visit = classes <= PLAIN or (is_only_path and max(map(sys.getrefcount, run)) <= _ONE_OWNER)
        for cls, alike in [(classes.pop(), run)] if len(classes) == 1 else _by_class(run):
            counts_once = _counts_once(cls, records)
            group = _unseen(alike, seen) if counts_once and not is_only_visit else alike
            size_bytes += _own_bytes(cls, group, records)
            for items, _ in _contents(cls, group, records, _all):
                pending.append((in_runs(items), is_only_visit or counts_once))
    return size_bytes


def estimate(fields: Iterable[Any], records: Mapping[type, Record]) -> Estimate:
    """Extrapolate the size from the ends of each collection, in bounded time. Uneven data can make it far off."""
    size_bytes = 0.0
    is_complete = True
    seen: set[int] = set()
    pending = deque(([value], 1.0) for value in fields)  # samples, and how many objects each item stands for
    for _ in range(MAX_SAMPLES):
        if not pending:
            break
        sample, weight = pending.popleft()
        for cls, alike in _by_class(sample):
            group = _unseen(alike, seen) if _counts_once(cls, records) else alike
            if not group:
                continue
            size_bytes += weight * _own_bytes(cls, group, records)
            for items, total in _contents(cls, group, records, _ends):
                if picked := list(items):
                    pending.append((picked, weight * total / len(picked)))
                    is_complete &= len(picked) == total
    return Estimate(int(size_bytes), is_complete and not pending)


def _counts_once(cls: type, records: Mapping[type, Record]) -> bool:
    """Whether an instance with several owners counts once. A restore gives each owner a copy of an immutable one."""
    if cls in records:
        return records[cls].is_mutable or records[cls].is_recursive  # or a cycle would never end
    return issubclass(cls, (dict, list, deque, set))


def _unseen(values: list[Any], seen: set[int]) -> list[Any]:
    """Leave out the objects that were counted before."""
    found = []
    for value in values:
        if id(value) not in seen:
            seen.add(id(value))
            found.append(value)
    return found


def _by_class(values: list[Any]) -> Iterator[tuple[type, list[Any]]]:
    for cls in dict.fromkeys(map(type, values)):
        yield cls, [value for value in values if type(value) is cls]


def _own_bytes(cls: type, group: list[Any], records: Mapping[type, Record]) -> int:
    """Return the size of some instances of a class, without their `_contents`."""
    if cls in records:
        own_bytes, field_bytes = _MODEL if isinstance(records[cls], Models) else _DATACLASS
        fields = records[cls].all_fields
        plain_bytes = sum([_plain_bytes(field, group) for field in fields if _is_plain(field)])
        return len(group) * (own_bytes + field_bytes * len(fields)) + plain_bytes
    if issubclass(cls, (type(None), bool, Enum)):
        return 0
    for base in cls.__mro__:
        if base in _SIZED:
            own_bytes, item_bytes = _SIZED[base]
            return len(group) * own_bytes + item_bytes * sum(map(len, group))
    return len(group) * (_NUMBER_BYTES if cls in (int, float) else _OTHER_BYTES)


def _is_plain(field: Field) -> bool:
    return type(field.kind) is Plain and len(field.kind.declared) == 1


def _plain_bytes(field: Field, group: list[Any]) -> int:
    """Return the size of a scalar field in some records. Trusting its annotation saves several passes."""
    types = field.kind.types
    if str in types or bytes in types:
        own_bytes, _ = _SIZED[str if str in types else bytes]
        with suppress(AttributeError, TypeError):  # a trial snapshot reports the wrong value
            return len(group) * own_bytes + sum(map(len, map(attrgetter(field.attribute), group)))
    return len(group) * _NUMBER_BYTES if int in types or float in types else 0


def _contents(
    cls: type, group: list[Any], records: Mapping[type, Record], pick: Callable[[list[Any]], Iterable[Any]]
) -> Iterator[tuple[Iterable[Any], int]]:
    """Yield the values of each field, or the items that `pick` takes from collections, and how many there are."""
    if cls in records:
        for field in filterfalse(_is_plain, records[cls].all_fields):
            yield map(getattr, group, repeat(field.attribute), repeat(None)), len(group)
    elif issubclass(cls, (dict, list, tuple, deque, set, frozenset)):
        total = sum(map(len, group))
        yield pick(group), total
        if issubclass(cls, dict):
            yield pick(list(map(dict.values, group))), total


def _all(collections: list[Collection[Any]]) -> Iterator[Any]:
    return chain.from_iterable(each if isinstance(each, list | tuple) else stable(each) for each in collections)


def _ends(collections: list[Collection[Any]]) -> list[Any]:
    """Sample the oldest and the newest items of each collection. A dict has no quick access to its middle."""
    share = max(1, SAMPLE_ITEMS // len(collections))
    items: list[Any] = []
    for each in collections:
        if len(each) > share and isinstance(each, Reversible):
            items += islice(each, share // 2)
            items += islice(reversed(each), share - share // 2)
        else:
            items += islice(each, share)
    return items
