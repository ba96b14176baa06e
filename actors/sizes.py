"""What the log and `quorate status` say about a typed machine or a store that nears its quota."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

WARNING_RATIO = 0.8

_OF_MACHINE = "`quorate quota set --machine SIZE` or cluster.set_machine_quota()"


class QuotaWarning(NamedTuple):
    """A warning. Its `kind` stays the same while only the figures change."""

    kind: str
    text: str


def quota_warnings(sizes: Mapping[str, Any]) -> Iterator[QuotaWarning]:
    """Yield the warnings for the `sizes` in a member's status."""
    store = sizes.get("store")
    if store and _is_near(store):
        remedy = "delete keys, or raise the quota with `quorate quota set SIZE`"
        yield QuotaWarning("store", f"the store {_usage(store)}, and refuses writes beyond it; {remedy}")
    machine = sizes.get("machine")
    if not (machine and (machine["full"] or _is_near(machine))):
        return
    usage = f"the machine's state {_usage(machine)}"
    remedy = f"delete data with a @command(frees=True), or raise the quota with {_OF_MACHINE}"
    if machine["full"]:
        yield QuotaWarning("full", f"{usage}, so it refuses commands; {remedy}")
    elif machine["enforced"]:
        yield QuotaWarning("near", f"{usage}, and will refuse commands beyond it; {remedy}")
    else:
        remedy = f"delete data, or set a quota with {_OF_MACHINE}"
        yield QuotaWarning("advisory", f"{usage}, which is not enforced, so members may run out of memory; {remedy}")


def _is_near(part: Mapping[str, Any]) -> bool:
    return bool(part["quota"] and part["bytes"] > WARNING_RATIO * part["quota"])


def _usage(part: Mapping[str, Any]) -> str:
    return f"uses {part['bytes'] / part['quota']:.0%} of its quota of {part['quota']:,} bytes"
