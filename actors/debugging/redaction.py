"""Redacts user data: bytes are reduced to their size, and unknown objects to their type."""

from __future__ import annotations

import re
from typing import Any

from quorate.raft.entries import Entry
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.raft.snapshot import Snapshot

MAX_CHARACTERS = 300  # per string
_USER = re.compile(r"//[^/\s]*@")
_PARTS = ("voters", "outgoing", "learners", "witnesses")


def redacted(value: object) -> Any:
    """Convert an event or message field to a redacted JSON value."""
    if value is None or isinstance(value, (int, float)):
        return value
    if isinstance(value, str):
        return value[:MAX_CHARACTERS]
    if isinstance(value, (bytes, bytearray, memoryview)):
        return f"{len(value)} bytes"
    if isinstance(value, Configuration):
        return {part: list(getattr(value, part)) for part in _PARTS}
    if isinstance(value, Message):
        return {"kind": type(value).__name__, **{name: redacted(getattr(value, name)) for name in value.FIELDS}}
    if isinstance(value, Snapshot):
        return {"index": value.index, "term": value.term}
    if isinstance(value, (tuple, list)):
        if value and isinstance(value[0], Entry):
            return {"first": value[0].index, "entries": len(value)}
        return [redacted(part) for part in value]
    return type(value).__name__


def without_passwords(text: str) -> str:
    """Mask the credentials of all URLs in a string."""
    return _USER.sub("//***@", text)


def figures(thing: object) -> dict[str, Any]:
    """Summarize the fields of a Raft core object: numbers and strings by value, collections by size."""
    names = [name for kind in type(thing).__mro__ for name in getattr(kind, "__slots__", ())]
    fields = {
        **{name: getattr(thing, name) for name in names if hasattr(thing, name)},
        **getattr(thing, "__dict__", {}),
    }
    shown = {name.lstrip("_"): _figure(value) for name, value in sorted(fields.items())}
    return {name: value for name, value in shown.items() if value is not ...}


def _figure(value: object) -> Any:
    if value is None or isinstance(value, (int, float, str)):
        return redacted(value)
    if isinstance(value, (dict, list, set, frozenset, tuple)):
        return len(value)
    return ...  # a nested object or bytes: omitted
