"""Sizes in bytes, as people write and read them."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any

_SIZE = re.compile(r"([0-9]{1,20}(?:\.[0-9]{1,20})?) ?(?:([kmgt])(i?))?b?", re.IGNORECASE | re.ASCII)


def parse_size(text: str) -> int | None:
    """Return the bytes in a size such as 512MiB, 1.5Gi or 2GB; None if the text is not a size.

    As in Kubernetes, units with an "i" are powers of 1024, and the others are powers of 1000.
    """
    found = _SIZE.fullmatch(text.strip())
    if found is None:
        return None
    number, unit, is_binary = found.groups()
    power = "kmgt".index(unit.lower()) + 1 if unit else 0
    return int(Decimal(number) * (1024 if is_binary else 1000) ** power)


def format_size(size: float | None) -> str:
    """Format a size with a binary unit; "-" if it is unknown."""
    if size is None:
        return "-"
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size < 1024:
            return f"{size:.0f} {unit}" if unit == "B" else f"{size:.1f} {unit}"
        size /= 1024
    return f"{size:.1f} TiB"


def format_usage(part: dict[str, Any]) -> str:
    """Format the size and quota of the machine or the store, from the `sizes` in a member's status."""
    size = format_size(part["bytes"])
    if part["quota"] is None:
        return f"{size}, no quota"
    note = "" if part.get("enforced", True) else ", not enforced"
    return f"{size} of {format_size(part['quota'])} ({part['bytes'] / part['quota']:.0%} used{note})"
