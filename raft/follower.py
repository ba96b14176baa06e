"""The follower: it stores what its leader sends, and campaigns when the leader goes silent (paper section 5.2).

Only three events restart the election timer (contract E7): a valid append, heartbeat or snapshot chunk from the current
leader, a granted vote, and the node's own campaign, which ends this role. If refused votes or messages of older terms
restarted it too, elections could be delayed forever.
"""

from .candidate import PreVote
from .members.witness import chunk_to_store, entries_to_store
from .messages import AppendAccepted, AppendRejected, HeartbeatEcho, NoRoom, SnapshotReceived
from .role import Role

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .messages import Append, Heartbeat, PreVoteReply, PreVoteRequest, ReadReply, SnapshotChunk, TimeoutNow
    from .node import Node


class Follower(Role):
    """The follower role.

    Args:
        leader: the leader of the current term, or None if it is not known yet.
        timer_start_ms: when the election timer was started.
        timeout_ms: the election timeout to use until the first contact with a leader.
    """

    name = "follower"

    def __init__(self, node: "Node", leader: "str | None", timer_start_ms: int, timeout_ms: int) -> None:
        Role.__init__(self, node)
        self.leader = leader
        self.timeout_ms = timeout_ms
        self.heard_ms: "int | None" = None  # when the leader of this term was last heard from
        self._round = 0  # the newest heartbeat round received
        self._quiet_ms = 0  # how much longer than usual to wait for a quiescent leader
        self._campaigns = False  # whether to campaign at the deadline
        self.pre_vote: "PreVote | None" = None  # started when the leader asks this node to take over
        self._deadline_ms = 0  # when that pre-vote expires
        self.restart_timer(timer_start_ms)

    def hears_leader(self, now: int) -> bool:
        """Whether the leader was heard from within an election timeout; if so, this node refuses to vote."""
        grace_ms = self.node.config.election_timeout_ms + self._quiet_ms
        return self.heard_ms is not None and now - self.heard_ms < grace_ms

    def restart_timer(self, now: int) -> None:
        """Restart the election timer. When a non-voter's timer fires, it asks whether it has been removed."""
        node = self.node
        self.timer_start_ms = now
        self._campaigns = node.eligibility.may_campaign
        wait_ms = self.timeout_ms if self._campaigns else node.identity.removal.grace_ms(self.leader)
        self.deadline = None if wait_ms is None else now + wait_ms + self._quiet_ms

    def on_configuration(self, now: int) -> None:
        """Restart the election timer if this node has gained or lost the right to campaign."""
        if self._campaigns != self.node.eligibility.may_campaign:
            self.restart_timer(now)

    def wake(self, now: int) -> None:
        """Leave quiescence: return to the usual election timeout, and wake the leader (contract L4)."""
        if self._quiet_ms:
            self._quiet_ms = 0
            self.restart_timer(now)
            self.node.reads.wake_leader()

    def on_pre_vote_request(self, message: "PreVoteRequest", now: int) -> None:
        """Answer the pre-vote request, and leave quiescence: another node has lost contact with the leader."""
        Role.on_pre_vote_request(self, message, now)
        self.wake(now)

    def on_vote_granted(self, now: int) -> None:
        """Restart the election timer after granting a vote, so that the candidate has a full timeout to win."""
        self.restart_timer(now)

    def on_deadline(self, now: int) -> None:
        """Begin a pre-vote: no leader was heard from for an election timeout."""
        if self._campaigns:
            self.node.campaign(now)
        else:
            self.deadline = now + self.node.identity.removal.ask(now - self.timer_start_ms)

    def postpone(self, deadline: int) -> None:
        """Do not campaign before `deadline`: a lease promise is in force, or this node's disk is stalled."""
        self.deadline = deadline

    def on_timeout_now(self, message: "TimeoutNow", now: int) -> None:
        """Campaign for a leadership transfer, if the log is up to date and a majority is reachable (contract L3).

        A campaign raises the term and so deposes the leader, even if it cannot succeed. This node therefore sends a
        pre-vote request first. Voters refuse it, because they still hear from the leader, but any reply proves a
        working link.

        If the disk is full, decline explicitly, because the leader refuses proposals while it waits.
        """
        node = self.node
        if self.leader != message.sender:
            return
        if node.disk_space.is_full:
            node.outbox.send_in_term(message.sender, NoRoom(node.id, node.term, node.log.last_index))
        elif node.log.last_index >= message.last_index and self._may_take_over(now):
            if self.pre_vote is None or now >= self._deadline_ms:
                self.pre_vote = PreVote(node)
                self._deadline_ms = now + node.config.election_timeout_ms
            self.pre_vote.ask()
            self._count(self.pre_vote, now)

    def on_pre_vote_reply(self, message: "PreVoteReply", now: int) -> None:
        """During a leadership transfer, count the sender as reachable."""
        pre_vote = self.pre_vote
        if pre_vote is None or message.campaign != pre_vote.campaign:
            Role.on_pre_vote_reply(self, message, now)
        elif message.term <= self.node.term and now < self._deadline_ms and self._may_take_over(now):
            pre_vote.granted[message.sender] = True
            self._count(pre_vote, now)

    def _may_take_over(self, now: int) -> bool:
        node = self.node
        is_fit = not node.eligibility.disk_is_stalled(now) and node.snapshots.restoring is None
        return is_fit and node.eligibility.may_campaign

    def _count(self, pre_vote: PreVote, now: int) -> None:
        if pre_vote.is_won:
            self.node.become_candidate(now, transfer=True)

    def replicate(self, now: int) -> None:
        """Ask the leader for the read index of new reads."""
        if self.leader is not None:
            self.node.reads.ask_leader(self.leader, now)

    def on_read_reply(self, message: "ReadReply", now: int) -> None:
        """Accept the read index from the leader."""
        if message.sender == self.leader:
            self.node.reads.on_reply(message)

    def on_heartbeat(self, message: "Heartbeat", now: int) -> None:
        """Answer a heartbeat at once: if the term is durable, the response never waits for the disk (contract E11)."""
        is_new = message.round > self._round
        if not self._heard(message.sender, now, 2 * message.pause_ms if is_new else self._quiet_ms):
            return
        node = self.node
        if is_new:
            self._round = message.round
            node.reads.heard_commit(message, now)
        if node.snapshots.restoring is not None:
            node.snapshots.report_restoring(message.sender, node.snapshots.restoring)
        promise_ms = node.eligibility.promise(now)
        echo = HeartbeatEcho(
            node.id, node.term, message.round, node.log.appliable_index, promise_ms, node.features.offered
        )
        node.outbox.send_in_term(message.sender, echo)

    def on_append(self, message: "Append", now: int) -> None:
        """Append the entries if the log matches, and acknowledge them once they are durable (paper section 5.3)."""
        if not self._heard(message.sender, now):
            return
        node = self.node
        if node.snapshots.installing is not None:
            return  # a snapshot is about to replace the log; the leader will resend these entries
        log = node.log
        if log.is_slow and log.unapplied_bytes > node.config.max_uncommitted_bytes and not log.is_held:
            return  # the state machine must catch up first (contract R7)
        prev_index = message.prev_index
        matches = log.term_at(prev_index) == message.prev_term
        if not matches:
            log.confirm(prev_index, message.prev_term, message.sender)
        # Entries before the base were committed here, so the leader's log has them too (leader completeness).
        if not matches and prev_index >= log.base_index:
            hint = log.last_at_most(prev_index, message.prev_term)
            hint_term = log.term_at(hint) or 0
            rejected = AppendRejected(node.id, node.term, prev_index, hint, hint_term, self._round)
            node.outbox.send_in_term(message.sender, rejected)
            return
        entries = entries_to_store(message.entries, node.identity.is_witness)
        if entries is None:
            node.drop("wrong kind", message.sender)
            return
        entries = node.disk_space.fitting(entries)
        truncated = log.merge(entries, message.sender)
        if not node.identity.cluster:
            node.identity.take_over(log.configurations.all, message.cluster)
        if truncated:
            node.tracer.truncated(truncated, message.sender)
        # Acknowledge and commit only up to the last entry that this append has verified: beyond that, the log may still
        # hold entries that the leader does not have (contract R2).
        verified = prev_index + len(entries)
        if log.commit_to(min(message.commit, verified)):
            node.tracer.committed()
        if len(entries) < len(message.entries):
            node.outbox.send_in_term(message.sender, NoRoom(node.id, node.term, verified))
            if not entries:
                return  # an acknowledgement without progress would make the leader resend the same entries at once
        self._acknowledge(message.sender, verified)

    def on_snapshot_chunk(self, message: "SnapshotChunk", now: int) -> None:
        """Store a chunk of a snapshot, and install the snapshot once it is complete (paper section 7)."""
        if not self._heard(message.sender, now):
            return
        node = self.node
        log = node.log
        snapshot = message.snapshot
        if node.snapshots.installing is not None:
            return
        log.confirm(snapshot.index, snapshot.term, message.sender)
        if snapshot.index <= log.commit_index or log.term_at(snapshot.index) == snapshot.term:
            # The log already has everything that the snapshot covers: committed entries are never truncated, and if the
            # snapshot's last entry matches in index and term, the entries after it are kept (contract N3).
            if log.commit_to(snapshot.index):
                node.tracer.committed()
            self._acknowledge(message.sender, snapshot.index)
            return
        chunk = chunk_to_store(message, node.identity.is_witness)
        if chunk is None:
            node.drop("wrong kind", message.sender)
            return
        node.features.check(snapshot.configuration)
        if node.snapshots.rests:
            return
        node.identity.take_over([snapshot.configuration], message.cluster)
        size_bytes = node.snapshots.receive(chunk)
        if node.snapshots.installing is None:
            received = SnapshotReceived(node.id, node.term, snapshot.index, message.offset, size_bytes)
            node.outbox.send_in_term(message.sender, received)

    def on_restored(self, index: int) -> None:
        """Tell the leader that the snapshot is installed on disk."""
        if self.leader is not None:
            self._acknowledge(self.leader, index)

    def _acknowledge(self, leader: str, index: int) -> None:
        """Acknowledge the entries up to `index` once they are durable."""
        node = self.node
        node.outbox.send_when_durable(leader, AppendAccepted(node.id, node.term, index, self._round))

    def _heard(self, leader: str, now: int, quiet_ms: int = 0) -> bool:
        """Record contact with the leader; return False if this term already has another leader.

        Args:
            quiet_ms: how much longer than usual to wait for the leader's next message.
        """
        is_other = self.leader != leader
        # Two clusters may have the same term (contract M28), and a node with an empty log has not chosen between them.
        if self.leader is None or (is_other and not (self.node.log.last_index or self.hears_leader(now))):
            self.leader = leader
            self._round = 0
            # Redraw for each leader: the node with the shortest timeout campaigned, so the remaining ones skew long.
            self.timeout_ms = self.node.eligibility.draw_timeout()
            self.node.tracer.role_changed()
            self.node.outbox.take_back_pre_votes()  # a node that hears from a leader must not help depose it
        elif is_other:
            # Election safety (contract S1) rules this out; following the second leader would make it worse.
            self.node.drop("second leader", leader, "claims term", self.node.term, "of leader", self.leader)
            return False
        self.heard_ms = now
        self._quiet_ms = quiet_ms
        self.restart_timer(now)
        return True
