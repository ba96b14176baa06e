"""A schema as JSON for version control. It is sorted, has one line for each part, and omits empty attributes."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from ..packing import pack_state, unpacker
from .schema import OPTIONAL, VARYING, Part, Schema, difference

FORMAT = 1
MAX_EXACT = 1 << 53  # JavaScript rounds larger integers


def encode(name: str, schema: Schema) -> str:
    """Return the content of a machine's schema file."""
    owners = []
    for owner, parts in sorted(schema.parts.items()):
        lines = [f"\n   {json.dumps(key)}: {json.dumps(_as_json(part))}" for key, part in sorted(parts.items())]
        owners.append(f"\n  {json.dumps(owner)}: {{{','.join(lines)}\n  }}")
    heading = {"format": FORMAT, "machine": name, "version": schema.version, "oldest": schema.oldest}
    return json.dumps(heading, indent=1).removesuffix("\n}") + f',\n "parts": {{{",".join(owners)}\n }}\n}}\n'


def decode(content: bytes, own: Schema) -> tuple[str, Schema]:
    """Return the machine's name and schema, from UTF-8, UTF-16 or UTF-32, or raise `ValueError`.

    JSON does not tell 2 from 2.0, and its keys have no order, so a formatter may have changed either. A default that
    differs from its counterpart in `own` only in such ways is taken from there.
    """
    try:
        found = json.loads(content)
        if found["format"] != FORMAT:
            raise ValueError("a newer version of Quorate wrote it")
        parts = {owner: {name: _part(**each) for name, each in own.items()} for owner, own in found["parts"].items()}
        schema = Schema(int(found["version"]), int(found["oldest"]), parts)
        schema.unlabelled()  # follows every reference
        for (owner, name), key in difference(schema, own, schema.version, relates=True).defaults:
            default = own.parts[key[0]][key[1]].default
            if _means(found["parts"][owner][name], default):
                parts[owner][name] = parts[owner][name]._replace(default=default)
        return found["machine"], schema
    except (AttributeError, LookupError, OverflowError, RecursionError, TypeError) as error:
        raise ValueError(f"{type(error).__name__}: {error}") from None


def _means(entry: dict[str, Any], default: bytes | None) -> bool:
    """Whether a part's entry has this default, as far as JSON can tell."""
    if "default" not in entry or not default or default == VARYING:
        return False
    try:
        return _normalized(entry["default"]) == _normalized(next(unpacker([default])))
    except TypeError, ValueError:
        return False


def _normalized(value: Any) -> str:
    def number(text: str) -> float:
        return float(text) or 0.0  # JavaScript writes -0.0 as 0

    return json.dumps(json.loads(json.dumps(value), parse_int=number, parse_float=number), sort_keys=True)


def _exact_int(text: str) -> int:
    if abs(int(text)) >= MAX_EXACT:
        raise ValueError("a formatter may round it")
    return int(text)


def _as_json(part: Part) -> dict[str, Any]:
    entry = {"type": part.type, "of": part.owners, "since": part.since > 1 and part.since}
    entry = {key: value for key, value in entry.items() if value}
    if not part.default:
        return entry | ({"required": True} if part.default is None else {})
    if part.default == VARYING:
        return entry | {"packed": VARYING.hex()}
    with suppress(TypeError, ValueError):  # bytes, for example, have no JSON form
        value = json.loads(json.dumps(next(unpacker([part.default])), allow_nan=False), parse_int=_exact_int)
        if pack_state(value) == part.default:
            return entry | {"default": value}
    return entry | {"packed": part.default.hex()}


def _part(type: str = "", of: Any = (), since: int = 1, required: bool = False, packed: str = "", **rest: Any) -> Part:
    default = pack_state(rest["default"]) if rest else bytes.fromhex(packed) or OPTIONAL
    if type.count("{}") != len(of):
        raise ValueError(f"the type {type} does not match {of}")
    return Part(type, list(of), None if required else default, int(since))
