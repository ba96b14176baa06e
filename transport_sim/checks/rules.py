"""Checks Raft's rules on every input that a node handles, and on every message that it sends.

Breaking a rule rarely has a visible effect: a lease that is too long serves a stale read only if another leader commits
at that instant. These checks therefore fail at the first wrong step, even if it does no harm. Most rules go both ways:
a node must refuse a vote that it may not grant, and grant one that it has no reason to refuse.

What a node may do follows from the checks' own record of its messages, timed by the node's clock, so pauses, drift and
jumps need no tolerance. The core is asked only what it has concluded. This file has the rules of identity and terms.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorate.raft import messages as wire
from quorate.raft.driver.actor import DownloadChecked, Persisted, Tick
from quorate.raft.driver.requests import ProposeAll, TransferLeadership
from quorate.raft.members.leader_loss import MemberDown
from quorate.raft.members.read_leases import LeaseRequest
from quorate.raft.members.removal import NOT_MEMBER_LEVEL
from quorate.raft.node import Node
from quorate.raft.progress import Progress

from .election_rules import ElectionRules
from .follower_rules import FollowerRules
from .leader_rules import LeaderRules
from .pacing_rules import PacingRules
from .quorums import FOREVER
from .step import Step

_MESSAGES = frozenset(wire.MESSAGES)
_FROM_LEADER = {wire.Append, wire.Heartbeat, wire.SnapshotChunk}
_REQUESTS = {*_FROM_LEADER, wire.PreVoteRequest, wire.VoteRequest, wire.TimeoutNow, *wire.REFUSALS}
_WITHOUT_TERM = {wire.PreVoteRequest, wire.PreVoteReply, *wire.REFUSALS}
_RESPONSES = {wire.AppendAccepted, wire.AppendRejected, wire.HeartbeatEcho, wire.NoRoom, wire.SnapshotReceived}
_ROLES: dict[type, str] = {wire.VoteRequest: "candidate", **dict.fromkeys(_RESPONSES, "follower")}  # of the sender
_WAKING = {ProposeAll, wire.PreVoteRequest}
_IDENTITY_DROPS = ("no member", "another cluster", "stranger", "wrong incarnation", "not bound yet")


class Rules:
    """The rules for one node, from its start until it stops. Every method raises `InvariantError` on a violation.

    `has_rollouts` is whether its machine is typed, so that a deploy may pick the leader's successor by its code (T5).
    """

    def __init__(self, node: Node, has_rollouts: bool) -> None:
        self._has_rollouts = has_rollouts
        self._node = node
        self._step = step = Step(node)
        self._elections = elections = ElectionRules(step)
        self._followed = (0, 0)  # the term and the cluster of the last leader that the node has heard
        self._follower = follower = FollowerRules(step)
        self._leader: LeaderRules | None = None
        self._pacing: dict[Progress, PacingRules] = {}
        self._durable_term = node.term
        self._has_input = False  # whether this batch has handled more than its timer
        self._owes_handover = False  # whether the node has resigned, and has yet to ask a successor to campaign
        self._proposals = 0  # commands that await a reply
        self._read_request = 0  # the number of the last one sent
        self._read_request_ms = 0  # when it was last sent
        self._read_retry_ms = 0  # the earliest time to send it again
        self._has_new_reads = False  # whether reads have arrived since
        self._by_message: dict[type, Callable[[Any], None]] = {
            wire.PreVoteRequest: elections.on_pre_vote_request,
            wire.PreVoteReply: elections.on_pre_vote_reply,
            wire.VoteRequest: elections.on_vote_request,
            wire.VoteReply: elections.on_vote_reply,
            wire.TimeoutNow: elections.on_timeout_now,
            wire.WrongIncarnation: elections.on_refusal,
            wire.NotMember: elections.on_refusal,
            wire.Heartbeat: elections.on_heartbeat,
            wire.Append: follower.on_append,
            wire.SnapshotChunk: follower.on_snapshot_chunk,
        }

    def bootstrapped(self) -> None:
        """Note that the node has got its initial configuration between two batches."""
        self._step.remember()
        self._elections.bootstrapped()

    def handle(self, message: Any, receive: Callable[[object], None]) -> None:
        """Pass a mailbox message to the node's `receive`, and check what it does."""
        step, kind = self._step, type(message)
        step.message = message
        self._has_input |= kind is not Tick
        must_wake = kind in _WAKING and self._elections.is_quiescent()
        pacing = self._pacing_of(message.sender) if kind in _RESPONSES and message.term == step.term else None
        if pacing is not None:
            pacing.prepare()
        elif kind in _FROM_LEADER:
            self._follower.prepare(message)
        elif kind is DownloadChecked and not message.fits:
            self._follower.download_failed(message.snapshot)
        elif kind is ProposeAll:
            message = self._counted(message)
        elif kind is TransferLeadership and self._leader is not None:
            self._leader.succession.follow_transfer()  # the host's program may have begun one between two batches
        if kind not in _MESSAGES:
            queued = len(self._node.outbox.messages)
            # The member may have appended a stop since the last step.
            fresh_step = Step(self._node) if kind is MemberDown else step
            receive(message)
            self._has_new_reads = self._node.reads.are_fresh
            if kind is Persisted:
                self._check_released(queued)
            elif kind is MemberDown:
                self._elections.on_member_down(message, fresh_step)
            elif kind is TransferLeadership and message.target is None and self._leader and not self._has_rollouts:
                self._leader.succession.check_choice()
        elif self._admit(message, receive):
            self._check_message(message)
            if pacing is not None:
                pacing.on_response(message)
        else:
            step.require(step.changed_nothing(), "M6", "acts on a message that it has refused")
            must_wake = False
        if must_wake:
            self._elections.check_awake()
        self._end_step()
        step.message = None

    def _pacing_of(self, follower: str) -> PacingRules | None:
        leader = self._node.leading
        if leader is None or (progress := leader.progress.get(follower)) is None:
            return None
        if progress not in self._pacing:
            self._pacing[progress] = PacingRules(self._step, progress)
        return self._pacing[progress]

    def _check_released(self, queued: int) -> None:
        """Check the messages that have waited for a write, which follow the first `queued` in the outbox."""
        step = self._step
        for _, message in self._node.outbox.messages[queued:]:
            if role := _ROLES.get(type(message)):
                is_current = (message.term, role) == (step.term, step.role.name)
                step.require(is_current, "E2", "sends {} for a role that it has left", message)

    def _counted(self, proposal: ProposeAll) -> ProposeAll:
        def reply(error: Exception | None, results: object, start: int, stop: int) -> None:
            self._proposals -= stop - start
            proposal.reply(error, results, start, stop)

        self._proposals += len(proposal.commands)
        return ProposeAll(proposal.commands, reply)

    def _admit(self, message: wire.Message, receive: Callable[[object], None]) -> bool:
        """Deliver a message, check the node's judgement of the sender, and return whether it was admitted (M6, M9)."""
        node, sender = self._node, message.sender
        configuration, cluster = node.configuration, node.identity.cluster
        is_foreign = cluster and message.cluster != cluster and message.cluster != 0
        bound = configuration.incarnations.get(sender)
        is_member = bound == message.incarnation if configuration.cluster else sender in configuration.members
        is_new_leader = message.term >= node.term and (message.term, sender) != (node.term, node.role.leader)
        if type(message) in _FROM_LEADER and is_new_leader and configuration.feature_level >= 6:
            is_foreign = cluster and message.cluster != cluster  # one that names no cluster may be bootstrapping (M12)
        if is_member and not is_foreign and sender != node.id:
            receive(message)
            return True
        dropped, require = dict(node.dropped), self._step.require
        queued = len(node.outbox.messages)
        receive(message)
        reasons = [reason for reason in _IDENTITY_DROPS if node.dropped.get(reason) != dropped.get(reason)]
        if is_foreign:
            require(reasons, "M9", "handles a message from another cluster")
        elif type(message) not in _REQUESTS or (bound and not message.cluster):
            require(reasons, "M6", "handles a message from a disk that its configuration has not bound")
        elif message.cluster and message.cluster == (cluster or configuration.cluster) and message.sender != node.id:
            is_handled = reasons in ([], ["no member"]) or type(message) is wire.NotMember
            require(is_handled, "E5", "refuses a request from its own cluster")
        replies = [type(reply) for _, reply in node.outbox.messages[queued:]]
        if "wrong incarnation" in reasons and type(message) is not wire.NotMember:
            due = [] if type(message) is wire.WrongIncarnation else [wire.WrongIncarnation]
            require(replies == due, "M6", "answers a disk that it refuses with {}", replies)
        is_told = "no member" in reasons and wire.NotMember in replies
        require(is_told == self._is_from_removed(message), "M13", "misjudges whether to tell the sender of a removal")
        return not reasons

    def _is_from_removed(self, message: wire.Message) -> bool:
        """Whether the node can prove that a request from outside its configuration comes from a removed member."""
        node, log, sender = self._node, self._node.log, message.sender
        if isinstance(message, wire.PreVoteRequest | wire.VoteRequest):
            is_behind = (message.last_term, message.last_index) <= (
                log.term_at(log.commit_index) or 0,
                log.commit_index,
            )
        else:
            is_behind = type(message) is wire.ReadRequest
        is_ours = node.identity.cluster and message.cluster in (0, node.identity.cluster)
        if not (is_behind and is_ours) or node.features.level < NOT_MEMBER_LEVEL or sender == node.id:
            return False
        committed = log.configurations.at(log.commit_index)
        return sender not in committed.members or committed.incarnations.get(sender, 0) not in (0, message.incarnation)

    def _check_message(self, message: wire.Message) -> None:
        node, step, kind = self._node, self._step, type(message)
        if message.term < step.term and kind not in _WITHOUT_TERM:
            step.require(step.changed_nothing(), "S6", "acts on a message from before its term {}", step.term)
            if kind in _FROM_LEADER or kind is wire.VoteRequest:
                step.owed[message.sender, wire.HigherTerm] = "E6"
            return
        if node.term < message.term and kind not in _WITHOUT_TERM and kind is not wire.VoteRequest:
            step.require(False, "E4", "ignores a higher term")
        if kind in _FROM_LEADER and self._is_from_rival(message):
            step.require(step.changed_nothing(), "S1", "acts on the leaders of two clusters in one term")
            return
        if kind in _FROM_LEADER:
            self._followed = message.term, message.cluster
            self._elections.heard_leader(message)
        elif self._leader is not None and kind in _REQUESTS:
            self._elections.sticky_ms = self._leader.heard_ms + node.config.election_timeout_ms
        rule = self._by_message.get(kind)
        if rule is not None:
            rule(message)
        elif self._leader is not None and message.term == step.term:
            self._leader.on_response(message)

    def _is_from_rival(self, message: wire.Message) -> bool:
        """Whether a node without a cluster follows another cluster's leader in this term, as after a continuation."""
        term, cluster = self._followed
        is_taken = self._node.role.leader not in (None, message.sender) and message.term == term
        return is_taken and not self._node.identity.cluster and 0 != cluster != message.cluster != 0

    def _end_step(self) -> None:
        node, step = self._node, self._step
        if self._leader is not None and node.term == step.term:
            self._leader.step_ended()
        if node.role is not step.role:
            if self._leader is not None and node.term > step.term and step.message is not None:
                self._leader.deposed()
            elif self._leader is not None and step.message is None:
                self._owes_handover = self._leader.could_hand_over()
            step.owed.clear()  # a new role or term discards the responses that wait for the disk
            self._pacing.clear()
            self._read_request_ms = -FOREVER  # a request to an earlier leader does not count
            self._elections.role_changed(has_term=type(step.message) not in _WITHOUT_TERM)
            self._leader = None if node.leading is None else LeaderRules(step, node.leading)
        elif node.term != step.term:
            step.require(False, "E3", "keeps its role in a new term")
        step.remember()

    def sent(self, receiver: str, message: wire.Message) -> None:
        step, kind = self._step, type(message)
        if self._node.role is not step.role:
            self._end_step()
        if kind is wire.TimeoutNow:
            self._owes_handover = False
        if step.owed:
            step.owed.pop((receiver, kind), None)
        if kind in _FROM_LEADER or kind is wire.TimeoutNow or kind is wire.ReadReply:
            if self._leader is not None and message.term == step.term:
                self._leader.sent(receiver, message)
                if type(message) is wire.Append and (pacing := self._pacing_of(receiver)):
                    pacing.sent(message)
        elif type(message) is wire.AppendAccepted or type(message) is wire.AppendRejected:
            self._follower.sent(receiver, message)
        elif type(message) is wire.ReadRequest:
            if message.number != self._read_request:
                self._read_request, self._has_new_reads = message.number, False
            else:
                step.require(self._node.now >= self._read_retry_ms, "L1", "repeats a read request too soon")
            self._read_request_ms = self._node.now
            if self._durable_term == step.term:  # otherwise the request may have waited for the disk
                self._read_retry_ms = self._node.now + self._node.config.retry_ms
            is_apart = not self._has_new_reads or self._node.reads.are_fresh
            step.require(is_apart, "L1", "adds new reads to a request that the leader may have confirmed already")
        else:
            if kind is wire.VoteRequest and not self._has_input:
                step.require(step.role.name == "candidate", "E2", "asks for votes in a campaign that it has given up")
            self._elections.sent(receiver, message)

    def batch_ended(self) -> None:
        node, step = self._node, self._step
        self._end_step()
        self._has_input = False
        if self._leader is not None:
            self._leader.batch_ended()
        elif self._owes_handover:
            step.require(False, "L3", "resigns without asking a successor to take over")
        elif self._proposals and self._proposals > _held_replies(node):
            step.require(False, "C2", "has lost its leadership, and keeps {} proposers waiting", self._proposals)
        is_writing = node.log.writes.done < node.log.writes.issued
        if not is_writing:
            self._durable_term = node.term
            if node.role.name == "candidate":
                self._elections.check_candidate()
            elif node.reads._asked and self._leader is None:
                is_recent = node.now - self._read_request_ms <= node.config.retry_ms
                step.require(is_recent, "L1", "does not ask its leader again for a read index")
            if node.snapshots.installing is not None:
                step.require(not node.snapshots.have_work, "O3", "leaves a stored snapshot to a later batch")
        if not step.owed:
            return
        for (receiver, kind), promise in step.owed.items():
            may_wait = is_writing and (kind is not wire.HeartbeatEcho or self._durable_term < node.term)
            step.require(may_wait, promise, "does not send {} the {.__name__} that is due", receiver, kind)


def _held_replies(node: Node) -> int:
    """Return how many committed commands wait for read leases, which outlast the term that has granted them (L6)."""
    return sum(len(reply._answers) for reply in getattr(node.extensions.get(LeaseRequest), "held", ()))
