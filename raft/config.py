"""Node settings, each with its unit, default, bounds and rationale. All times are in milliseconds."""

from .errors import InvalidConfig
from .features import BASE_LEVEL, FEATURE_LEVEL

LIMIT = (1 << 30) - 1  # larger integers need heap memory on 32-bit boards

# name, default, minimum, maximum
_FIELDS = (
    ("election_timeout_ms", 1000, 10, 3_600_000),
    ("heartbeat_interval_ms", 100, 1, 3_600_000),
    ("commit_delay_ms", 5, 0, 1000),
    ("max_append_entries", 1024, 1, 1 << 20),
    ("max_append_bytes", 256 * 1024, 1, LIMIT),
    ("window_messages", 64, 1, 1 << 16),
    ("window_bytes", 4 * 1024 * 1024, 1, LIMIT),
    ("max_entry_bytes", 8 * 1024 * 1024, 1, LIMIT),
    ("max_uncommitted_bytes", 64 * 1024 * 1024, 1, LIMIT),
    ("max_apply_entries", 4096, 1, 1 << 20),
    ("max_pending_reads", 4096, 1, 1 << 20),
    ("lease_promise_ms", 0, 0, 3_600_000),
    ("max_clock_drift_ppm", 10_000, 0, 500_000),
    ("quiescent_timeouts", 0, 0, 1000),
    ("snapshot_entries", 10_000, 1, LIMIT),
    ("snapshot_bytes", 64 * 1024 * 1024, 1, LIMIT),
    ("snapshot_growth_percent", 50, 0, 1000),
    ("snapshot_tail_entries", 1000, 0, LIMIT),
    ("snapshot_chunk_bytes", 256 * 1024, 1, LIMIT),
    ("may_lose_acknowledged", 0, 0, 1),
)


class Config:
    """Validated settings. All arguments are keywords and integers, and become attributes of the same name.

    An assignment outside the setting's range raises `InvalidConfig`. Settings that bound each other are compared only
    by the constructor and by `replaced`, so that they can be assigned in any order.

    Args:
        election_timeout_ms: E. A follower that hears from no leader for a time drawn from [E, 2E) campaigns; a leader
            that hears from no quorum for E steps down; a node that has heard from its leader within E refuses votes to
            others. 10 to 3,600,000, default 1000. Should be well above a round trip plus a disk sync (thesis section
            3.9).
        heartbeat_interval_ms: time between a leader's heartbeat rounds. 1 to a third of the election timeout, so that
            two lost rounds depose nobody. Default 100.
        commit_delay_ms: how long a leader may delay a commit notice, to piggyback it on the next entries. A heartbeat
            round ends the delay. 0 to 1000, 0 for no delay, default 5.
        max_append_entries: maximum entries in one append. 1 to 2**20, default 1024.
        max_append_bytes: maximum payload bytes in one append; a single larger entry is sent alone. Default 256 KiB.
        window_messages: maximum unacknowledged appends to one follower (thesis section 10.2.2). 1 to 65,536, default
            64.
        window_bytes: maximum unacknowledged payload bytes to one follower; one append may exceed it. Default 4 MiB.
        max_entry_bytes: largest command. Default 8 MiB.
        max_uncommitted_bytes: maximum bytes in a leader's log that are not committed, or not on its own disk, before it
            refuses proposals with `Overloaded`. If nothing is pending, one proposal always passes. On a server, the
            same limit holds for the bytes that are committed but not applied. Default 64 MiB.
        max_apply_entries: maximum entries applied in one batch, so that a long backlog does not delay heartbeats.
            Default 4096; fewer if they are large (`log.APPLY_BYTES`).
        max_pending_reads: maximum pending reads at one node before more are refused with `TooManyReads`; reads that
            arrive in one client frame count as one. Default 4096.
        lease_promise_ms: how long a voter that hears from its leader promises to elect nobody else, so that the leader
            can serve lease reads (contract L2). At most the election timeout; 0, the default, for no promise. Must be 0
            with a clock that does not count suspended time, or may drift by more than `max_clock_drift_ppm`. A
            restarted member honours only its current value, so stop lease reads before you lower it anywhere.
        max_clock_drift_ppm: the maximum drift of any member's clock, in parts per million. Default 10,000.
        quiescent_timeouts: how many election timeouts an idle, caught-up leader is silent between two heartbeat rounds
            (contract L4); followers wait twice as long. 0, the default, for no such pauses.
        snapshot_entries, snapshot_bytes: take a snapshot once this many entries, or this many bytes of them, were
            applied since the last one. Defaults 10,000 and 64 MiB.
        snapshot_growth_percent: with a large state a snapshot is deferred until the log reaches this percentage of the
            last snapshot's size, or 5 times `snapshot_entries` or `snapshot_bytes`. Then it waits for this member's
            snapshot slot, up to 8 times those thresholds. 0 to 1000, 0 to never defer. Default 50, but 0 if you set one
            of those two.
        snapshot_tail_entries: how many entries before the snapshot stay in the log, so that a follower that is slightly
            behind needs no snapshot. They hold at most a quarter of `snapshot_bytes`. Default 1000.
        snapshot_chunk_bytes: maximum bytes of a snapshot in one message. Default 256 KiB.
        feature_level: the highest feature level that this node supports (contract M10). By default
            `program_level`; at least 7, except on boards. While one member has a lower value, the cluster's level does
            not rise, and all members can roll back to the older release.
        may_lose_acknowledged: 1 if a power failure may lose entries that a member has acknowledged, because they are
            synced at intervals; the member then catches up from the real end of its log. 0, the default, if everything
            is synced before it is acknowledged: a member that loses entries anyway has a faulty disk and must be
            replaced (contract D6).

    Raises:
        InvalidConfig: names the field, the value and the bound.

    Attributes:
        program_level: the highest feature level that this release supports; a subclass with another value stands in for
            another release.
    """

    program_level = FEATURE_LEVEL

    election_timeout_ms: int
    heartbeat_interval_ms: int
    commit_delay_ms: int
    max_append_entries: int
    max_append_bytes: int
    window_messages: int
    window_bytes: int
    max_entry_bytes: int
    max_uncommitted_bytes: int
    max_apply_entries: int
    max_pending_reads: int
    lease_promise_ms: int
    max_clock_drift_ppm: int
    quiescent_timeouts: int
    snapshot_entries: int
    snapshot_bytes: int
    snapshot_growth_percent: int
    snapshot_tail_entries: int
    snapshot_chunk_bytes: int
    may_lose_acknowledged: int
    feature_level: int

    def __init__(self, **settings: int) -> None:
        if "snapshot_entries" in settings or "snapshot_bytes" in settings:  # explicit thresholds disable deferral
            settings["snapshot_growth_percent"] = settings.get("snapshot_growth_percent", 0)
        names = []
        for name, default, _, _ in self._fields():
            names.append(name)
            setattr(self, name, settings.get(name, default))
        for name in sorted(settings):
            if name not in names:
                raise InvalidConfig(name, settings[name], "one of: " + ", ".join(names))
        timeout_ms = self.election_timeout_ms
        for name, largest, bound in (
            ("heartbeat_interval_ms", timeout_ms // 3, "a third of "),
            ("lease_promise_ms", timeout_ms, ""),
        ):
            if getattr(self, name) > largest:
                raise InvalidConfig(name, getattr(self, name), f"at most {bound}election_timeout_ms ({timeout_ms})")

    def __setattr__(self, name: str, value: int) -> None:
        for field, _, smallest, largest in self._fields():
            if field == name and (type(value) is not int or not smallest <= value <= largest):
                raise InvalidConfig(name, value, f"an integer from {smallest} to {largest}")
        object.__setattr__(self, name, value)

    def _fields(self) -> "tuple[tuple[str, int, int, int], ...]":
        return _FIELDS + (("feature_level", self.program_level, BASE_LEVEL, self.program_level),)

    def _settings(self) -> "dict[str, int]":
        return {field[0]: getattr(self, field[0]) for field in self._fields()}

    def replaced(self, **settings: int) -> "Config":
        """Return a copy with some settings replaced, keeping its class.

        Setting a snapshot threshold resets `snapshot_growth_percent` to 0, unless that is also given.

        Raises:
            InvalidConfig: as for the constructor.
        """
        kept = self._settings()
        if "snapshot_entries" in settings or "snapshot_bytes" in settings:
            kept["snapshot_growth_percent"] = 0
        kept.update(settings)
        return type(self)(**kept)

    @property
    def retry_ms(self) -> int:
        """The minimum time without a reply before a leader resends an append: two heartbeats."""
        return 2 * self.heartbeat_interval_ms
