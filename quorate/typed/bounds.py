"""Declared bounds, such as `Field(le=1000)`. JSON callers check them, as pydantic does for Python callers.

Members do not: that would change the results of logged entries. `pattern` is left out, because a regular expression
may take exponential time.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Iterable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any

from .encoding import Unacceptable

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
_SIZES = {"string": "Length", "array": "Items", "object": "Properties"}


def bounds_in(extras: Iterable[Any]) -> Bounds:
    """Return the bounds in the metadata of an `Annotated`, as JSON values."""
    found: Bounds = {}
    for extra in extras:
        if type(extra) is list:
            found |= bounds_in(extra)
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


def check_bounds(type_: dict[str, Any], value: Any, plain: Any) -> None:
    """Raise `Unacceptable` if a value, given as JSON and encoded, is out of its type's bounds."""
    parse = _PARSERS.get(type_["type"], Decimal)  # as decimals, 0.3 is a multiple of 0.1
    for name, limit in type_["bounds"].items():
        if name not in _RULES:  # from a later release
            continue
        wording, test, _ = _RULES[name]
        try:
            if name in _LENGTHS:
                holds = test(_length(type_, plain), limit)
            else:
                holds = test(parse(str(value)), limit if name == "timezone" else parse(str(limit)))
        except (ArithmeticError, TypeError, ValueError):  # NaN, or a naive time and an aware one
            holds = False
        if not holds:
            raise Unacceptable(f"must {wording.format(limit)}")


def _length(type_: dict[str, Any], plain: Any) -> int:
    if type_["type"] == "dict" or type_.get("is_set"):
        return len(set(map(repr, plain[::2] if type_["type"] == "dict" else plain)))
    return len(plain)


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
