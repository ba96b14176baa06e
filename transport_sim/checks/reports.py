"""Checks what a node reports to its runtime against its state: its events, its status and the deadline of its timer."""

from typing import Any

from quorate.raft import errors
from quorate.raft.driver.server import TypedActor
from quorate.raft.entries import OVERHEAD_BYTES
from quorate.raft.events import observer as events
from quorate.raft.node import Node
from quorate.transport_sim.world.host import Host

from .step import Step

SAMPLE_EVENTS = 48  # events between two checks, which would take too long after every batch


class Reports:
    """Checks one node, from its start until it stops. `events` collects what it has reported since the last check."""

    def __init__(self, host: Host) -> None:
        self.events: list[Any] = []
        self._host, self._node, self._require = host, host.node, Step(host.node).require
        self._values, self._counts = self._state()
        self._campaigns = 0  # those that have begun and not ended
        self._restore_index = 0  # of the last restore reported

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
        values, counts = self._state()
        kinds: list[type | None] = list(map(type, self.events))
        latest = dict(zip(kinds, self.events, strict=True))
        for kind, due in values.items():
            if events.SnapshotInstalled not in latest:  # which stands for several other events
                shown = {name: getattr(latest[kind], name) for name in due} if kind in latest else self._values[kind]
                self._require(shown == due, "reports", "reports {.__name__} with {}, but has {}", kind, shown, due)
        for (up, down), count in counts.items():
            missing = count - self._counts[up, down] - kinds.count(up) + kinds.count(down)
            self._require(not missing, "reports", "miscounts {.__name__} by {}", up, missing)
        self._check_progress(latest)
        self._values, self._counts = values, counts
        self._check_timer()
        if events.RoleChanged in latest or events.ConfigurationChanged in latest:
            self._check_status()
        # A vote continues the campaign of its pre-vote.
        self._campaigns += sum([each.kind != "vote" for each in self.events if type(each) is events.CampaignBegun])
        self._campaigns -= kinds.count(events.CampaignWon) + kinds.count(events.CampaignLost)
        self._require(self._campaigns == self._node.role.name.endswith("candidate"), "reports", "miscounts campaigns")
        self.events = []

    def _check_progress(self, latest: dict[Any, Any]) -> None:
        """Check that each step forward is reported only once, and a restore from its start."""
        for kind, name in (events.WriteCompleted, "number"), (events.Committed, "index"):
            numbers = [self._values[kind][name], *[getattr(each, name) for each in self.events if type(each) is kind]]
            self._require(len(set(numbers)) == len(numbers), "reports", "repeats {.__name__}: {}", kind, numbers)
        if events.RestoreProgress in latest:
            self._restore_index = latest[events.RestoreProgress].index
        if (restoring := self._node.snapshots.restoring) is not None:
            self._require(restoring.snapshot.index == self._restore_index, "reports", "does not report its restore")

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
        self._require(not is_late, "reports", "sets its timer to {} ms, but has work due at {}", set_ms, due)

    def _check_status(self) -> None:
        node, status, members = self._node, self._node.status(), self._node.configuration
        parts: list[Any] = [status, *status.followers]
        own, *peers = ({name: getattr(each, name) for name in each.__slots__} for each in parts)
        leads = status.role == "leader"
        shown = status.learner, status.witness, bool(status.witness_mode), [peer["id"] for peer in peers]
        followers = [id for id in members.members if leads and id != node.id]
        due = node.id in members.learners, node.id in members.witnesses, leads and bool(members.witnesses), followers
        self._require(shown == due, "reports", "has a status that contradicts its configuration: {}", own)


def is_true(error: Exception, node: Node, request: Any, waited_ms: int) -> bool:
    """Judge an error at the moment of the reply.

    Args:
        request: the command, the membership changes, the target of a transfer, or the consistency of a read.
        waited_ms: an upper bound on how long the node has had the request, by its clock.
    """
    config, log, space, members = node.config, node.log, node.disk_space, node.configuration
    timeouts = waited_ms / config.election_timeout_ms
    holds = True
    match error:
        case errors.NotLeader():
            hint = node.role.leader, members.addresses.get(node.role.leader or "")
            holds = (error.leader, error.address) == hint and node.leading is None
            holds = holds and isinstance(error, errors.MemberRemoved) == node.identity.removal.is_removed
        case errors.EntryTooLarge():
            holds = len(request) == error.size_bytes > error.limit_bytes == config.max_entry_bytes
        case errors.Overloaded() if "committed commands" in str(error):
            holds = log.unapplied_bytes == error.pending_bytes > error.limit_bytes == config.max_uncommitted_bytes
        case errors.Overloaded() if "to be applied" in str(error):
            holds = log.applied_index < log.last_index
        case errors.Overloaded():
            holds = log.pending_bytes == error.pending_bytes > error.limit_bytes - OVERHEAD_BYTES - len(request)
        case errors.NoSpace():
            holds = space.is_full and OVERHEAD_BYTES + len(request) == error.size_bytes > error.room_bytes
        case errors.TransferInProgress():
            holds = node.transfer is not None and node.transfer.target == error.target
        case errors.TransferRefused() if request != node.id and members.may_lead(request) and node.transfer is None:
            holds = node.leading is not None and node.leading.progress[request].says_restoring
        case errors.TransferRefused() | errors.TransferFailed():
            holds = request in (None, error.target) and (timeouts >= 1 or "in time" not in str(error))
        case errors.TermNotCommitted():
            holds = log.term_at(log.commit_index) != node.term
        case errors.ChangeInProgress() if error.index:
            holds = error.index == log.configurations.newest_index and (members.joint or error.index > log.commit_index)
        case errors.SilentVoters():
            holds = timeouts >= 1 and error.member in members.members
        case errors.NotCaughtUp():
            holds = timeouts >= 10 and error.member != node.id and error.match_index <= error.last_index
        case errors.TooManyReads():
            holds = error.pending == error.limit == config.max_pending_reads
        case errors.ReadFailed():
            holds = timeouts >= 4 or not str(error).endswith("in time; try again")
    # A message has two parts: what happened, and why or what to do.
    return holds and (not isinstance(error, errors.ProposalRefused) or "; " in str(error) or ": " in str(error))
