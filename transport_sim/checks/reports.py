"""Checks a node's events and status against its state, and that its timer is not late (contract O1, O3)."""

from typing import Any

from quorate.raft.driver.server import TypedActor
from quorate.raft.events import observer as events
from quorate.transport_sim.world.host import Host

from .milestones import Milestones
from .step import Step

SAMPLE_EVENTS = 48  # events between two checks, which would take too long after every batch


class Reports:
    """Checks one node, from its start until it stops. `events` collects what it has reported since the last check."""

    def __init__(self, host: Host) -> None:
        self.events: list[Any] = []
        self._host = host
        self._node = node = host.node
        self._level = host.level or events.NOTHING
        self.milestones = Milestones(node, self._level)
        self._require = Step(node).require
        self._values, self._counts = self._state()
        self._kinds: set[type] = set()  # of the events so far
        self._campaigns = 0  # those that have begun and not ended
        self._restore: events.RestoreProgress | None = None  # the last one, until the restore ends
        self._last_entry = (node.log.last_index, node.log.last_term)
        self._term = node.term

    @property
    def is_due(self) -> bool:
        """Whether to check after this batch: regularly, and in states too rare for a sample to find."""
        node = self._node
        return len(self.events) >= SAMPLE_EVENTS or bool(node.outbox.messages) or node.snapshots.restoring is not None

    def _state(self) -> tuple[dict[type, dict[str, object]], dict[tuple[type, type | None], int]]:
        """Return the fields of the latest event of each type, and numbers that one type raises and another lowers."""
        node, log, leader = self._node, self._node.log, self._node.leading
        return {
            events.RoleChanged: {"term": node.term, "role": node.role.name, "leader": node.role.leader},
            events.ConfigurationChanged: {"configuration": node.configuration},
            events.SpaceChanged: {"full": node.disk_space.is_full},
            events.FeatureLevelRaised: {"feature_level": node.features.level},
            events.SnapshotTaken: {"index": self._host.snapshot_index},
            events.Committed: {"index": log.commit_index},
            events.Applied: {"last": log.applied_index},
            events.WriteCompleted: {"number": log.writes.done},
        }, {
            (events.WriteBegun, None): log.writes.issued,
            (events.ReadServed, None): node.reads.served + node.reads.served_by_lease,
            (events.MessageDropped, None): sum(node.dropped.values()),
            (events.CampaignWon, events.LeadershipLost): leader is not None,
            (events.ChangeBegun, events.ChangeEnded): leader is not None and leader.reconfiguration.ticket > 0,
        }

    def check(self) -> None:
        """Raise `InvariantError` if a report is wrong or missing. Call this at the end of a batch."""
        kinds: list[Any] = list(map(type, self.events))
        latest = dict(zip(kinds, self.events, strict=True))
        if not self._kinds.issuperset(latest):
            self._check_new_kinds(latest)
        if self._level >= events.DEBUG:
            self._check_steps(latest)
            self._check_totals(kinds, latest)
            self._check_restore(latest)
        self._check_timer()
        if events.RoleChanged in latest or events.ConfigurationChanged in latest:
            self._check_status()
        for id, peer in () if self._node.leading is None else self._node.leading.progress.items():
            if peer.has_lost:
                self.milestones.expect(events.AcknowledgedLost, id)
        self.milestones.check()
        self.events = []

    def _check_new_kinds(self, latest: dict[Any, Any]) -> None:
        for kind, event in latest.items():
            if kind not in self._kinds:
                self._require(kind.level <= self._level, "O1", "reports {} above the observer's level", event)
                self._require(self._node.id in repr(event), "O1", "does not name itself in {}", event)
                self._kinds.add(kind)

    def _check_totals(self, kinds: list[Any], latest: dict[Any, Any]) -> None:
        """Check that an observer who adds the events up arrives at the node's state."""
        values, counts = self._state()
        for kind, due in values.items():
            if events.SnapshotInstalled not in latest:  # which stands for several other events
                shown = {name: getattr(latest[kind], name) for name in due} if kind in latest else self._values[kind]
                self._require(shown == due, "O1", "reports {.__name__} with {}, but has {}", kind, shown, due)
        for (up, down), count in counts.items():
            missing = count - self._counts[up, down] - kinds.count(up) + kinds.count(down)
            self._require(not missing, "O1", "miscounts {.__name__} by {}", up, missing)
        self._values = values
        self._counts = counts
        if events.CampaignBegun in latest:  # a vote continues the campaign of its pre-vote
            self._campaigns += sum([each.kind != "vote" for each in self._of(events.CampaignBegun)])
        self._campaigns -= kinds.count(events.CampaignWon) + kinds.count(events.CampaignLost)
        self._require(self._campaigns == self._node.role.name.endswith("candidate"), "O1", "miscounts campaigns")

    def _of(self, kind: type) -> list[Any]:
        return [each for each in self.events if type(each) is kind]

    def _check_steps(self, latest: dict[Any, Any]) -> None:
        """Check that each step forward is reported only once, and that a step back is reported."""
        log = self._node.log
        for kind, name in (events.WriteCompleted, "number"), (events.Committed, "index"), (events.Applied, "last"):
            numbers = [self._values[kind][name], *[getattr(each, name) for each in self.events if type(each) is kind]]
            self._require(len(set(numbers)) == len(numbers), "O1", "repeats {.__name__}: {}", kind, numbers)
        index, term = self._last_entry
        if index > log.base_index and log.term_at(index) != term:
            is_reported = events.Truncated in latest or events.SnapshotInstalled in latest
            self._require(is_reported, "O1", "does not report that it has discarded entry {}", index)
        self._last_entry = (log.last_index, log.last_term)
        if self._term < self._node.term and not self._node.outbox.hard_state_is_unstaged:
            is_reported = any(each.ballot for each in self._of(events.WriteBegun))
            self._require(is_reported, "O1", "does not report the write of its new term")
        self._term = self._node.term

    def _check_restore(self, latest: dict[Any, Any]) -> None:
        """Check that a restore is reported at its start, at every tenth and at its end."""
        restoring = self._node.snapshots.restoring
        if restoring is None and self._restore is None and events.RestoreProgress not in latest:
            return
        for event in self._of(events.RestoreProgress):
            before = self._restore
            if before is None or before.index != event.index:
                self._require(not event.taken_bytes, "O1", "begins the reports of a restore with {}", event)
            elif event.taken_bytes == event.size_bytes:
                self._require(event.size_bytes >= before.size_bytes - 1, "O1", "ends a restore with {}", event)
            elif event.taken_bytes:
                self._require(_tenths(event) > _tenths(before), "O1", "reports {} after {}", event, before)
            self._restore = None if event.taken_bytes == event.size_bytes else event
        shown = self._restore and (self._restore.index, _tenths(self._restore))
        due = restoring and (restoring.snapshot.index, _tenths(restoring))
        self._require(shown == due, "O1", "does not report its restore: the last report was {}", self._restore)
        if restoring is not None:
            sizes = [len(content) for stored, content in self._host.disk.snapshots if stored == restoring.snapshot]
            is_true = all(0 <= restoring.size_bytes - size <= 1 for size in sizes)  # it exceeds what has been taken
            self._require(is_true, "O1", "reports a restore of {} bytes, not of {}", restoring.size_bytes, sizes)

    def _check_timer(self) -> None:
        """A late timer seldom shows, because the next message wakes the actor anyway."""
        host, node, reads, set_ms = self._host, self._node, self._node.reads, self._host.timer.deadline_ms
        oldest = [*reads._fresh[:1], *reads._asked[:1], *reads._leased[:1], *reads._confirmed[:1]]
        due = [each.deadline for each in (node.role, node.transfer, node.eligibility.bootstrapper, *oldest) if each]
        due.append(node.now if node.log.has_committed or reads.can_serve or bool(node.outbox.messages) else None)
        log_timer = host.actor and host.actor.behaviour._log_timer
        due.append(log_timer._deadline if log_timer else None)
        due.append(node.now if host.replay and host.replay.typed.checksums.unreported else None)
        if host.actor and isinstance(behaviour := host.actor.behaviour, TypedActor) and behaviour.work.is_busy:
            due.append(behaviour.work.due_ms)
        for peer in () if node.leading is None else node.leading.progress.values():
            if peer.sent_commit < node.log.applied_index and peer.state == "replicate" and peer.may_send(node.config):
                due.append(node.now + node.config.commit_delay_ms)
        is_late = any(due_ms is not None and set_ms > max(due_ms, node.now) for due_ms in due)
        self._require(not is_late, "O3", "sets its timer to {} ms, but has work due at {}", set_ms, due)

    def _check_status(self) -> None:
        node = self._node
        members = node.configuration
        status = node.status()
        parts: list[Any] = [status, *status.followers]
        for part in parts:
            missing = [name for name in part.__slots__ if not hasattr(part, name)]
            self._require(not missing and part.id in repr(part), "O1", "has an incomplete status: {}", missing)
        leads = status.role == "leader"
        shown = status.learner, status.witness, bool(status.witness_mode), [peer.id for peer in status.followers]
        followers = [id for id in members.members if leads and id != node.id]
        is_witness = self._host.is_witness or node.id in members.witnesses
        due = node.id in members.learners, is_witness, leads and bool(members.witnesses), followers
        self._require(shown == due, "O1", "has a status that contradicts its configuration: {}", status)
        if node.identity.removal.was_notified:
            self.milestones.expect(events.Removed)


def _tenths(progress: Any) -> int:
    return int(10 * progress.taken_bytes // progress.size_bytes)
