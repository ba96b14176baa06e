"""The groups of evictable keys in a member's status, and the warning about what they have lost."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorate.actors.log import logger
from quorate.actors.quota_warnings import REPEAT_S
from quorate.actors.supervision.node import NodeActor
from quorate.raft.machines.kv import KeyValue

from .queue_status import MAX_NAME, OTHERS

MAX_LOOK_SHARE = 0.01  # of the member's time; a look is slow if the store has many thousands of groups

_LIMITS = "limits"  # the only group with a space of its own
_LOSSES = {"sessions": "sessions evicted while in use", "tasks": "task results evicted", _LIMITS: "hits refused"}
_REMEDY = "raise it with `quorate quota set-eviction-budget SIZE` or cluster.set_eviction_budget()"


def groups_in(store: KeyValue) -> list[dict[str, Any]]:
    """Return each group's figures, as JSON objects. Those without a name that can be shown are added up as `OTHERS`."""
    groups: dict[str, dict[str, Any]] = {}
    for raw_name, size_bytes, budget_bytes, evictions, losses in store.group_usage():
        name = raw_name.decode(errors="surrogateescape")
        if not (name.isprintable() and 0 < len(name) <= MAX_NAME):
            name = OTHERS
        group = groups.setdefault(name, _empty_group(name, budget_bytes))
        group["bytes"] += size_bytes
        group["evictions"] += evictions
        group["losses"] += losses
    return sorted(groups.values(), key=lambda group: group["name"] == OTHERS)


def _empty_group(name: str, budget_bytes: int) -> dict[str, Any]:
    return {
        "name": name,
        "bytes": 0,
        "budget": budget_bytes,
        "shares_budget": name != _LIMITS,
        "evictions": 0,
        "losses": 0,
        "loss_kind": _LOSSES.get(name.partition(":")[0], "keys lost"),
    }


class LossWatch:
    """Logs a group's new losses, at most once per `REPEAT_S`. Those in between are counted in the next warning.

    The counters are replicated, so whatever they show when the member has caught up after its start is old.
    """

    def __init__(self, node: NodeActor, now_s: Callable[[], float]) -> None:
        self._node = node
        self._now_s = now_s
        self._reported: dict[str, int] = {}
        self._due_s: dict[str, float] = {}
        self._next_look_s = now_s()

    def begin(self) -> None:
        if self._node.has_state:
            self._node.signals.batch.add(self._await_catch_up)

    def _await_catch_up(self) -> None:
        node = self._node
        has_caught_up = node.leader == node.id or node.current_ms is not None
        if not (node.has_replayed and node.applied_index and has_caught_up):
            return
        self._reported = {group["name"]: group["losses"] for group in self._groups()}
        node.signals.batch.discard(self._await_catch_up)
        node.signals.periodic.add(self._look)

    def _groups(self) -> list[dict[str, Any]]:
        store = self._node.store
        return groups_in(store) if isinstance(store, KeyValue) and self._node.applied_index else []

    def _look(self) -> None:
        now_s = self._now_s()
        if now_s < self._next_look_s:
            return
        groups = self._groups()
        self._next_look_s = now_s + (self._now_s() - now_s) / MAX_LOOK_SHARE
        for group in groups:
            name = group["name"]
            new_losses = group["losses"] - self._reported.get(name, 0)
            if new_losses > 0 and now_s >= self._due_s.get(name, now_s):
                self._reported[name] = group["losses"]
                self._due_s[name] = now_s + REPEAT_S
                cause = f"the eviction budget of {group['budget']:,} bytes is too small for the group {name}"
                logger.warning("{} ({}: {:,}); {}", cause, group["loss_kind"], new_losses, _REMEDY)
