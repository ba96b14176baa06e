"""What the log and `quorate status` say about a typed machine or a store that nears its quota."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from quorate.actors.log import logger

WARNING_RATIO = 0.8
REPEAT_S = 600.0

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


class QuotaWatch:
    """Logs each kind of warning at most once per `REPEAT_S`, even if the size hovers at its threshold."""

    def __init__(self, sizes: Callable[[], dict[str, Any]], now_s: Callable[[], float]) -> None:
        self._sizes = sizes
        self._now_s = now_s
        self._due_s: dict[str, float] = {}

    def look(self) -> None:
        """Log the warnings that are due."""
        for kind, text in quota_warnings(self._sizes()):
            now_s = self._now_s()
            if now_s >= self._due_s.get(kind, now_s):
                self._due_s[kind] = now_s + REPEAT_S
                logger.warning("{}", text)
