"""Memory use over the course of a run, and the rule that decides whether it is flat."""

from __future__ import annotations

from dataclasses import dataclass

# Leaking just 8 bytes per command would exceed this almost twice over in a million commands. It is also well above what
# the allocator still grows by after the warm-up.
RSS_ALLOWANCE_BYTES = 4 * 1024 * 1024

# A log may exceed its threshold by a few times the commands in flight: that many are applied in the batch that crosses
# it, as many again are pending when the snapshot is taken, and followers lag by a batch or two.
TURNS_IN_A_LOG = 4


@dataclass(frozen=True)
class Plan:
    """The settings of a run that affect the verdict; the snapshot settings are those of `raft.config.Config`."""

    commands: int
    snapshot_entries: int
    snapshot_tail_entries: int
    in_flight: int

    @property
    def warm_up_commands(self) -> int:
        """The number of commands after which memory must not grow.

        This is 100,000, or a tenth of a shorter run. It is extended until the logs have filled up twice, since memory
        grows until then, but never beyond half of the run.
        """
        return min(max(min(100_000, self.commands // 10), 2 * self.log_bound_entries), self.commands // 2)

    @property
    def log_bound_entries(self) -> int:
        return self.snapshot_entries + self.snapshot_tail_entries + TURNS_IN_A_LOG * self.in_flight


@dataclass(frozen=True)
class Point:
    """One point of the curve: the maximum values since the previous point.

    Attributes:
        commands, seconds, snapshots: totals since the start of the run.
        log_entries_sum, log_entries_max: entries in memory, in all logs and in the longest.
        log_bytes: size of all entries when their number peaked.
        stored_entries_sum, stored_entries_max: the same counts for storage.
    """

    commands: int
    seconds: float
    log_entries_sum: int
    log_entries_max: int
    log_bytes: int
    stored_entries_sum: int
    stored_entries_max: int
    rss_bytes: int
    snapshots: int

    def as_object(self) -> dict[str, object]:
        return {
            "commands": self.commands,
            "seconds": round(self.seconds, 3),
            "log_entries": {"sum": self.log_entries_sum, "max": self.log_entries_max},
            "log_bytes": self.log_bytes,
            "stored_entries": {"sum": self.stored_entries_sum, "max": self.stored_entries_max},
            "rss_bytes": self.rss_bytes,
            "snapshots": self.snapshots,
        }


@dataclass(frozen=True)
class Verdict:
    """Whether a curve is flat; if not, `objections` says why.

    Each growth figure is the maximum after the warm-up minus the maximum during it; entry counts refer to the longest
    log. `longest_log` is the most entries that any log or storage ever held.
    """

    plan: Plan
    log_growth_entries: int
    stored_growth_entries: int
    log_growth_bytes: int
    rss_growth_bytes: int
    longest_log: int
    objections: tuple[str, ...]

    @property
    def flat(self) -> bool:
        return not self.objections

    @property
    def rule(self) -> str:
        return (
            f"flat: no log holds more than {self.plan.log_bound_entries:,} entries (snapshot_entries + "
            f"snapshot_tail_entries + {TURNS_IN_A_LOG} * in_flight), in memory or in storage, at any time; every node "
            f"makes a snapshot; and the most physical memory held after {self.plan.warm_up_commands:,} commands "
            f"exceeds the most held before by at most {RSS_ALLOWANCE_BYTES:,} bytes"
        )

    def as_object(self) -> dict[str, object]:
        return {
            "flat": self.flat,
            "objections": list(self.objections),
            "warm_up_commands": self.plan.warm_up_commands,
            "log_growth_entries": self.log_growth_entries,
            "stored_growth_entries": self.stored_growth_entries,
            "log_growth_bytes": self.log_growth_bytes,
            "rss_growth_bytes": self.rss_growth_bytes,
            "rss_allowance_bytes": RSS_ALLOWANCE_BYTES,
            "longest_log_entries": self.longest_log,
            "log_bound_entries": self.plan.log_bound_entries,
            "rule": self.rule,
        }


def judge(points: list[Point], snapshots: list[int], plan: Plan) -> Verdict:
    """Judge a curve, given each node's snapshot count. It needs a point within the warm-up and one after it."""
    early = [point for point in points if point.commands <= plan.warm_up_commands]
    late = [point for point in points if point.commands > plan.warm_up_commands]

    def growth(name: str) -> int:
        before: int = max(getattr(point, name) for point in early)
        after: int = max(getattr(point, name) for point in late)
        return after - before

    rss_growth = growth("rss_bytes")
    longest = max(max(point.log_entries_max, point.stored_entries_max) for point in points)
    objections = []
    if min(snapshots) == 0:
        objections.append(f"{snapshots.count(0)} of {len(snapshots)} nodes took no snapshot: their logs were never cut")
    if longest > plan.log_bound_entries:
        objections.append(f"a log held {longest:,} entries, more than {plan.log_bound_entries:,}")
    if rss_growth > RSS_ALLOWANCE_BYTES:
        objections.append(f"physical memory grew by {rss_growth:,} bytes, more than {RSS_ALLOWANCE_BYTES:,}")
    return Verdict(
        plan,
        growth("log_entries_max"),
        growth("stored_entries_max"),
        growth("log_bytes"),
        rss_growth,
        longest,
        tuple(objections),
    )
