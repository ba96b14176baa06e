"""Logs the changes of dataclasses and pydantic models.

A record keeps its class, so the class itself gets a write barrier: a `__setattr__`, a `__delattr__` and a `__dict__`
that save the record first. Outside a machine's calls they only pass through. Reads of fields are not intercepted.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any

from ..interposition import set_on_type
from . import journal as journals
from .journal import ABSENT, Journal
from .new_sets import sorted_if_new
from .sets import SORTED

_FIELDS_SET = "__pydantic_fields_set__"

_barriers: dict[type, _Barrier] = {}


def own_attributes(cls: type) -> dict[str, Any]:
    """Return `vars(cls)` as it was before the class got a barrier."""
    replaced = _barriers[cls].replaced if cls in _barriers else {}
    return {name: item for name, item in (vars(cls) | replaced).items() if item is not ABSENT}


def getter(names: Sequence[str]) -> Callable[[Any], tuple[Any, ...]]:
    """Return a function that reads some attributes as a tuple."""
    return attrgetter(*names) if len(names) > 1 else lambda record: tuple([getattr(record, name) for name in names])


def add_barrier(cls: type, fields: Sequence[str]) -> None:
    """Give a record class its barrier, unless it has one."""
    barrier = _Barrier(cls, fields)
    if _barriers.setdefault(cls, barrier) is not barrier:
        return
    for name in ("__setattr__", "__delattr__"):
        type.__setattr__(cls, name, barrier.method(name))
    for name, descriptor in barrier.exposing.items():
        set_on_type(cls, name, _Exposing(cls, descriptor))


def _save(journal: Journal, record: Any, is_whole: bool) -> None:
    if (barrier := _barriers.get(type(record))) is not None:
        barrier.save(journal, record, is_whole)


class _Barrier:
    """Saves the instances of one class.

    Attributes:
        exposing: the original descriptors through which a record's storage can be changed.
        replaced: the class's own attributes that the barrier replaces; `ABSENT` for those that it inherits.
    """

    def __init__(self, cls: type, fields: Sequence[str]) -> None:
        self.cls = cls
        self.exposing: dict[str, Any] = {}
        self._fields = tuple(fields)
        self._names = frozenset(fields)
        self._values = getter(fields)
        self._is_model = hasattr(cls, _FIELDS_SET)
        if cls.__dictoffset__:
            self._dict = _inherited(cls, "__dict__")
            self.exposing["__dict__"] = self._dict
        if self._is_model:
            self.exposing["model_fields_set"] = _inherited(cls, "model_fields_set")
        self.replaced = {name: vars(cls).get(name, ABSENT) for name in ("__setattr__", "__delattr__", *self.exposing)}

    def method(self, name: str) -> Callable[..., None]:
        """Return a replacement for `__setattr__` or `__delattr__`."""
        cls: Any = self.cls
        original, is_inherited = getattr(cls, name), name not in vars(cls)
        names = self._names if name == "__setattr__" and not self._is_model else ()  # these need no whole copy

        def change(record: Any, attribute: str, /, *value: Any) -> None:
            if type(record) is not cls:  # a subclass may inherit the method from another base
                (getattr(super(cls, record), name) if is_inherited else original.__get__(record))(attribute, *value)
                return
            journal = journals.current.get()  # cloudpickle copies this function, and cannot copy the variable
            if journal is not None:
                if id(record) not in journal.records or attribute not in names:
                    _save(journal, record, attribute not in names)
                if value and type(value[0]) in SORTED:
                    item = value[0]
                    del value  # its reference would count as an alias
                    value = (sorted_if_new(item),)
            original(record, attribute, *value)

        return change

    def save(self, journal: Journal, record: Any, is_whole: bool) -> None:
        """Log how to restore a record's fields. `is_whole` also covers which attributes it has."""
        key = id(record)
        if key not in journal.records:
            values = self._values_unless_new(record)
            if values is not None:
                journal.log((self._put_back_fields, record, values))
            journal.records[key] = record, values
        if is_whole and self.exposing and journal.records[key][1] is not None and key not in journal.saved:
            given = set(getattr(record, _FIELDS_SET)) if self._is_model else None
            journal.log((self._put_back_attributes, record, self._dict.__get__(record).copy(), given))
            journal.saved.add(key)

    def _values_unless_new(self, record: Any) -> tuple[Any, ...] | None:
        """Return None for a record that is being constructed. It may be kept outside the state, as in a cache."""
        if self._fields and len(gc.get_referents(record)) < 2:  # only its class; `vars` would allocate a dict
            return None
        try:
            return self._values(record)
        except AttributeError:
            return None

    def _put_back_fields(self, record: Any, values: tuple[Any, ...]) -> None:
        if type(record) is not self.cls:
            object.__setattr__(record, "__class__", self.cls)
        for name, value in zip(self._fields, values, strict=True):
            object.__setattr__(record, name, value)

    def _put_back_attributes(self, record: Any, attributes: dict[str, Any], given: set[str] | None) -> None:
        present = self._dict.__get__(record)
        present.clear()
        present.update(attributes)
        if given is not None:
            object.__setattr__(record, _FIELDS_SET, given)


def _inherited(cls: type, name: str) -> Any:
    return next(own[name] for own in map(own_attributes, cls.__mro__) if name in own)


class _Exposing:
    """Saves a record before an attribute hands out its storage."""

    def __init__(self, cls: type, original: Any) -> None:
        self._cls = cls
        self._original = original

    def __get__(self, record: Any, cls: type | None = None) -> Any:
        journal = journals.current.get()
        if journal is not None and type(record) is self._cls:
            _save(journal, record, is_whole=True)
        return self._original.__get__(record, cls)

    def __set__(self, record: Any, value: Any) -> None:
        self.__get__(record)
        self._original.__set__(record, value)
