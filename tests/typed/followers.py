"""A replica in a rollout, whose plan and state a test sets."""

from operator import attrgetter

from quorate.typed.releases.reports import Plan
from quorate.typed.releases.rollout import LARGE_BYTES
from quorate.typed.releases.trust import Certain, Lost, Provisional

TOOK_MS = 7  # the last transfer
OTHER = ("n2", b"other", "")


class Replica:
    """A member of a stalled cluster. Words describe its situation: see `_traits` and `_plan_fields`."""

    def __init__(self, shop, monkeypatch):
        self._shop = shop
        self._monkeypatch = monkeypatch
        for id in "n1", "n3":  # all tests share one cluster, so each gets copies of the attributes that it may change
            guards = shop.cluster.host(id).replay
            for part in guards, guards.rollout, guards.rollout._fitness, guards.typed.release, guards.recorder:
                monkeypatch.setattr(part, "__dict__", dict(vars(part)))

    def become(self, situation, **fields):
        words = situation.split()
        self.guards = self._shop.cluster.host("n1" if "leader" in words else "n3").replay
        self.rollout = self.guards.rollout
        self.node = self.rollout._node
        self.index = self.node.log.applied_index
        self.plan = Plan(sources=("n2",))
        self.rollout._fetch_took_ms = TOOK_MS
        for word in words:
            if word in self._plan_fields():
                self.plan = self.plan._replace(**self._plan_fields()[word])
            else:
                for path, value in self._traits()[word].items():
                    owner, _, name = f"rollout.{path}".rpartition(".")
                    self._monkeypatch.setattr(attrgetter(owner)(self), name, value)
        self.plan = self.plan._replace(**fields)
        self.rollout._follow(self.plan, self.node.now)
        return self.rollout

    def _traits(self):
        return {
            "leader": {"_switching": None},
            "foreign": {
                "_release.is_foreign": True,
                "_release.trust": Certain(),
                "_fitness._has_met_certain_state": False,
            },
            "checked": {"_fitness._has_met_certain_state": True, "_fitness.seal_index": self.index},
            "provisional": {"_release.trust": Provisional(1)},
            "lost": {"_release.trust": Lost(1, "")},
            "lacking": {"_typed.schema.__class__": _lacking(type(self.guards.typed.schema))},
            "leaving": {"_is_leaving": True},
            "replacing": {"is_replacing": True},
            "restoring": {"_node.snapshots.restoring": object()},
            "installing": {"_node.snapshots.installing": object()},
            "transferring": {"_node.transfer": object()},
            "working": {"_guard.work.is_busy": True},
            "saving": {"_scheduler.is_busy": True},
            "unsaved": {"_node.snapshots.newest": None},
            "large": {"_scheduler.size_bytes": LARGE_BYTES, "_scheduler.is_short": lambda: False},
            "grown": {"_scheduler.has_grown": lambda times: True},
            "queried": {"_reads.parked": [object()]},
            "replaying": {"_guard.may_report_class": lambda: False},
        }

    def _plan_fields(self):
        index = self.index
        return {
            "alone": {"sources": (self.node.id,)},
            "no-holder": {"others": (OTHER,)},
            "switching": {"is_switching": True, "waits_for": "it"},
            "behind": {"fence_index": index + 1},
            "fenced": {"fence_index": index},
            "sealing": {"fence_index": index, "seal_index": index + 1},
            "sealed": {"fence_index": index, "seal_index": index},
            "target": {"target": self.guards.typed.release.own_code},
            "resuming": {"target": b"other"},
            "refused": {"refusal": "no"},
            "dismissed": {"dismissed": (self.node.id,)},
        }


def _lacking(rules):
    return type("Lacking", (rules,), {"is_lacking": True})
