"""Declared bounds, such as `Field(le=1000)`: the checks that are plain data, and so are part of a description."""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Collection, Iterable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any

from ..encoding import REQUEST_2, Unacceptable
from ..scalars import as_base

Bounds = dict[str, Any]

# By pydantic's name: the wording, the test, and the keyword of JSON Schema.
_RULES: dict[str, tuple[str, Callable[[Any, Any], bool], str]] = {
    "gt": ("be greater than {}", operator.gt, "exclusiveMinimum"),
    "ge": ("be at least {}", operator.ge, "minimum"),
    "lt": ("be less than {}", operator.lt, "exclusiveMaximum"),
    "le": ("be at most {}", operator.le, "maximum"),
    "multiple_of": ("be a multiple of {}", lambda value, step: not Fraction(value) % Fraction(step), "multipleOf"),
    "allow_inf_nan": ("be finite", lambda value, _: value.is_finite(), ""),
    "timezone": ("be timezone-{}", lambda value, kind: (value.tzinfo is None) == (kind == "naive"), ""),
    "min_length": ("have a length of at least {}", operator.ge, "min"),
    "max_length": ("have a length of at most {}", operator.le, "max"),
}
_ORDER = ("gt", "ge", "lt", "le")
_LENGTHS = ("min_length", "max_length")
_APPLICABLE = {
    **dict.fromkeys(("int", "float", "Decimal"), (*_ORDER, "multiple_of", "allow_inf_nan")),
    **dict.fromkeys(("date", "time", "timedelta"), _ORDER),
    **dict.fromkeys(("str", "bytes", "list", "dict"), _LENGTHS),
    "datetime": (*_ORDER, "timezone"),
}
_PARSERS: dict[str, Callable[[str], Any]] = {cls.__name__: cls.fromisoformat for cls in (date, time, datetime)}
_ZONES = {"AwareDatetime": {"timezone": "aware"}, "NaiveDatetime": {"timezone": "naive"}}
_SIZES = {"string": "Length", "array": "Items", "object": "Properties"}


def bounds_in(extras: Iterable[Any]) -> Bounds:
    """Return the bounds in the metadata of an `Annotated`, as JSON values."""
    found: Bounds = {}
    for extra in extras:
        if type(extra) is list:
            found |= bounds_in(extra)
        elif isinstance(extra, type):
            found |= _ZONES.get(extra.__name__, {})
        elif type(extra).__module__.partition(".")[0] in ("annotated_types", "pydantic"):
            found |= bounds_in(getattr(extra, "metadata", ()))
            found |= {name: _as_json(limit) for name in _RULES if (limit := getattr(extra, name, None)) is not None}
    return found


def _as_json(limit: Any) -> Any:
    if isinstance(limit, timedelta):
        return limit.total_seconds()
    if isinstance(limit, (int, float)) and abs(limit) < math.inf:
        return limit + 0  # turns an `IntEnum` into an int
    return limit.isoformat() if isinstance(limit, (date, time)) else str(limit)


def applicable(type_name: str, bounds: Bounds) -> Bounds:
    """Return the bounds that restrict the values of a described type."""
    names = [name for name in _APPLICABLE.get(type_name, ()) if name in bounds]
    return {name: bounds[name] for name in names if name != "allow_inf_nan" or not bounds[name]}


def check_value(bounds: Bounds, value: Any) -> None:
    """Raise `Unacceptable` if a Python value is out of those bounds that apply to its type."""
    value = as_base(value, REQUEST_2)
    if isinstance(value, Collection):
        _check("list", applicable("list", bounds), len(value))
    else:
        name = "int" if type(value) is bool else type(value).__name__
        _check(name, applicable(name, bounds), _as_json(value))


def check_json(type_: dict[str, Any], value: Any, plain: Any) -> None:
    """Raise `Unacceptable` if a value, given as JSON and encoded, is out of its described type's bounds."""
    name = type_["type"]
    if name == "dict" or type_.get("is_set"):
        value = len(set(map(repr, plain[::2] if name == "dict" else plain)))
    elif _APPLICABLE.get(name) == _LENGTHS:
        value = len(plain)
    _check(name, type_["bounds"], value)


def _check(type_name: str, bounds: Bounds, value: Any) -> None:
    """Check a scalar in its JSON form, or a length."""
    parse = _PARSERS.get(type_name, Decimal)  # as decimals, 0.3 is a multiple of 0.1
    for name, limit in bounds.items():
        if name not in _RULES:  # from a later release
            continue
        wording, test, _ = _RULES[name]
        try:
            holds = test(parse(str(value)), limit if name == "timezone" else parse(str(limit)))
        except ArithmeticError, TypeError, ValueError:  # NaN, or a naive time and an aware one
            holds = False
        if not holds:
            raise Unacceptable(f"must {wording.format(limit)}")


def bounds_schema(type_: dict[str, Any], shape: str) -> dict[str, Any]:
    """Return a type's bounds as JSON Schema: keywords where it has them, and a description of the others."""
    schema, others = {}, []
    for name, (wording, _, keyword) in _RULES.items():
        if (limit := type_["bounds"].get(name)) is None:
            continue
        if name in _LENGTHS and type_["type"] != "bytes":
            schema[keyword + _SIZES[shape]] = limit
        elif keyword and shape == "number" and type(limit) is not str:
            schema[keyword] = limit
        else:
            others.append(wording.format(limit))
    return schema | ({"description": f"Must {' and '.join(others)}."} if others else {})
