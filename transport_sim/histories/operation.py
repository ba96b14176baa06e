"""A client operation in a history, and the constants for its fields."""

from __future__ import annotations

import math
from collections.abc import Hashable
from dataclasses import dataclass
from typing import Any

from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE

GET = "get"
PUT = "put"
APPEND = "append"
CAS = "cas"
DELETE = "delete"
ADD = "add"

CONSISTENCIES = (LINEARIZABLE, LEASE, STALE)

MAX_DEPTH = 64  # maximum nesting of arrays and objects; enough for tests


@dataclass(frozen=True, slots=True)
class Operation:
    """One client operation in a history, with its invocation and response times.

    Attributes:
        process: the client's id, a non-negative integer. A client executes one operation at a time.
        op: `GET`, `PUT`, `APPEND`, `CAS`, `DELETE` or `ADD`, if the model supports it.
        key: the key. Keys are independent of each other.
        value: the value that a put, append, add or cas writes; otherwise None.
        expected: the value that a cas expects, None for an absent key; otherwise None.
        result: the response; see `validation` for the meaning of None.
        start: start time in seconds, on any clock that all clients share.
        end: response time, or None if there was no response; then the operation may take effect at any time after
            `start`, or never.
        consistency: the guarantee for a get: "linearizable", "lease" (equivalent) or "stale".
        age: maximum age of the result of a stale get in seconds; None if unknown.
        line: line number in the file or the record, starting with 1; 0 if there is none.
    """

    process: int
    op: str
    key: str
    value: Any = None
    expected: Any = None
    result: Any = None
    start: float = 0.0
    end: float | None = None
    consistency: str = LINEARIZABLE
    age: float | None = None
    line: int = 0

    @property
    def is_stale(self) -> bool:
        return self.consistency == STALE

    def as_object(self) -> dict[str, Any]:
        """Return the operation as a JSON object, for a history file."""
        fields: dict[str, Any] = {
            "process": self.process,
            "op": self.op,
            "key": self.key,
            "value": self.value,
            "expected": self.expected,
            "result": self.result,
            "start": self.start,
            "end": self.end,
        }
        if self.consistency != LINEARIZABLE:
            fields["consistency"] = self.consistency
        if self.age is not None:
            fields["age"] = self.age
        return fields


# Equality of JSON values.
#
# Numbers are equal if they have the same value, however they are written: JSON has one number type, so 1, 1.0 and 1e0
# are equal. `true` is not a number, so it differs from 1. Arrays are compared element by element, objects member by
# member in any order.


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
