"""A schema as JSON for version control: sorted, with one line for each part and no values that are the usual ones."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from ..packing import pack_state, unpacker
from .schema import OPTIONAL, VARYING, Part, Schema

FORMAT = 1


def encode(name: str, schema: Schema) -> str:
    """Return the content of a machine's schema file."""
    owners = []
    for owner, parts in sorted(schema.parts.items()):
        lines = [f"\n   {json.dumps(key)}: {json.dumps(_as_json(part))}" for key, part in sorted(parts.items())]
        owners.append(f"\n  {json.dumps(owner)}: {{{','.join(lines)}\n  }}")
    heading = {"format": FORMAT, "machine": name, "version": schema.version, "oldest": schema.oldest}
    return json.dumps(heading, indent=1).removesuffix("\n}") + f',\n "parts": {{{",".join(owners)}\n }}\n}}\n'


def decode(content: bytes) -> tuple[str, Schema]:
    """Return the machine's name and schema, or raise `ValueError`."""
    try:
        found = json.loads(content)
        if found["format"] != FORMAT:
            raise ValueError("a newer version of Quorate wrote it")
        parts = {owner: {name: _part(**each) for name, each in own.items()} for owner, own in found["parts"].items()}
        schema = Schema(int(found["version"]), int(found["oldest"]), parts)
        schema.unlabelled()  # follows every reference
        return found["machine"], schema
    except (AttributeError, LookupError, OverflowError, RecursionError, TypeError) as error:
        raise ValueError(f"{type(error).__name__}: {error}") from None


def _as_json(part: Part) -> dict[str, Any]:
    entry = {"type": part.type, "of": part.owners, "since": part.since > 1 and part.since}
    entry = {key: value for key, value in entry.items() if value}
    if not part.default:
        return entry | ({"required": True} if part.default is None else {})
    if part.default == VARYING:
        return entry | {"packed": VARYING.hex()}
    with suppress(TypeError, ValueError):  # bytes, for example, have no JSON form
        value = json.loads(json.dumps(next(unpacker([part.default])), allow_nan=False))
        if pack_state(value) == part.default:
            return entry | {"default": value}
    return entry | {"packed": part.default.hex()}


def _part(type: str = "", of: Any = (), since: int = 1, required: bool = False, packed: str = "", **rest: Any) -> Part:
    default = pack_state(rest["default"]) if rest else bytes.fromhex(packed) or OPTIONAL
    if type.count("{}") != len(of):
        raise ValueError(f"the type {type} does not match {of}")
    return Part(type, list(of), None if required else default, int(since))
