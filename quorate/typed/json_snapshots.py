"""Converts the snapshot of a typed machine to JSON, by a description of its fields and without the user's class.

An object that the snapshot stores in a row (see `references.py`) is listed once, under "objects", and appears elsewhere
as `{"$object": INDEX}`. The JSON thus grows only with the snapshot, even if references form cycles or long chains.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from .alarms import TYPED
from .description import Type
from .encoding import Misfit
from .json_values import JsonTypes
from .packing import Link, unpacker
from .snapshots import ALARMS, LINKED, ROWS, without_table

_ANY: Type = {"type": "Any"}


def is_typed(snapshot: bytes) -> bool:
    """Whether a machine's snapshot begins like that of a typed machine."""
    try:
        heading = next(unpacker([snapshot[: 1 << 20]]), None)
    except ValueError:
        return False
    return type(heading) is dict and {"version", "now_ms"} <= heading.keys()


def snapshot_as_json(snapshot: bytes, description: dict[str, Any]) -> dict[str, Any]:
    """Return the version, fields, alarms and shared objects in a snapshot.

    Args:
        description: the decoded answer to `DESCRIBE_STATE`.

    Raises:
        ValueError: the snapshot does not match the description, or a value has no JSON form.
    """
    name = "the state"
    try:
        heading, *batches = unpacker([snapshot])
        types = _LinkedTypes(description["records"])
        parts: dict[str, Any] = {}
        for batch in map(without_table, filter(None, batches)):
            if batch[0] == LINKED:
                parts[batch[1]] = batch[2]
            else:
                (types.rows if batch[0] == ROWS else parts.setdefault(batch[0], [])).extend(batch[1:])
        alarms = [_alarm(types, description.get("alarms", ()), *each) for each in parts.pop(ALARMS, ())]
        fields = {}
        for field in description["fields"]:
            name, type_ = field["name"], field["type"]
            if name in parts:
                fields[name] = types.write(type_, _joined(type_, parts.pop(name)))
            elif "default" in field:  # a later version added it
                fields[name] = types.write(type_, field["default"])
            types.write_objects()
    except Misfit as misfit:
        raise ValueError(misfit.describe(name)) from None
    except ArithmeticError, AttributeError, LookupError, RecursionError, TypeError, ValueError:
        raise ValueError(f"{name} does not have the described type") from None
    if undescribed := parts.keys() - heading.get("aside", ()):
        raise ValueError(f"the field {min(undescribed)} is not described")
    version, now_ms = heading["version"], heading["now_ms"]
    return {"version": version, "now_ms": now_ms, "fields": fields, "alarms": alarms, "objects": types.objects}


def _alarm(types: JsonTypes, signatures: Any, due_ms: int, method: str, arguments: Any) -> dict[str, Any]:
    """Convert an alarm. Typed arguments stay packed if the member has not met the method since its last deploy."""
    type_ = _ANY
    if method.endswith(TYPED):
        name, values = method.removesuffix(TYPED), next(unpacker(arguments))
        for of in [of for each, of in signatures if each == name and len(of) == len(values)]:
            method, arguments, type_ = name, values, {"type": "tuple", "of": of}
    return {"due_ms": due_ms, "method": method, "arguments": types.write(type_, arguments)}


def _joined(type_: Type, parts: Any) -> Any:
    """Return the value of a field. A snapshot splits lists and dicts, and keeps other values whole."""
    return parts if type(parts) is Link or type_["type"] in ("list", "dict") else parts[0]


class _LinkedTypes(JsonTypes):
    """Writes links as references. A row has no type of its own, so it takes the type of the first link to it."""

    def __init__(self, records: dict[str, dict[str, Any]]) -> None:
        super().__init__(records)
        self.rows: list[list[Any]] = []
        self.objects: list[Any] = []
        self._indexes: dict[int, int] = {}  # by the number of the object's first row
        self._pending: deque[tuple[Type, Any]] = deque()

    def write(self, type_: Type, plain: Any) -> Any:
        if type(plain) is Link:
            first, content = self.rows[plain.row]
            if first not in self._indexes:
                self._indexes[first] = len(self._indexes)
                self._pending.append((type_, content))
            return {"$object": self._indexes[first]}
        if type_["type"] == "Any" and type(plain) is list:
            return [self.write(type_, item) for item in plain]
        if type_["type"] == "Any" and type(plain) is dict:
            return {key: self.write(type_, item) for key, item in plain.items()}
        return super().write(type_, plain)

    def write_objects(self) -> None:
        """Add the objects that have been referred to, and those that they refer to."""
        while self._pending:
            self.objects.append(self.write(*self._pending.popleft()))
