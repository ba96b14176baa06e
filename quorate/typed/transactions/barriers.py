"""Logs the changes of dataclasses and pydantic models.

A record keeps its class, so the class itself gets a write barrier: a `__setattr__`, a `__delattr__` and a `__dict__`
that save the record first. Outside a machine's calls they only pass through. Reads of fields are not intercepted.
"""

from __future__ import annotations

import dataclasses
import gc
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter, itemgetter
from typing import Any

from quorate.system.interposition import set_on_type

from . import journal as journals
from .journal import ABSENT, Journal, Step
from .new_sets import sorted_if_new
from .sets import SORTED

_FIELDS_SET = "__pydantic_fields_set__"

_set = object.__setattr__
_barriers: dict[type, _Barrier] = {}


def own_attributes(cls: type) -> dict[str, Any]:
    """Return `vars(cls)` as it was before the class got a barrier."""
    replaced = _barriers[cls].replaced if cls in _barriers else {}
    return {name: item for name, item in (vars(cls) | replaced).items() if item is not ABSENT}


def getter(names: Sequence[str]) -> Callable[[Any], tuple[Any, ...]]:
    """Return a function that reads some attributes as a tuple."""
    return attrgetter(*names) if len(names) > 1 else lambda record: tuple([getattr(record, name) for name in names])


def add_barrier(cls: type, fields: dict[str, frozenset[type]], has_accessors: bool) -> None:
    """Give a record class its barrier, unless it has one. Each field maps to the types that need no check there."""
    kind = _ModelBarrier if hasattr(cls, _FIELDS_SET) else _StorageBarrier if has_accessors else _Barrier
    barrier = kind(cls, fields)
    if _barriers.setdefault(cls, barrier) is not barrier:
        return
    type.__setattr__(cls, "__setattr__", barrier.setter())
    type.__setattr__(cls, "__delattr__", barrier.deleter())
    for name, descriptor in barrier.exposing.items():
        set_on_type(cls, name, _Exposing(barrier, descriptor))


def _save(journal: Journal, record: Any, is_whole: bool) -> None:
    if (barrier := _barriers.get(type(record))) is not None:
        barrier.save(journal, record, is_whole)


def earlier_values(journal: Journal, record: Any, steps: list[Step]) -> dict[str, Any]:
    """Return the values that the fields which a call may have changed had before it, given the record's steps."""
    fields = _barriers[type(record)]._fields
    _, saved = journal.records.get(id(record), (None, None))
    values = {} if saved is None else dict(zip(fields, saved, strict=True))
    is_hidden = any(value is ABSENT for value in values.values())
    for undo, _, name, old in reversed(steps):
        if undo in (_set, set_in_model) and name in fields:
            values[name] = old
        elif undo is _put_back_attributes and is_hidden and old == vars(record):
            return {}  # its accessors keep the fields under other names, and it has only been read
    return values


class _Barrier:
    """Saves the instances of one dataclass.

    Attributes:
        exposing: the original descriptors through which a record's storage can be changed.
        replaced: the class's own attributes that the barrier replaces; `ABSENT` for those that it inherits.
    """

    _EXPOSING: tuple[str, ...] = ("__dict__",)

    def __init__(self, cls: type, fields: dict[str, frozenset[type]]) -> None:
        self.cls = cls
        self.exposing = {name: _inherited(cls, name) for name in self._EXPOSING if cls.__dictoffset__}
        self._fields = fields
        self._values = getter(list(fields))
        self._is_new = _never if _may_stay_blank(cls) else _is_blank
        self._dict: Any = self.exposing.get("__dict__")
        self.replaced = {name: vars(cls).get(name, ABSENT) for name in ("__setattr__", "__delattr__", *self.exposing)}

    def setter(self) -> Callable[[Any, str, Any], None]:
        """Return a replacement for `__setattr__`."""
        cls: Any = self.cls
        original = cls.__setattr__
        for_subclass = self._for_subclass("__setattr__")
        names = frozenset(self._fields)
        fitting = self._fields if self._sets_only_the_field() else {}
        is_new = self._is_new
        is_model = isinstance(self, _ModelBarrier)

        def set_attribute(record: Any, attribute: str, value: Any, /) -> None:
            if type(record) is not cls:
                for_subclass(record)(attribute, value)
                return
            journal = journals.current.get()  # cloudpickle copies this function, and cannot copy the variable
            if journal is not None:
                if attribute == "__class__":
                    raise TypeError(f"a {cls.__name__} cannot change its class; store a new record instead")
                if attribute not in names:
                    _save(journal, record, is_whole=True)
                elif id(record) in journal.records:
                    pass  # it is new, or all its fields have been saved
                elif is_new(record):
                    journal.records[id(record)] = record, None
                elif type(value) not in fitting.get(attribute, ()) or not hasattr(record, attribute):
                    _save(journal, record, is_whole=False)  # the commit checks it
                elif is_model:
                    _assign_to_model(journal, original, record, attribute, value)
                    return
                else:
                    journal.log((_set, record, attribute, getattr(record, attribute)))
                if type(value) in SORTED:
                    value = sorted_if_new(value)
            original(record, attribute, value)

        return set_attribute

    def _sets_only_the_field(self) -> bool:
        return _inherited(self.cls, "__setattr__") is _set

    def deleter(self) -> Callable[[Any, str], None]:
        """Return a replacement for `__delattr__`."""
        cls: Any = self.cls
        original = cls.__delattr__
        for_subclass = self._for_subclass("__delattr__")

        def delete_attribute(record: Any, attribute: str, /) -> None:
            if type(record) is not cls:
                for_subclass(record)(attribute)
                return
            if (journal := journals.current.get()) is not None:
                _save(journal, record, is_whole=True)
            original(record, attribute)

        return delete_attribute

    def _for_subclass(self, name: str) -> Callable[[Any], Any]:
        """Return a function that binds the method which a subclass would have used. It may be another base's."""
        cls: Any = self.cls
        if name in vars(cls):
            original = getattr(cls, name)
            return lambda record: original.__get__(record)
        return lambda record: getattr(super(cls, record), name)

    def save(self, journal: Journal, record: Any, is_whole: bool) -> None:
        """Log how to restore a record's fields. `is_whole` also covers which attributes it has."""
        key = id(record)
        if key not in journal.records:
            values = self._values_unless_new(record)
            if values is not None:
                journal.log((_put_back_fields, record, self._fields, values))
            journal.records[key] = record, values
        if is_whole and self.exposing and journal.records[key][1] is not None and key not in journal.saved:
            journal.log((_put_back_attributes, record, self._dict, self._dict.__get__(record).copy()))
            journal.saved.add(key)

    def _values_unless_new(self, record: Any) -> tuple[Any, ...] | None:
        """Return None for a record that is being constructed. It may be kept outside the state, as in a cache."""
        if self._is_new(record):
            return None
        try:
            return self._values(record)
        except AttributeError:
            return None


def _put_back_fields(record: Any, names: Iterable[str], values: tuple[Any, ...]) -> None:
    for name, value in zip(names, values, strict=True):
        _set(record, name, value)


def _put_back_attributes(record: Any, descriptor: Any, attributes: dict[str, Any]) -> None:
    present = descriptor.__get__(record)
    present.clear()
    present.update(attributes)


class _StorageBarrier(_Barrier):
    """Saves the dict of a record, without running its accessors. They may reject an old value, or come back here."""

    def _sets_only_the_field(self) -> bool:
        return False

    def save(self, journal: Journal, record: Any, is_whole: bool) -> None:
        if id(record) in journal.records:
            return
        values = None
        if self._is_complete(record):
            attributes = self._dict.__get__(record).copy()
            values = tuple([attributes.get(name, ABSENT) for name in self._fields])
            self._log(journal, record, attributes)
        journal.records[id(record)] = record, values

    def _is_complete(self, record: Any) -> bool:
        return not self._is_new(record)

    def _log(self, journal: Journal, record: Any, attributes: dict[str, Any]) -> None:
        journal.log((_put_back_attributes, record, self._dict, attributes))


class _ModelBarrier(_StorageBarrier):
    """Saves the instances of one pydantic model. Even reading one, as `model_dump` does, goes through `__dict__`."""

    _EXPOSING = ("__dict__", "model_fields_set")

    def _sets_only_the_field(self) -> bool:
        cls: Any = self.cls
        is_pydantics = _inherited(cls, "__setattr__").__module__ == "pydantic.main"
        return is_pydantics and not cls.model_config.get("validate_assignment")

    def _is_complete(self, record: Any) -> bool:
        return self._dict.__get__(record).keys() >= self._fields.keys() and hasattr(record, _FIELDS_SET)

    def _log(self, journal: Journal, record: Any, attributes: dict[str, Any]) -> None:
        journal.log((_set, record, _FIELDS_SET, set(getattr(record, _FIELDS_SET))))
        super()._log(journal, record, attributes)


def set_behind_accessor(record: Any, name: str, value: Any) -> None:
    """Replace a field's value wherever its accessor keeps it. The setter might store a copy."""
    old = getattr(record, name)
    attributes = vars(record)
    attributes.update({key: value for key, held in attributes.items() if held is old})


def set_in_model(model: Any, name: str, value: Any) -> None:
    """Replace a field's value and nothing else. `object.__setattr__` fails for a field that is deprecated."""
    vars(model)[name] = value


def _assign_to_model(journal: Journal, original: Callable[..., None], model: Any, name: str, value: Any) -> None:
    """Run pydantic's `__setattr__`, and save only this field, although that method asks for `__dict__`."""
    journal.log((set_in_model, model, name, getattr(model, name)))
    if name not in getattr(model, _FIELDS_SET):
        journal.log((_unset, model, name, None))
    token = journals.current.set(None)
    try:
        original(model, name, value)
    finally:
        journals.current.reset(token)


def _unset(model: Any, name: str, _: None) -> None:
    getattr(model, _FIELDS_SET).discard(name)


def _is_blank(record: Any) -> bool:
    """Whether a record refers only to its class. Asking `vars` would allocate a dict."""
    return len(gc.get_referents(record)) < 2


def _may_stay_blank(cls: Any) -> bool:
    """Whether a finished record may have no attributes of its own, so that a blank one need not be new."""
    if not dataclasses.is_dataclass(cls):
        return False
    fields = dataclasses.fields(cls)
    has_init = cls.__dataclass_params__.init  # type: ignore[union-attr]
    return all(field.default is not dataclasses.MISSING and not (has_init and field.init) for field in fields)


def _never(_: object) -> bool:
    return False


def _inherited(cls: type, name: str) -> Any:
    return next(own[name] for own in map(own_attributes, cls.__mro__) if name in own)


class _Exposing:
    """Saves a record before an attribute hands out its storage."""

    def __init__(self, barrier: _Barrier, original: Any) -> None:
        self._barrier = barrier
        self._original = original

    def __reduce__(self) -> tuple[Any, ...]:
        return itemgetter(0), ([self._original],)  # a copy of the class, as by cloudpickle, has no barrier

    def __get__(self, record: Any, cls: type | None = None) -> Any:
        journal = journals.current.get()
        if journal is not None and type(record) is self._barrier.cls:
            self._barrier.save(journal, record, is_whole=True)
        return self._original.__get__(record, cls)

    def __set__(self, record: Any, value: Any) -> None:
        self.__get__(record)
        self._original.__set__(record, value)
