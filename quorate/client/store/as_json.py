"""The JSON form of keys and values, shared by `--json`, `export`, `import` and the gateway.

Bytes that are valid UTF-8 are a string in "key" or "value". Other bytes are base64, in "key_base64" or "base64".
"""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from .types import Item

if TYPE_CHECKING:
    from .watches import Event


class Json(bytes):
    """A value that is a number, a boolean, a list or a dict, spelt as JSON. Only a mesh of boards has such values."""


def as_key(key: bytes, name: str = "key") -> dict[str, Any]:
    """Return the JSON field for a key: "key" if it is text, otherwise "key_base64"."""
    return _field(key, name, f"{name}_base64")


def as_value(value: bytes | None) -> dict[str, Any]:
    """Return the JSON field for a value: "value" if it is text, otherwise "base64"."""
    if isinstance(value, Json):
        return {"value": json.loads(value)}
    return {"value": None} if value is None else _field(value, "value", "base64")


def as_item(item: Item, *, keys_only: bool = False) -> dict[str, Any]:
    """Return the JSON object for a stored key, with its value, revision and lease."""
    value = {} if keys_only else as_value(item.value)
    return {**as_key(item.key), **value, "revision": item.revision, "lease": item.lease or None}


def as_change(event: Event, *, previous: bool = False) -> dict[str, Any]:
    """Return the JSON object for a watch event, optionally with the value that it replaced."""
    change = "delete" if event.value is None else "put"
    fields = {"revision": event.revision, "change": change, **as_key(event.key), **as_value(event.value)}
    if previous:
        fields |= {"previous": None} if event.previous is None else as_key(event.previous, "previous")
    return {**fields, "last": event.last}


def key_in(fields: Mapping[str, Any], name: str = "key") -> bytes:
    """Decode the output of `as_key`, or raise `ValueError`."""
    return _bytes_in(fields, name, f"{name}_base64")


def value_in(fields: Mapping[str, Any]) -> bytes:
    """Decode the output of `as_value` for a value that exists, or raise `ValueError`."""
    return _bytes_in(fields, "value", "base64")


def _field(data: bytes, text_name: str, base64_name: str) -> dict[str, Any]:
    try:
        return {text_name: data.decode()}
    except UnicodeDecodeError:
        return {base64_name: base64.b64encode(data).decode()}


def _bytes_in(fields: Mapping[str, Any], text_name: str, base64_name: str) -> bytes:
    given = [name for name in (text_name, base64_name) if fields.get(name) is not None]
    if len(given) != 1:
        raise ValueError(f'expected a string in either "{text_name}" or "{base64_name}"')
    (name,) = given
    text = fields[name]
    if not isinstance(text, str):
        raise ValueError(f'"{name}" must be a string')
    if name == base64_name:
        try:
            return base64.b64decode(text, validate=True)
        except ValueError:
            raise ValueError(f'"{name}" is not valid base64') from None
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise ValueError(f'"{name}" has an unpaired surrogate; put binary data in "{base64_name}"') from None
