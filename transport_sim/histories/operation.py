"""A client operation in a history, and the constants for its fields."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from raft.driver.requests import LEASE, LINEARIZABLE, STALE

GET = "get"
PUT = "put"
APPEND = "append"
CAS = "cas"
DELETE = "delete"
ADD = "add"

CONSISTENCIES = (LINEARIZABLE, LEASE, STALE)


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
