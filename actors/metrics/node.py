"""The metrics of one node.

Most metrics are read from the node on demand. The rest are updated on events, which are infrequent up to level `INFO`,
or once per batch of messages, which under load covers many commands.
"""

from __future__ import annotations

import time
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sized
from typing import Any, Protocol

from quorate.actors.text import one_line
from quorate.raft.events.observer import (
    INFO,
    CampaignBegun,
    CampaignLost,
    CampaignWon,
    DownloadRefused,
    LeadershipLost,
    RoleChanged,
    SnapshotFailed,
    SnapshotInstalled,
    SnapshotOffered,
    SnapshotTaken,
    TransferEnded,
)
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.membership import Configuration
from quorate.raft.node import Node
from quorate.raft.quorum import majority
from quorate.raft.status import Status

from .registry import Histogram, Sample, from_zero
from .requests import RequestTimes

ROLES = ("follower", "pre-candidate", "candidate", "leader")
MAX_BATCHES = 1024  # uncommitted batches being timed; without a quorum their number is unbounded

# For each counted event type: the metric, and the event field that provides its label.
_COUNTED: dict[type, tuple[str, str]] = {
    CampaignBegun: ("raft_elections_total", "kind"),
    CampaignWon: ("raft_elections_won_total", ""),
    CampaignLost: ("raft_elections_lost_total", "reason"),
    LeadershipLost: ("raft_leadership_lost_total", "reason"),
    SnapshotTaken: ("snapshot_taken_total", ""),
    SnapshotFailed: ("snapshot_failed_total", ""),
    SnapshotOffered: ("snapshot_sent_total", ""),
    SnapshotInstalled: ("snapshot_installed_total", ""),
    DownloadRefused: ("snapshot_refused_total", ""),
}
_TRANSFERS = "raft_leadership_transfers_total"

# The counters among the fields of `Member.release`.
_RELEASE_COUNTERS = {"release_transfers_total": "transfers", "machine_heals_total": "heals"}

# The core's reasons, listed here because its constants would cost memory on boards. A test keeps the lists complete.
_EITHER_LOST = (
    "a higher term",
    "another leads",
    "it was removed",
    "its disk may have been lost",
    "must not campaign now",
)
CAMPAIGN_LOST = (*_EITHER_LOST, "a majority is out of reach", "no majority answered in time", "voted for another")
LEADERSHIP_LOST = (
    *_EITHER_LOST,
    "it is no voter any more",
    "no quorum is heard",
    "the own disk stands still",
    "its state is replaced",
)
MESSAGE_REFUSED = (
    "another cluster",
    "beyond the log",
    "leader is heard",
    "malformed",
    "no member",
    "not bound yet",
    "outdated",
    "promised to elect nobody",
    "second leader",
    "stranger",
    "the own disk may have been lost",
    "wrong incarnation",
    "wrong kind",
)

_FROM_ZERO = (
    *((name, ()) for name, field in _COUNTED.values() if not field),
    *(("raft_elections_total", (kind,)) for kind in ("pre-vote", "vote", "transfer")),
    *(("raft_elections_lost_total", (reason,)) for reason in CAMPAIGN_LOST),
    *(("raft_leadership_lost_total", (reason,)) for reason in LEADERSHIP_LOST),
    *((_TRANSFERS, (result,)) for result in ("succeeded", "failed")),
)

DURATION = "machine_command_duration_seconds"
MAX_NAMES = 100  # each name is a label value, which costs one time series per bucket
MAX_NAME_LENGTH = 100  # a name is repeated in every line of its histogram
OTHER = "other"  # the label for all further names


class Member(Protocol):
    """The part of a running `NodeActor` that the metrics read."""

    @property
    def actor_inbox(self) -> Sized:
        """The actor's mailbox."""

    def status(self) -> Status:
        """Return the status of the node."""

    def staleness_ms(self) -> int | None:
        """Return the time since the state machine was last known to be up to date."""

    @property
    def committed(self) -> tuple[int, Configuration]:
        """The commit index, and the configuration as of that entry."""

    @property
    def machine_failures(self) -> int:
        """How many exceptions the state machine has caught since the node started."""

    @property
    def store(self) -> KeyValue | None:
        """The state machine, if it is the key-value store."""

    @property
    def sizes(self) -> dict[str, Any]:
        """The size and quota of the state, and the cost of a snapshot."""

    @property
    def diverged(self) -> tuple[str, ...]:
        """The members whose state machine has diverged; known only to the leader."""

    @property
    def release(self) -> dict[str, Any] | None:
        """The code in force and who has other code; None unless a typed machine's code is in force."""


class NodeMetrics:
    """Collects one node's metrics, as an `Observer` and a `Source`. Counters persist across node restarts."""

    level = INFO

    def __init__(self) -> None:
        self.commands = CommandTimes()
        self.requests = RequestTimes()
        self._counts: Counter[tuple[str, tuple[str, ...]]] = Counter(dict.fromkeys(_FROM_ZERO, 0))
        self._leader_changes = 0
        self._leader: str | None = None
        self._proposals = 0
        self._earlier_counts = dict.fromkeys(("machine_failures_total", *_RELEASE_COUNTERS), 0)  # of earlier runs
        self._batches = Histogram("raft_batch_entries")
        self._commits = Histogram("raft_commit_duration_seconds")
        self._uncommitted: deque[tuple[int, float]] = deque(maxlen=MAX_BATCHES)  # (last index, batch start time)
        self._member: Member | None = None
        self._node: Node | None = None
        self._first_index = 0  # the last log index when the node started
        self._last_index = 0  # the last log index after the previous batch

    def begin(self, member: Member, node: Node) -> None:
        """Attach to a node that is starting."""
        self._member = member
        self._node = node
        self._first_index = self._last_index = node.log.last_index
        self._uncommitted.clear()

    def end(self) -> None:
        """Detach from a stopped node; only counters are reported until it restarts."""
        self._earlier_counts = self._machine_counts()
        self._member = self._node = None

    def _machine_counts(self) -> dict[str, int]:
        """Return the counters that the state machine keeps, summed over the node's restarts."""
        counts = dict(self._earlier_counts)
        if self._member is not None:
            counts["machine_failures_total"] += self._member.machine_failures
            if release := self._member.release:
                for name, field in _RELEASE_COUNTERS.items():
                    counts[name] += release[field]
        return counts

    def observe(self, event: object) -> None:
        kind = type(event)
        if isinstance(event, RoleChanged):
            if event.leader is not None and event.leader != self._leader:
                self._leader = event.leader
                self._leader_changes += 1
        elif isinstance(event, TransferEnded):
            self._counts[_TRANSFERS, ("succeeded" if event.succeeded else "failed",)] += 1
        elif kind in _COUNTED:
            name, field = _COUNTED[kind]
            self._counts[name, (getattr(event, field),) if field else ()] += 1

    def after_turn(self, node: Node, began_s: float) -> None:
        """Record the entries that a batch appended and committed; `began_s` is its `time.monotonic` start time."""
        log = node.log
        last_index = log.last_index
        uncommitted = self._uncommitted
        if last_index != self._last_index:
            added = last_index - max(self._last_index, log.base_index)  # installing a snapshot appends no entries
            self._last_index = last_index
            if added > 0:
                self._batches.observe(added)
                if node.leading is not None:
                    self._proposals += added
                    uncommitted.append((last_index, began_s))
        if uncommitted:
            if node.leading is None:
                uncommitted.clear()  # the next leader decides whether these batches commit
            elif uncommitted[0][0] <= log.commit_index:
                now_s = time.monotonic()
                while uncommitted and uncommitted[0][0] <= log.commit_index:
                    self._commits.observe(now_s - uncommitted.popleft()[1])

    def samples(self) -> Iterator[Sample]:
        for (name, labels), count in self._counts.items():
            yield Sample(name, count, labels)
        yield Sample("server_leader_changes_seen_total", self._leader_changes)
        yield Sample("server_proposals_total", self._proposals)
        yield Sample("raft_batch_entries", self._batches)
        yield Sample("raft_commit_duration_seconds", self._commits)
        for name, count in self._machine_counts().items():
            yield Sample(name, count)
        yield from self.commands.samples()
        if self._member is not None and self._node is not None:
            yield from self._of_running(self._member, self._node)

    def _of_running(self, member: Member, node: Node) -> Iterator[Sample]:
        status = member.status()
        commit_index, _ = member.committed
        leads = status.role == "leader"
        yield Sample("server_has_leader", status.leader is not None)
        yield Sample("server_is_leader", leads)
        for role in ROLES:
            yield Sample("server_role", status.role == role, (role,))
        yield Sample("raft_term", status.term)
        yield from _of_configuration(status.configuration)
        yield Sample("server_proposals_pending", status.last_index - commit_index if leads else 0)
        yield Sample("server_proposals_committed_total", max(0, commit_index - self._first_index))
        if status.restoring is None:
            yield Sample("server_proposals_applied_total", max(0, status.applied_index - self._first_index))
        yield Sample("raft_last_index", status.last_index)
        yield Sample("raft_commit_index", commit_index)
        yield Sample("raft_applied_index", status.applied_index)
        yield Sample("raft_log_entries", status.last_index - status.first_index + 1)
        yield from from_zero("raft_messages_refused_total", MESSAGE_REFUSED, node.dropped)
        staleness_ms = member.staleness_ms()
        if staleness_ms is not None and not status.witness:
            yield Sample("server_staleness_seconds", staleness_ms / 1000)
        yield Sample("snapshot_restoring", status.restoring is not None)
        yield Sample("disk_full", status.disk_full)
        yield Sample("mailbox_messages", len(member.actor_inbox))
        if member.store is not None:
            yield from _of_store(member.store)
        yield from _of_sizes(member.sizes)
        if release := member.release:
            yield from _of_release(release)
        if leads:
            yield Sample("machine_diverged_members", len(member.diverged))
            yield from _of_leader(status)


def _of_release(release: dict[str, Any]) -> Iterator[Sample]:
    labels = (release["code"], release["label"] or "", release["own_code"], release["own_label"] or "")
    yield Sample("release_info", 1, labels)
    yield Sample("release_other_code_members", len(release["others"]))
    yield Sample("release_mixed_seconds", release["mixed_s"])
    yield Sample("release_provisional", release["provisional"])
    yield Sample("release_switches", release["switches"])


def _of_sizes(sizes: dict[str, Any]) -> Iterator[Sample]:
    if machine := sizes.get("machine"):
        yield Sample("machine_size_bytes", machine["bytes"])
        yield Sample("machine_quota_bytes", machine["quota"] or 0)
        yield Sample("machine_quota_usage_ratio", machine["bytes"] / machine["quota"] if machine["quota"] else 0)
        yield Sample("machine_full", machine["full"])
    if snapshot := sizes.get("snapshot"):
        yield Sample("snapshot_size_bytes", snapshot["bytes"])
        yield Sample("snapshot_last_pause_seconds", snapshot["pause_ms"] / 1000)
        yield Sample("snapshot_last_duration_seconds", snapshot["duration_ms"] / 1000)


def _of_store(store: KeyValue) -> Iterator[Sample]:
    size_bytes, quota_bytes = store.used_bytes, store.quota_bytes
    yield Sample("store_size_bytes", size_bytes)
    yield Sample("store_keys", len(store))
    yield Sample("store_leases", store.lease_count)
    # Without a quota these are 0 rather than absent, because statsd would keep their last values.
    yield Sample("store_quota_bytes", quota_bytes or 0)
    yield Sample("store_quota_usage_ratio", size_bytes / quota_bytes if quota_bytes else 0)


def _of_configuration(configuration: Configuration) -> Iterator[Sample]:
    kinds = Counter({"voter": 0, "witness": 0, "learner": 0})
    for id in configuration.members:
        kinds[
            "learner" if not configuration.votes(id) else "witness" if id in configuration.witnesses else "voter"
        ] += 1
    for kind, count in kinds.items():
        yield Sample("cluster_members", count, (kind,))


def _of_leader(status: Status) -> Iterator[Sample]:
    sound = {status.id, *(each.id for each in status.followers if each.heard and not each.has_lost)}
    spare = min(len(sound.intersection(half)) - majority(len(half)) for half in status.configuration.voter_sets)
    yield Sample("cluster_failure_tolerance", max(0, spare))
    for follower in status.followers:
        labels = (follower.id,)
        yield Sample("raft_follower_lag_entries", max(0, status.last_index - follower.match_index), labels)
        yield Sample("raft_follower_silent_seconds", follower.silent_ms / 1000, labels)
        yield Sample("raft_follower_stuck", follower.stuck, labels)


class CommandTimes:
    """Measures how long the state machine takes to apply commands, across restarts of a node."""

    def __init__(self) -> None:
        self._by_name: dict[str, Histogram] = {}

    def measured(self, machine: StateMachine) -> StateMachine:
        """Wrap a state machine so that its commands are timed."""
        return machine if Capabilities(machine).command_name is None else _Measured(machine, self._observe)

    def samples(self) -> Iterator[Sample]:
        for name, durations in self._by_name.items():
            yield Sample(DURATION, durations, (name,))

    def _observe(self, name: str, took_s: float) -> None:
        durations = self._by_name.get(name)
        if durations is None:
            if len(self._by_name) >= MAX_NAMES:
                name = OTHER
            durations = self._by_name.setdefault(name, Histogram(DURATION))
        durations.observe(took_s)


class _Measured:
    """Times `apply`, and delegates everything else to the machine."""

    def __init__(self, machine: Any, observe: Callable[[str, float], None]) -> None:
        self._machine = machine
        apply, now_s = machine.apply, time.perf_counter

        def measured(command: bytes) -> Any:
            began_s = now_s()
            result = apply(command)
            took_s = now_s() - began_s
            observe(self._name(command), took_s)
            return result

        self.apply = measured

    def __getattr__(self, name: str) -> Any:
        return getattr(self._machine, name)

    def __quorate_setup__(self, level: int, is_first: bool) -> bytes | None:
        setup = Capabilities(self._machine).setup
        return None if setup is None else setup(level, is_first)

    def _name(self, command: bytes) -> str:
        try:
            return one_line(str(self._machine.command_name(command))[:MAX_NAME_LENGTH])
        except Exception:
            return OTHER  # must not raise: members without metrics would apply the command
