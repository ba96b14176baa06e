"""Profiles the checkers. A run without a `Meter` has no profiling overhead."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.transport_sim.world.stopwatch import Stopwatch

if TYPE_CHECKING:
    from quorate.transport_sim.cluster import Cluster

WHOLE = "the whole run"
REST = "core, actors, network, disks and workload"

_CHECKER = {
    "turn_ended": "turns: fixed part",
    "_check_term": "turns: terms and votes",
    "_check_base": "turns: snapshots",
    "_follow_log": "turns: logs, entry by entry",
    "_check_election": "turns: elections",
    "_check_commit": "turns: commits",
    "_check_applied": "turns: applied commands",
    "_check_pending": "turns: pending bytes",
    "started": "starts",
    "delivered": "received messages",
    "sent": "sent messages",
}
_COVERAGE = ("observe", "received", "answered", "started", "crashed", "asked_to_read")
_RECORDER = ("record", "started", "turn_ended", "written", "asked")


class Meter:
    """Profiles a simulation run: measures the time spent in each part, excluding nested parts.

    Attributes:
        seconds: time by part; `WHOLE` is the total, and `REST` the time outside all checks.
    """

    def __init__(self) -> None:
        self._stopwatch = Stopwatch()
        self.seconds = self._stopwatch.seconds

    def install(self, cluster: Cluster) -> None:
        """Instrument a cluster's checkers. Call this before anything else binds their methods."""
        checker = cluster.checker
        for method, part in _CHECKER.items():
            self._measure(checker, method, part)
        for method in ("changed", "check_committed", "lost", "cut", "elected", "committed_in"):
            self._measure(checker._durability, method, "durability: disks")
        self._measure(checker._log._sessions, "read", "sessions")
        self._measure(cluster.liveness, "look", "progress during faults")
        audit: Any = cluster.audit
        handle, run = audit.handle, self._stopwatch.run
        audit.handle = lambda host, message, receive: handle(host, message, partial(run, REST, receive))
        for method in ("handle", "sent", "delivered", "observe", "turn_ended"):
            self._measure(audit, method, "rules and reports")
        for method in _COVERAGE:
            self._measure(cluster.world.coverage, method, "situations")
        for owner, method in ((cluster, "record"), (cluster.world, "record"), (cluster.world, "turn_ended")):
            self._measure(owner, method, "digest")

    def install_recorder(self, recorder: object) -> None:
        for method in _RECORDER:
            self._measure(recorder, method, "recorder")

    def run(self, action: Callable[[], None]) -> None:
        """Measure a run, excluding setup and teardown. Call this only once."""
        self.seconds.clear()
        try:
            self._stopwatch.run(REST, action)
        finally:
            # Copy the totals, because the instrumented methods may still be called after the run.
            self.seconds = {**self.seconds, WHOLE: sum(self.seconds.values())}

    def _measure(self, owner: object, method: str, part: str) -> None:
        setattr(owner, method, partial(self._stopwatch.run, part, getattr(owner, method)))
