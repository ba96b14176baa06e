"""The order of a set's items. It decides what `pop` returns, so stored logs depend on it: never change it.

An item's sort key is a tuple that starts with the rank of its type, so any two keys are comparable. The key depends
only on what a snapshot preserves: not on hashes, addresses, the version of Python, or comparisons that a user defined.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from functools import lru_cache, partial
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from pathlib import PurePath
from typing import Any
from uuid import UUID

from ..type_names import is_url

Key = tuple[Any, ...]

(
    _NONE,
    _NUMBER,
    _NAN,
    _STR,
    _BYTES,
    _TUPLE,
    _SET,
    _ENUM,
    _FLAG,
    _DATE,
    _DATETIME,
    _TIME,
    _TIMEDELTA,
    _UUID,
    _PATH,
    _IP,
    _URL,
    _RECORD,
    _MUTABLE,
    _UNSUPPORTED,
) = range(20)


def sort_key(item: object) -> Key:
    """Return the key by which an item is sorted. This never raises."""
    try:
        return _key(item)
    except Exception:  # such as a record that lacks a field: the command that stores it will fail
        return _unsupported(item)


def can_change(key: Key) -> bool:
    """Whether a key was taken from a mutable object, at any depth."""
    try:
        hash(key)
    except TypeError:
        return True
    return False


def _key(value: Any) -> Key:
    cls: Any = type(value)
    if cls is str:
        return _STR, value
    if cls is int:
        return _NUMBER, value
    return _key_function(cls)(value)


def _mutable(*parts: Any) -> Key:
    return _MUTABLE, [*parts]  # a list, by which `can_change` recognizes it


def _unsupported(value: object) -> Key:
    return _UNSUPPORTED, type(value).__name__


def _float(value: float) -> Key:
    """Convert the value exactly, because comparing a float with a `Decimal` may raise."""
    value = float.__float__(value)
    return (_NUMBER, int(value)) if value.is_integer() else _decimal(Decimal.from_float(value))


def _decimal(value: Decimal) -> Key:
    value = Decimal(value)
    return (_NAN, str(value).upper()) if value.is_nan() else (_NUMBER, value)


def _time(value: time | datetime) -> tuple[bool, timedelta]:
    """Return whether a value is aware, and its time since midnight, in UTC if it is."""
    offset = value.utcoffset()
    local = timedelta(0, value.hour * 3600 + value.minute * 60 + value.second, value.microsecond)
    return (False, local) if offset is None else (True, local - offset)


def _datetime(value: datetime) -> Key:
    is_aware, since_midnight = _time(value)
    # While clocks change, a time differs from the same instant in every other zone, so a set can hold both.
    is_ambiguous = is_aware and value.utcoffset() != value.replace(fold=1 - value.fold).utcoffset()
    zone = str(value.tzinfo) if is_ambiguous else ""
    return _DATETIME, is_aware, timedelta(value.toordinal()) + since_midnight, zone


def _ip(value: Any) -> Key:
    address = getattr(value, "network_address", value)
    prefix = getattr(getattr(value, "network", value), "prefixlen", -1)
    return _IP, value.version, int(address), prefix, address is value, getattr(address, "scope_id", None) or ""


def _record(names: tuple[str, ...], is_frozen: bool, value: object) -> Key:
    fields = tuple([_key(getattr(value, name)) for name in names])
    key = _RECORD, fields, type(value).__name__
    return key if is_frozen else _mutable(key)


# The first match counts. A subclass of str, int, float or bytes sorts as the plain value that a restore makes of it.
_KEY_FUNCTIONS: tuple[tuple[type | tuple[type, ...], Callable[[Any], Key]], ...] = (
    (type(None), lambda _: (_NONE,)),
    (str, lambda value: (_STR, str.__str__(value))),
    (int, lambda value: (_NUMBER, int.__int__(value))),
    (float, _float),
    (bytes, lambda value: (_BYTES, bytes.__bytes__(value))),
    (Flag, lambda value: (_FLAG, int(value._value_), type(value).__name__)),
    (Enum, lambda value: (_ENUM, str(value._name_), type(value).__name__)),  # stored by name
    (tuple, lambda value: (_TUPLE, *map(_key, value))),
    (frozenset, lambda value: (_SET, *sorted(map(_key, frozenset.__iter__(value))))),
    (Decimal, _decimal),
    (datetime, _datetime),
    (date, lambda value: (_DATE, date.toordinal(value))),
    (time, lambda value: (_TIME, *_time(value))),
    (timedelta, lambda value: (_TIMEDELTA, value.days, value.seconds, value.microseconds)),
    (UUID, lambda value: (_UUID, value.int)),
    (PurePath, lambda value: (_PATH, value.as_posix())),
    ((IPv4Address, IPv6Address, IPv4Network, IPv6Network), _ip),
    # These occur in the fields of a record that defines its own hash.
    ((list, deque), lambda value: _mutable(*map(_key, value))),
    (set, lambda value: _mutable(*sorted(map(_key, set.__iter__(value))))),
    (dict, lambda value: _mutable(*map(_key, value.items()))),
)


@lru_cache(maxsize=1024)
def _key_function(cls: Any) -> Callable[[Any], Key]:
    for classes, function in _KEY_FUNCTIONS:
        if issubclass(cls, classes):
            return function
    if is_url(cls):
        return lambda value: (_URL, str(value), cls.__name__)
    if dataclasses.is_dataclass(cls):
        options = cls.__dataclass_params__  # type: ignore[union-attr]
        names = [field.name for field in dataclasses.fields(cls) if field.compare or not options.eq]
        return partial(_record, tuple(names), options.frozen)
    if hasattr(cls, "__pydantic_fields_set__"):
        return partial(_record, tuple(cls.model_fields), cls.model_config.get("frozen", False))
    return _unsupported
