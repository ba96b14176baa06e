"""The base class of all roles. It handles voting, and ignores messages meant for other roles.

A node replaces its role object when its role changes. `Node.step` compares terms first: when a handler runs, the
message has the node's own term, except for pre-votes, which never touch the term.
"""

from .messages import PreVoteReply, VoteReply

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .messages import (
        Append,
        AppendAccepted,
        AppendRejected,
        Heartbeat,
        HeartbeatEcho,
        HigherTerm,
        NoRoom,
        NotMember,
        PreVoteRequest,
        ReadReply,
        ReadRequest,
        SnapshotChunk,
        SnapshotReceived,
        TimeoutNow,
        VoteRequest,
        WrongIncarnation,
    )
    from .node import Node
    from .snapshot import Snapshot


class Role:
    """Base of the four roles.

    Attributes:
        name: the role's name in status and events.
        leader: id of the leader of the current term, if known.
        deadline: when `on_deadline` is due, in milliseconds; None for never.
    """

    name = ""

    def __init__(self, node: "Node") -> None:
        self.node = node
        self.leader: "str | None" = None
        self.deadline: "int | None" = None

    def hears_leader(self, now: int) -> bool:
        """Whether a leader was heard from within an election timeout, so that votes are refused (thesis 4.2.3)."""
        return False

    def on_deadline(self, now: int) -> None:
        """Called when the deadline has passed."""

    def on_persisted(self, now: int) -> None:
        """Called when more writes are durable."""

    def replicate(self, now: int) -> None:
        """Send the entries and requests that are due."""

    def wake(self, now: int) -> None:
        """Leave quiescence, because there is work (contract L4)."""

    def left(self) -> None:
        """Called when the node leaves this role."""

    def on_configuration(self, now: int) -> None:
        """Called when a new configuration takes effect."""

    # Voting: any role may be asked.

    def on_pre_vote_request(self, message: "PreVoteRequest", now: int) -> None:
        """Answer whether this node would grant its vote, without changing anything (thesis section 9.6).

        A rejection carries this node's term. A candidate with a lower term but a longer log adopts it and can win next
        time (contract E4). While this node is persisting a vote for another candidate it does not respond, so that the
        election in progress can finish first.
        """
        node = self.node
        if node.vote not in (None, node.id, message.sender) and not node.outbox.hard_state_is_durable:
            return
        granted = (
            message.term > node.term
            and not self.hears_leader(now)
            and now >= node.eligibility.promised_until_ms
            and not node.eligibility.abstains(message)
            and node.log.is_up_to_date(message.last_index, message.last_term)
        )
        if granted:
            node.eligibility.pre_vote_granted(message.term, now)
        node.tracer.vote_answered(message, granted, now)
        node.outbox.send_in_term(message.sender, PreVoteReply(node.id, node.term, message.campaign, granted))

    def on_vote_request(self, message: "VoteRequest", now: int) -> None:
        """Grant this term's vote, or repeat the grant, if the candidate's log is up to date (paper 5.4.1)."""
        node = self.node
        is_up_to_date = node.log.is_up_to_date(message.last_index, message.last_term)
        if node.vote == message.sender and not is_up_to_date:
            # The stored vote records only an id. This is a stale duplicate, or from an old incarnation of that id.
            return
        granted = node.vote == message.sender or (node.vote is None and self.leader is None and is_up_to_date)
        withheld = node.eligibility.why_no_vote(message, now) if granted and node.vote is None else None
        if withheld is not None:
            # Stay silent rather than reject, so the candidate can retry once the reason is gone (contract L2, M12).
            node.drop(withheld, message.sender)
            return
        node.tracer.vote_answered(message, granted, now)
        if granted and node.vote is None:
            node.cast_vote(message.sender)
        if granted and not node.outbox.hard_state_is_durable:
            # Do this before replying, because a role change discards held replies. Skip it if the vote was already
            # sent: a candidate that keeps asking may be unable to receive, and must not delay other campaigns.
            self.on_vote_granted(now)
        # Hold the reply until the vote, and the log used to decide it, are durable (contract E1).
        reply = VoteReply(node.id, node.term, granted)
        reply.candidate = message.incarnation
        node.outbox.send_when_durable(message.sender, reply)

    def on_vote_granted(self, now: int) -> None:
        """Called after this node grants a vote, so that roles that might campaign give the candidate time to win."""

    # Each remaining message is meant for one role. Any other role drops it as stale.

    def on_pre_vote_reply(self, message: "PreVoteReply", now: int) -> None:
        """Handle a pre-vote reply; used by pre-candidates and by the bootstrap check (contract M12)."""
        if self.node.eligibility.bootstrapper is not None:
            self.node.eligibility.bootstrapper.answered(message)

    def on_vote_reply(self, message: "VoteReply", now: int) -> None:
        """Handle a vote reply; ignored unless this node is a candidate."""

    def on_append_accepted(self, message: "AppendAccepted", now: int) -> None:
        """Handle an append acknowledgement; ignored unless this node is the leader."""

    def on_append_rejected(self, message: "AppendRejected", now: int) -> None:
        """Handle an append rejection; ignored unless this node is the leader."""

    def on_no_room(self, message: "NoRoom", now: int) -> None:
        """Handle a follower's report that its disk is full; ignored unless this node is the leader."""

    def on_heartbeat_echo(self, message: "HeartbeatEcho", now: int) -> None:
        """Handle a heartbeat response; ignored unless this node is the leader."""

    def on_read_request(self, message: "ReadRequest", now: int) -> None:
        """Handle a follower's ReadIndex request; ignored unless this node is the leader."""

    def on_read_reply(self, message: "ReadReply", now: int) -> None:
        """Handle the leader's ReadIndex reply; ignored unless this node is a follower."""

    def on_timeout_now(self, message: "TimeoutNow", now: int) -> None:
        """Handle a leader's request to campaign at once; ignored unless this node is a follower."""

    def on_snapshot_received(self, message: "SnapshotReceived", now: int) -> None:
        """Handle a snapshot chunk acknowledgement; ignored unless this node is the leader."""

    def on_snapshot_gone(self, follower: str, snapshot: "Snapshot") -> None:
        """Called when a snapshot being sent has been deleted; ignored unless this node is the leader."""

    def on_restored(self, index: int) -> None:
        """Called when a snapshot is installed, so that a follower can report that to its leader."""

    def on_higher_term(self, message: "HigherTerm", now: int) -> None:
        """Do nothing: `Node.step` has adopted the higher term."""

    def on_wrong_incarnation(self, message: "WrongIncarnation", now: int) -> None:
        """Report to observers that others refuse this node's incarnation (contract M6)."""
        if message.bound != self.node.identity.incarnation:
            if self.node.eligibility.bootstrapper is None:
                self.node.tracer.refused(message.sender, message.bound)
            else:
                self.node.eligibility.bootstrapper.refused(message, 0, now)

    def on_not_member(self, message: "NotMember", now: int) -> None:
        """Stop campaigning and listen: this node was removed (contract M13), perhaps after it lost its disk (M12)."""
        node = self.node
        if message.bound and message.bound == node.identity.incarnation:
            node.drop("wrong incarnation", message.sender)  # meant for another incarnation of this id
        elif node.eligibility.bootstrapper is not None:
            node.eligibility.bootstrapper.refused(message, message.commit_index, now)
        else:
            node.identity.removal.told(message, now)

    # Only the leader of this term sends these: candidates step down.

    def on_append(self, message: "Append", now: int) -> None:
        """Become the sender's follower, then handle the append (paper section 5.2)."""
        self.node.become_follower(message.term, message.sender, now).on_append(message, now)

    def on_heartbeat(self, message: "Heartbeat", now: int) -> None:
        """Become the sender's follower, then handle the heartbeat."""
        self.node.become_follower(message.term, message.sender, now).on_heartbeat(message, now)

    def on_snapshot_chunk(self, message: "SnapshotChunk", now: int) -> None:
        """Become the sender's follower, then handle the chunk."""
        self.node.become_follower(message.term, message.sender, now).on_snapshot_chunk(message, now)
