"""Equality of JSON values.

Numbers are equal if they have the same value, however they are written: JSON has one number type, so 1, 1.0 and 1e0 are
equal. `true` is not a number, so it differs from 1. Arrays are compared element by element, objects member by member in
any order.
"""

from __future__ import annotations

import math
from collections.abc import Hashable
from typing import Any

MAX_DEPTH = 64  # maximum nesting of arrays and objects; enough for tests


class NotJson(ValueError):
    """The value is not valid JSON, or is nested too deeply; the message says which."""


def frozen(value: Any, depth: int = 0) -> Hashable:
    """Return a hashable representation of a JSON value; two are equal only if the values are.

    Raises:
        NotJson: it is not a JSON value, or has more than `MAX_DEPTH` levels.
    """
    if value is None or isinstance(value, str):
        return value
    if isinstance(value, bool):
        return ("bool", value)  # True == 1 in Python
    if isinstance(value, int):
        return value
    if isinstance(value, float):
        if not math.isfinite(value):
            raise NotJson(f"{value} is not a JSON number")
        return value
    if depth == MAX_DEPTH:
        raise NotJson(f"more than {MAX_DEPTH} levels of arrays and objects")
    if isinstance(value, (list, tuple)):
        return ("array", *(frozen(item, depth + 1) for item in value))
    if isinstance(value, dict) and all(isinstance(name, str) for name in value):
        return ("object", *((name, frozen(value[name], depth + 1)) for name in sorted(value)))
    raise NotJson(f"a {type(value).__name__} is not a JSON value")
