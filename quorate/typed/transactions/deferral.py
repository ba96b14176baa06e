"""How a large dict hides the keys that a call has deleted, until the commit removes them.

Its storage keeps each such key at its position, with `DELETED` as the value. Meanwhile the dict has another class,
which corrects its reads. So a dict that has deferred nothing pays nothing.
"""

from __future__ import annotations

from collections import abc
from collections.abc import Callable, Iterator
from copy import copy
from itertools import chain, filterfalse, repeat
from operator import eq, ne
from types import MappingProxyType
from typing import Any, ClassVar

from .journal import current

MAX_SKIPPED_KEYS = 1024  # or a loop that keeps deleting the first key would take quadratic time


class _Deleted:
    """Some C code, such as pydantic's serializer, reads a dict's storage directly. Its call must then run again."""

    def __getattribute__(self, name: str) -> Any:
        _note_sighting()
        return object.__getattribute__(self, name)

    def __repr__(self) -> str:
        _note_sighting()
        return "<deleted>"


def _note_sighting() -> None:
    if (journal := current.get()) is not None:
        journal.has_seen_deleted = True


DELETED: Any = _Deleted()


class Deferral:
    """How a dict differs from its storage.

    Attributes:
        cls: the dict's usual class.
        hidden: the keys that are deleted, or not at their position in the storage.
        appended: the keys that have gone to the end, in order, each with whether it was inserted rather than moved.
        deleted: the number of keys that are only in the storage.
    """

    __slots__ = ("appended", "cls", "deleted", "hidden")

    def __init__(self, cls: type) -> None:
        self.cls = cls
        self.hidden: set[Any] = set()
        self.appended: dict[Any, bool] = {}
        self.deleted = 0

    def insert(self, key: Any, stored_value: Any) -> None:
        self.deleted -= stored_value is DELETED
        self.hidden.add(key)
        self.appended[key] = True

    def delete(self, key: Any) -> None:
        self.deleted += 1
        self.hidden.add(key)
        self.appended.pop(key, None)

    def move_to_end(self, key: Any) -> None:
        self.hidden.add(key)
        self.appended[key] = self.appended.pop(key, False)


def _on_copy(function: Callable[..., Any]) -> Callable[..., Any]:
    """Carrying out the deletions instead would break a running loop, perhaps only where a logger shows the dict."""

    def method(*operands: Any) -> Any:
        return function(*[copy(each) if isinstance(each, Deferring) else each for each in operands])

    return method


class Deferring:
    """Overrides the reads of a dict that has a `Deferral`."""

    __slots__ = ()

    def __contains__(self: Any, key: Any) -> bool:
        return dict.get(self, key, DELETED) is not DELETED

    def __len__(self: Any) -> int:
        deleted: int = self._deferral.deleted
        return dict.__len__(self) - deleted

    def __getitem__(self: Any, key: Any) -> Any:
        value = dict.get(self, key, DELETED)
        if value is not DELETED:
            return value
        if not hasattr(self, "__missing__"):
            raise KeyError(key)
        return self.__missing__(key)

    def __iter__(self: Any) -> Iterator[Any]:
        deferral = _limited(self)
        stored: Iterator[Any] = self._raw.__iter__(self)
        if deferral is None:
            return stored
        return chain(filterfalse(deferral.hidden.__contains__, stored), deferral.appended)

    def __reversed__(self: Any) -> Iterator[Any]:
        deferral = _limited(self)
        stored: Iterator[Any] = self._raw.__reversed__(self)
        if deferral is None:
            return stored
        return chain(reversed(deferral.appended), filterfalse(deferral.hidden.__contains__, stored))

    __eq__ = _on_copy(eq)
    __ne__ = _on_copy(ne)
    __repr__ = _on_copy(repr)
    copy = _on_copy(lambda plain: plain)


def _limited(mapping: Any) -> Deferral | None:
    if len(mapping._deferral.hidden) > MAX_SKIPPED_KEYS:
        mapping._stop_deferring()
    deferral: Deferral | None = mapping._deferral
    return deferral


class _View:
    """A view of a large dict, which stays right if the dict defers a deletion."""

    _method: ClassVar[str]
    _mapping: Any

    @property
    def mapping(self) -> MappingProxyType[Any, Any]:
        return MappingProxyType(self._mapping)

    def __iter__(self) -> Iterator[Any]:
        return self._with_keys(iter)

    def __reversed__(self) -> Iterator[Any]:
        return self._with_keys(reversed)

    def _with_keys(self, iterate: Callable[[Any], Iterator[Any]]) -> Iterator[Any]:
        mapping = self._mapping
        if mapping._deferral is None:
            return iterate(getattr(mapping._raw, self._method)(mapping))
        return self._at(iterate(mapping))

    def _at(self, keys: Iterator[Any]) -> Iterator[Any]:
        return keys

    def __repr__(self) -> str:
        return f"{'o' * (self._mapping._raw is not dict)}dict_{self._method}({list(self)!r})"


class Keys(_View, abc.KeysView[Any]):
    """The keys of a large dict."""

    _method = "keys"


class Values(_View, abc.ValuesView[Any]):
    """The values of a large dict."""

    _method = "values"

    def __contains__(self, value: object) -> bool:
        return value in iter(self)

    def _at(self, keys: Iterator[Any]) -> Iterator[Any]:
        return map(dict.__getitem__, repeat(self._mapping), keys)


class Items(_View, abc.ItemsView[Any, Any]):
    """The items of a large dict."""

    _method = "items"

    def __contains__(self, item: Any) -> bool:
        is_pair = isinstance(item, tuple) and len(item) == 2
        return is_pair and item[0] in self._mapping and super().__contains__(item)  # which would call `__missing__`

    def _at(self, keys: Iterator[Any]) -> Iterator[Any]:
        mapping = self._mapping
        return ((key, dict.__getitem__(mapping, key)) for key in keys)
