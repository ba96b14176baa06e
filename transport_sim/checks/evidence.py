"""Checks that every step a node takes is justified by the messages it has received.

Breaking one of Raft's rules rarely has a visible effect: a read confirmed by the wrong heartbeat round is stale only if
another leader commits at that instant. These checks therefore fail at the first unjustified step, even if it does no
harm. They keep their own record of the messages, and count quorums without the core's code.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from raft.driver.requests import LEASE
from raft.messages import (
    Append,
    AppendAccepted,
    Heartbeat,
    HeartbeatEcho,
    Message,
    ReadReply,
    SnapshotChunk,
    TimeoutNow,
    VoteRequest,
)
from transport_sim.world.checker_state import InvariantError

from .quorums import voter_sets_of

if TYPE_CHECKING:
    from raft.snapshot import Snapshot
    from transport_sim.world.host import Host, Reply
    from transport_sim.world.membership import MembershipHistory

NEVER = -1
FOREVER = 1 << 62
ROUNDING_US = 3_000  # clocks count whole milliseconds


@dataclass
class _Term:
    """The messages that a leader has sent and received in its term, timed in simulator microseconds."""

    rounds: dict[int, int] = field(default_factory=dict)  # when each round of heartbeats was sent
    echoed: dict[str, int] = field(default_factory=dict)  # send time of the last round each member answered
    promised: dict[str, int] = field(default_factory=dict)  # when each member's lease promise expires
    acknowledged: dict[str, int] = field(default_factory=dict)  # the highest index, by member
    acknowledged_by: dict[tuple[str, int], int] = field(default_factory=dict)  # by member and incarnation
    timeout_now_us: int = FOREVER


class _Run:
    """The checker's record of what a node has learned since it last started."""

    def __init__(self, host: Host) -> None:
        node = host.node
        self.terms: defaultdict[int, _Term] = defaultdict(_Term)
        self.leaders: set[tuple[str, int]] = set()  # (leader, term) pairs that the node has heard from
        self.candidates: dict[tuple[str, int], tuple[int, int]] = {}  # (candidate, term) -> last (term, index)
        self.may_commit = node.log.commit_index
        self.confirmed_us = NEVER  # a quorum has confirmed the reads that arrived up to this time
        self.leased_us = NEVER  # a lease covered the reads that arrived up to this time
        self.open_reads = 0
        # In the current batch:
        self.acknowledgers: list[str] = []
        self.got_entries = False
        # At the end of the previous batch:
        self.led: int | None = None
        self.configuration = node.configuration
        self.ballot = (node.term, node.vote)
        self.log_end = (node.log.last_term, node.log.last_index)
        self.snapshot = node.snapshots.newest
        self.installing: Snapshot | None = None


class Evidence:
    """Tracks a cluster's messages, and raises `InvariantError` if a node takes a step that no message justifies."""

    def __init__(self, now_us: Callable[[], int], hosts: Sequence[Host], memberships: MembershipHistory) -> None:
        self._now_us = now_us
        self._hosts = hosts
        self._memberships = memberships
        self._runs: dict[str, _Run] = {}
        self._replies: dict[tuple[int, ...], int] = {}  # `confirmed_us` of the leader when it sent each read reply
        self._on_delivery: dict[type[Message], Callable[[_Run, Any], None]] = {
            Heartbeat: self._heard_leader,
            Append: self._got_append,
            SnapshotChunk: self._got_chunk,
            AppendAccepted: self._got_acknowledgement,
            HeartbeatEcho: self._got_heartbeat_response,
            ReadReply: self._got_read_reply,
            VoteRequest: self._got_vote_request,
        }

    def started(self, host: Host) -> None:
        self._runs[host.id] = _Run(host)

    # Messages

    def sent(self, host: Host, receiver: str, message: Message) -> None:
        run = self._runs[host.id]
        if type(message) is Heartbeat:
            run.terms[message.term].rounds.setdefault(message.round, self._now_us())
        elif type(message) is AppendAccepted:
            if (receiver, message.term) not in run.leaders:
                raise InvariantError(
                    "R2", f"{host.id} acknowledges entries to {receiver}, which did not lead term {message.term}"
                )
        elif type(message) is ReadReply:
            self._count_heartbeat_responses(host, run)
            self._replies[_key(message)] = run.confirmed_us
        elif type(message) is TimeoutNow:
            term = run.terms[message.term]
            term.timeout_now_us = min(term.timeout_now_us, self._now_us())

    def delivered(self, host: Host, message: Message) -> None:
        record = self._on_delivery.get(type(message))
        if record is not None:
            record(self._runs[host.id], message)

    def _heard_leader(self, run: _Run, message: Message) -> None:
        run.leaders.add((message.sender, message.term))

    def _got_append(self, run: _Run, message: Append) -> None:
        self._heard_leader(run, message)
        run.got_entries = True
        run.may_commit = max(run.may_commit, min(message.commit, message.prev_index + len(message.entries)))

    def _got_chunk(self, run: _Run, message: SnapshotChunk) -> None:
        self._heard_leader(run, message)
        run.may_commit = max(run.may_commit, message.snapshot.index)

    def _got_acknowledgement(self, run: _Run, message: AppendAccepted) -> None:
        term = run.terms[message.term]
        _raise_to(term.acknowledged, message.sender, message.match_index)
        _raise_to(term.acknowledged_by, (message.sender, message.incarnation), message.match_index)
        run.acknowledgers.append(message.sender)

    def _got_heartbeat_response(self, run: _Run, message: HeartbeatEcho) -> None:
        term = run.terms[message.term]
        sent_us = term.rounds.get(message.round)
        if sent_us is None:
            return
        _raise_to(term.echoed, message.sender, sent_us)
        if message.promise_ms:
            voter = next(host for host in self._hosts if host.id == message.sender)
            _raise_to(term.promised, message.sender, sent_us + voter.lasts_us(message.promise_ms) + ROUNDING_US)

    def _got_read_reply(self, run: _Run, message: ReadReply) -> None:
        run.confirmed_us = max(run.confirmed_us, self._replies.get(_key(message), NEVER))

    def _got_vote_request(self, run: _Run, message: VoteRequest) -> None:
        run.candidates[message.sender, message.term] = (message.last_term, message.last_index)

    # Reads

    def read(self, host: Host, consistency: str, reply: Reply) -> Reply:
        """Wrap a read's `reply` callback to check that heartbeat responses or a lease justify the read (L1, L2)."""
        run = self._runs[host.id]
        run.open_reads += 1
        arrived_us = self._now_us()

        def answered(error: Exception | None, result: object) -> None:
            run.open_reads -= 1
            reply(error, result)  # reply first: a stale result is a clearer failure than a missing proof
            if error is not None:
                return
            self._count_heartbeat_responses(host, run)
            if arrived_us <= run.confirmed_us or (consistency == LEASE and arrived_us <= run.leased_us):
                return
            unconfirmed = (
                f"{host.id} serves a read, but no quorum has acknowledged a heartbeat sent after the read arrived"
            )
            if consistency == LEASE and host.node.leading is not None and host.node.config.lease_promise_ms:
                raise InvariantError("L2", f"{unconfirmed}, and the lease has expired")
            raise InvariantError("L1", unconfirmed)

        return answered

    def _count_heartbeat_responses(self, host: Host, run: _Run) -> None:
        now_us = self._now_us()
        for term in _terms_led(host, run):
            run.confirmed_us = max(run.confirmed_us, min(now_us, _reached(host, run, term.echoed)))
            run.leased_us = max(run.leased_us, min(now_us, _reached(host, run, term.promised), term.timeout_now_us))

    # Batches

    def turn_ended(self, host: Host) -> None:
        run = self._runs[host.id]
        node = host.node
        log_end = (node.log.last_term, node.log.last_index)
        if run.open_reads:
            self._count_heartbeat_responses(host, run)
        if run.acknowledgers:
            _check_matches(host, run)
        if node.log.commit_index > run.may_commit:
            _check_commit(host, run)
        if (node.term, node.vote) != run.ballot:
            _check_vote(host, run, log_end)
        if node.snapshots.installing is not None:
            _check_installation(host, run, log_end)
        if node.snapshots.newest is not run.snapshot:
            self._check_snapshot(host, run)
        run.got_entries = False
        run.led = None if node.leading is None else node.term
        run.configuration = node.configuration
        run.log_end = log_end
        run.installing = node.snapshots.installing

    def _check_snapshot(self, host: Host, run: _Run) -> None:
        """Check that a snapshot carries the configuration as of its last entry, even if never installed (N4)."""
        snapshot = run.snapshot = host.node.snapshots.newest
        assert snapshot is not None
        membership = self._memberships.at(snapshot.index)
        if not membership.is_that_of(snapshot.configuration):
            raise InvariantError(
                "N4",
                f"{host.id} has a snapshot at {snapshot.index} with the configuration {snapshot.configuration!r}, "
                f"not {membership!r}",
            )


def _check_matches(host: Host, run: _Run) -> None:
    """Check that each match index was acknowledged in this term by the member's current incarnation (R2, M6)."""
    members, run.acknowledgers = run.acknowledgers, []
    node = host.node
    if node.leading is None:
        return
    term = run.terms[node.term]
    for member in members:
        progress = node.leading.progress.get(member)
        if progress is None:
            continue
        bound = node.configuration.incarnations.get(member)
        if progress.match_index > term.acknowledged.get(member, 0):
            promise, why = "R2", f"has not acknowledged that index in term {node.term}"
        elif bound and progress.match_index > term.acknowledged_by.get((member, bound), 0):
            promise, why = "M6", "has acknowledged that index only with another disk"
        else:
            continue
        raise InvariantError(promise, f"{host.id} records match index {progress.match_index} for {member}, which {why}")


def _check_commit(host: Host, run: _Run) -> None:
    """Check that a commit is justified by a matching append, a snapshot, or a quorum's acknowledgements (R2)."""
    index = host.node.log.commit_index
    if not any(index <= _reached(host, run, term.acknowledged) for term in _terms_led(host, run)):
        proof = "no append has verified as committed" if host.node.leading is None else "no quorum has acknowledged"
        raise InvariantError("R2", f"{host.id} commits entry {index}, which {proof}")
    run.may_commit = index


def _check_vote(host: Host, run: _Run, log_end: tuple[int, int]) -> None:
    """Check that a vote goes only to a candidate whose log is up to date (paper section 5.4.1)."""
    node = host.node
    run.ballot = (node.term, node.vote)
    if node.vote is None or run.got_entries:  # we cannot tell which log the node compared
        return
    theirs = run.candidates.get((node.vote, node.term))
    if theirs is not None and theirs < min(run.log_end, log_end):
        raise InvariantError(
            "S4",
            f"{host.id} votes for {node.vote}, whose last (term, index) {theirs} is behind the voter's own {log_end}",
        )


def _check_installation(host: Host, run: _Run, log_end: tuple[int, int]) -> None:
    """Check that installing a snapshot, which deletes the log, loses no entry that a leader may count (N3)."""
    snapshot = host.node.snapshots.installing
    assert snapshot is not None
    if snapshot is run.installing and log_end != run.log_end:
        raise InvariantError(
            "N3", f"{host.id} appends to its log while installing the snapshot of entry {snapshot.index}"
        )
    if host.node.log.term_at(snapshot.index) == snapshot.term:
        raise InvariantError(
            "N3", f"{host.id} installs a snapshot of entry {snapshot.index}, although its log already has that entry"
        )


def _terms_led(host: Host, run: _Run) -> list[_Term]:
    """Return the terms that a node led at any point in this batch."""
    leads = None if host.node.leading is None else host.node.term
    return [run.terms[term] for term in {run.led, leads} if term is not None]


def _reached(host: Host, run: _Run, values: Mapping[str, int]) -> int:
    """Return the highest of the voters' `values` that a quorum has reached, always counting the leader.

    The quorum may be that of any configuration in effect during this batch.
    """

    def by_majority(half: Sequence[str]) -> int:
        ranked = sorted(FOREVER if voter == host.id else values.get(voter, NEVER) for voter in half)
        return ranked[(len(ranked) - 1) // 2]

    before, now = run.configuration, host.node.configuration
    return max(min(map(by_majority, voter_sets_of(each))) for each in ([now] if now is before else [before, now]))


def _raise_to(values: dict[Any, int], key: object, value: int) -> None:
    if value > values.get(key, NEVER):
        values[key] = value


def _key(reply: ReadReply) -> tuple[int, ...]:
    return reply.term, reply.nonce, reply.number, reply.index
