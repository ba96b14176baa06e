"""Keeps queries from adding keys to a `defaultdict` below feature level 8, where its changes are not journaled.

A query runs as usual, and the keys that it added are removed afterwards: they are the last ones in their dict.
"""

from __future__ import annotations

from collections import abc, defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import chain
from typing import Any, NoReturn

from .answers import UNFIT
from .containers import Mapping, Row
from .kinds import Composite, Kind, reachable
from .packing import pack
from .records import Field, Named
from .transactions.classes import class_of
from .transactions.journal import current

_Query = Callable[[Any], bytes]  # runs on a machine, and returns the encoded answer
_Sizes = list[tuple[list[Any], list[int]]]  # batches of defaultdicts, and their lengths before the query
_UNFIT = pack(UNFIT)


class DefaultDicts:
    """Answers the queries of one machine class."""

    def __init__(self, fields: abc.Collection[Field]) -> None:
        kinds = set(reachable(field.kind for field in fields))
        own = {kind for kind in kinds if isinstance(kind, Mapping) and defaultdict in kind.classes}
        self._holders = {kind for kind in kinds if own and not own.isdisjoint(reachable([kind]))}
        self._fields = [(field.attribute, field.kind) for field in fields if field.kind in self._holders]

    def answer(self, machine: object, query: _Query) -> bytes:
        """Run a query, and return its encoded answer."""
        if not self._fields:
            return query(machine)
        sizes: _Sizes = []
        journal = current.get()
        assert journal is not None
        journal.log((lambda *_: _shrink(sizes), machine, None, None))
        # Most queries look up a few keys, and should not pay for finding every nested defaultdict.
        with suppress(_NeedsDict):
            return self._by_key(machine, query, sizes)
        _shrink(sizes)
        return self._whole(machine, query, sizes)

    def _whole(self, machine: object, query: _Query, sizes: _Sizes) -> bytes:
        self._measure([(kind, [getattr(machine, name)]) for name, kind in self._fields], sizes)
        return query(machine)

    def _by_key(self, machine: object, query: _Query, sizes: _Sizes) -> bytes:
        """Run a query on a stand-in for the machine, which measures an item of a dict when the query asks for it."""
        stand_in, views = object.__new__(type(machine)), []
        vars(stand_in).update(vars(machine))
        for name, kind in self._fields:
            value = getattr(machine, name)
            if isinstance(kind, Mapping) and isinstance(value, dict) and kind.inner[1] in self._holders:
                sizes.append(([value], [len(value)]))
                views.append(_View(value, kind.inner[1], lambda *found: self._measure([found], sizes)))
                vars(stand_in)[name] = views[-1]
            else:
                self._measure([(kind, [value])], sizes)
        try:
            answer = query(stand_in)
        except TypeError:  # perhaps an operator that a view lacks
            if not views:
                raise
            raise _NeedsDict from None
        finally:
            if any(view._was_refused for view in views):  # the query may have caught the exception
                raise _NeedsDict
        if views and _UNFIT in answer[:16]:  # the result may contain a view
            raise _NeedsDict
        return answer

    def _measure(self, pending: list[tuple[Kind, list[Any]]], sizes: _Sizes) -> None:
        """Record the length of each defaultdict in some values. Visits only the types that can hold one."""
        seen: set[tuple[Kind, int]] = set()
        while pending:
            kind, values = pending.pop()
            if isinstance(kind, Composite):
                values = [value for value in values if class_of(value) in kind.classes]
            if isinstance(kind, Named) and kind.is_recursive:
                values = [value for value in values if (kind, id(value)) not in seen]
                seen.update((kind, id(value)) for value in values)
            if isinstance(kind, Mapping) and defaultdict in kind.classes:
                sizes.append((values, list(map(len, values))))
            for at, inner in enumerate(kind.inner if values else ()):
                if inner in self._holders:
                    pending.append((inner, list(_contents(kind, at, values))))


def _contents(kind: Kind, at: int, values: list[Any]) -> Iterable[Any]:
    """Return the parts of the values that `kind.inner[at]` describes."""
    if isinstance(kind, Named):
        name = kind.fields[at].attribute
        return [value.get(name) if isinstance(value, dict) else getattr(value, name, None) for value in values]
    if isinstance(kind, Row):
        return [value[at] for value in values if type(value) is tuple and at < len(value)]
    if isinstance(kind, Composite):
        return chain.from_iterable(map(dict.values, values) if at else values)
    return values  # a union


def _shrink(sizes: _Sizes) -> None:
    for dicts, lengths in sizes:
        for each, length in zip(dicts, lengths, strict=True):
            while len(each) > length:
                each.popitem()


class _NeedsDict(BaseException):
    """A query needs more than a `_View` offers, and must run again on the machine itself."""


class _View(abc.Mapping[Any, Any]):
    """Stands in for a dict while a query only looks up keys."""

    def __init__(self, real: dict[Any, Any], item: Kind, measure: Callable[[Kind, list[Any]], None]) -> None:
        self._real, self._item, self._measure = real, item, measure
        self._measured: dict[int, Any] = {}
        self._was_refused = False

    def __getitem__(self, key: Any) -> Any:
        value = self._real[key]
        if id(value) not in self._measured:
            self._measured[id(value)] = value
            self._measure(self._item, [value])
        return value

    def get(self, key: Any, default: Any = None) -> Any:
        return self[key] if key in self._real else default

    def __contains__(self, key: object) -> bool:
        return key in self._real

    def __len__(self) -> int:
        return len(self._real)

    def _refuse(self, *_: object) -> NoReturn:
        self._was_refused = True
        raise _NeedsDict

    __iter__ = __repr__ = __getattr__ = __eq__ = __reduce_ex__ = _refuse
    __class__ = property(_refuse)  # which `isinstance` asks for
