"""Reads the value of a queue's job, which another release may have written with other classes.

No schema is stored with a job, so a change of class shows only in the names of its fields. A release that adds fields
leaves the reader with fields to drop, or with defaults to fill in, but never with both. Both together mean that a value
may have been renamed or moved, and would be replaced by a default. That counts across all records of the payload, since
a field may move from one to another.

For this, a payload names every field that its writer knows; see `Encoding.is_complete`.
"""

from __future__ import annotations

from collections.abc import Set
from contextvars import ContextVar
from dataclasses import replace
from typing import Any

from .encoding import VALUE_2, Misfit, Unacceptable
from .kinds import Kind
from .packing import unpack
from .tables import ABSENT, UNSET

PAYLOAD = replace(VALUE_2, is_complete=True)


class _Differences:
    """The fields that only the writer of a payload knows, and those that only its reader does."""

    def __init__(self) -> None:
        self._unknown: set[str] = set()
        self._missing: set[str] = set()
        self._absent: dict[int, list[str]] = {}  # by the id of a map

    def remove_absent(self, plain: dict[str, Any]) -> dict[str, Any]:
        """Take the list of absent keys out of a map, whose reader may not be a `TypedDict`."""
        if ABSENT in plain:
            self._absent[id(plain)] = plain.pop(ABSENT)
        return plain

    def note(self, owner: str, names: Set[str], plain: dict[str, Any]) -> None:
        if plain.keys() == names:
            return
        unset = self._absent.get(id(plain), () if UNSET in names else plain.get(UNSET, ()))
        self._unknown.update(repr(name) for name in plain.keys() - names - {UNSET})
        self._missing.update(f"{owner}.{name}" for name in names - {*plain, *unset})

    def check(self) -> None:
        if self._unknown and self._missing:
            unknown = ", ".join(sorted(self._unknown))
            missing = ", ".join(sorted(self._missing))
            raise Unacceptable(
                f"has {unknown} in place of {missing}; mark a renamed field with Was, or keep the old field beside the "
                "new one"
            )


# One encoding serves all payloads, since copying it would take longer than reading a small one.
_differences: ContextVar[_Differences] = ContextVar("differences")
_READING = replace(VALUE_2, on_record=lambda owner, names, plain: _differences.get().note(owner, names, plain))


def read_payload(kind: Kind, data: bytes) -> Any:
    """Like `Kind.read`, but unpack the value first, and raise `Misfit` if a field may have been renamed."""
    differences = _Differences()
    plain = unpack(data, differences.remove_absent)
    token = _differences.set(differences)
    try:
        value = kind.read(plain, _READING)
    except Misfit:
        differences.check()  # a rename explains best why a required field is missing
        raise
    finally:
        _differences.reset(token)
    differences.check()
    return value
