"""Finds the first difference between a state and its restored copy. It shares no code with the encoding."""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from datetime import datetime
from typing import Any


def first_difference(original: Mapping[str, Any], restored: Mapping[str, Any]) -> str:
    """Describe the first field that differs; return "" if the two states are indistinguishable."""
    copy_of: dict[int, int] = {}
    original_of: dict[int, int] = {}
    pending = deque((name, value, restored[name]) for name, value in original.items())
    while pending:
        path, one, other = pending.popleft()
        if type(other) in (str, int, float, bytes) and type(other) in type(one).__mro__[1:] and one == other:
            continue  # as documented, an instance of a subclass comes back as the plain value
        if type(one) is not type(other):
            return f"{path} is a {type(one).__name__}, and comes back as a {type(other).__name__}"
        if _is_mutable(one):
            if id(one) in copy_of or id(other) in original_of:
                if copy_of.get(id(one)) != id(other):
                    return f"{path} is shared with another field in only one of them"
                continue
            copy_of[id(one)], original_of[id(other)] = id(other), id(one)
        mine, theirs = list(_contents(one)), list(_contents(other))
        if _summary(one, mine) != _summary(other, theirs):
            return f"{path} comes back with another value"
        pending += [(path + step, item, copy) for (step, item), (_, copy) in zip(mine, theirs, strict=True)]
    return ""


def _is_mutable(value: Any) -> bool:
    if is_dataclass(value):
        parameters = value.__dataclass_params__  # type: ignore[union-attr]
        return not (parameters.frozen and parameters.eq)
    if hasattr(value, "model_fields_set"):
        return not value.model_config.get("frozen")
    return type(value) in (list, set, deque, dict, defaultdict, Counter, OrderedDict)


def _contents(value: Any) -> Iterator[tuple[str, Any]]:
    if is_dataclass(value):
        yield from [(f".{field.name}", getattr(value, field.name)) for field in fields(value)]
    elif hasattr(value, "model_fields_set"):
        yield from [(f".{name}", getattr(value, name)) for name in type(value).model_fields]
    elif isinstance(value, dict):
        yield from [("[…]", each) for item in value.items() for each in item]
    elif isinstance(value, (list, tuple, deque)):
        yield from [("[…]", item) for item in value]


def _summary(value: Any, contents: list[tuple[str, Any]]) -> object:
    """Return the properties, other than its contents, by which a value is compared: length, time zone and so on."""
    if isinstance(value, (set, frozenset)):
        return len(value)  # unordered items cannot be paired
    if isinstance(value, datetime):
        return value.isoformat(), value.fold, value.tzname(), getattr(value.tzinfo, "key", None)
    if contents or isinstance(value, (dict, list, tuple, deque)) or is_dataclass(value):
        return len(contents), getattr(value, "model_fields_set", None)
    return value if isinstance(value, int) else repr(value)
