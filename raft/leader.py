"""The leader: it orders commands, replicates them, and commits what a quorum holds durably (paper section 5.3).

Its handlers send nothing but heartbeats. Appends are built when `Node.ready` is called at the end of a batch, so all of
the batch's proposals are sent together, in one append per follower.
"""

from . import const, errors
from .commit_notice import CommitNotice
from .entries import CONFIGURATION, NOOP, OVERHEAD_BYTES
from .errors import EntryTooLarge, Overloaded, ProposalRefused, TransferInProgress
from .leadership_transfer import Transfers
from .members.witness import WitnessMode, marked_chunk, marked_entries
from .messages import Append, Heartbeat, SnapshotChunk
from .progress import REPLICATE, SNAPSHOT, Progress
from .quorum import reached
from .reads import ReadRounds, freshness_index
from .reconfiguration import Reconfiguration
from .role import Role

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .entries import Entry
    from .messages import (
        AppendAccepted,
        AppendRejected,
        HeartbeatEcho,
        NoRoom,
        PreVoteRequest,
        ReadRequest,
        SnapshotReceived,
    )
    from .node import Node
    from .snapshot import Snapshot
    from .status import FollowerStatus

_FAR_MS = const(1 << 62)  # later than any time


class Leader(Role):
    """The leader role.

    Attributes:
        progress: a dict from every other member to its `Progress`.
        witness_mode: decides which entries are sent to witnesses.
        reconfiguration: the membership change in progress, if any.
        transfers: transfers of leadership to a successor.
        round: the number of the last heartbeat round.
        commit_notice: tracks delayed commit notices.
        first_index: the index of the first entry of this term.
    """

    name = "leader"

    def __init__(self, node: "Node", now: int) -> None:
        Role.__init__(self, node)
        self.leader = node.id
        self.progress: "dict[str, Progress]" = {}
        self._followers: "tuple[str, ...]" = ()
        self.deadline = now
        self.witness_mode = WitnessMode(self)
        self.reconfiguration = Reconfiguration(self, now)
        self.transfers = Transfers(self, now)
        self._read_rounds = ReadRounds(self)
        self.commit_notice = CommitNotice(node)
        self._stuck: "list[str]" = []  # followers reported as unhealthy
        self.round = 0
        self._round_sent_ms: "list[int]" = []  # send times of recent rounds, newest last
        # Log time continues from the last timestamp in the log, by this leader's own clock (contract C1).
        self.stamp_offset_ms = node.log.last_stamp_ms - now  # from the local clock to log time
        self.first_index = node.log.last_index + 1
        self._pause_ms = 0  # time between heartbeat rounds while quiescent, else 0
        self._woke_ms = now  # when this leader was elected, or last left quiescence
        self._follow_members(now)

    def start(self, now: int, voted: "dict[str, int]") -> None:
        """Append a no-op entry for the new term; committing it commits all earlier entries (paper 5.4.2, 8).

        Entries of earlier terms are never committed by counting replicas: Figure 8 of the paper shows how an entry that
        a majority holds can still be overwritten.

        The first leader also binds the id of every member it has heard from to that member's incarnation, in particular
        the voters in `voted`. A later leader binds only members that it hears from while it leads; see
        `Reconfiguration.advance`.
        """
        node = self.node
        self.append(NOOP, b"", now)
        if node.configuration.is_bootstrapped:
            node.identity.unbound.clear()
        else:
            node.identity.unbound.update(voted)
            self.bind(now)
        self.on_deadline(now)

    def left(self) -> None:
        """On losing leadership, fail any pending membership change and record the state machine's freshness."""
        self.reconfiguration.abandon()
        self.node.reads.note_current(self, self.node.now)

    @property
    def has_committed(self) -> bool:
        """Whether an entry of this term is committed, so that the leader's commit index covers all earlier terms."""
        return self.node.log.commit_index >= self.first_index

    @property
    def is_serving(self) -> bool:
        """Whether this leader has committed an entry of its term, and the feature level that it needs (M10)."""
        features = self.node.features
        return self.node.log.commit_index >= self.first_index and features.level >= features.minimum

    @property
    def wait(self) -> bool:
        """Whether any reads are waiting for a quorum's heartbeat responses."""
        return self._read_rounds.wait

    # Members

    def on_configuration(self, now: int) -> None:
        """Track the new configuration's members, and recompute the commit index for its quorum (contract M7)."""
        self._follow_members(now)
        self.commit()

    def _follow_members(self, now: int) -> None:
        node = self.node
        self._followers = tuple([member for member in node.configuration.members if member != node.id])
        for follower in self._followers:
            if follower not in self.progress:
                self.progress[follower] = Progress(node.log.last_index + 1, now)
        for follower in sorted(self.progress):
            if follower not in self._followers:
                del self.progress[follower]
        self._stuck = [follower for follower in self._stuck if follower in self.progress]

    def bind(self, now: int) -> bool:
        """Bind newly seen member ids to their incarnations, and assign a cluster id if needed.

        Return whether any id was new.
        """
        configuration = self.node.identity.bind(self.node.configuration)
        if configuration is not None:
            self.append(CONFIGURATION, configuration.encode(), now)
        return configuration is not None

    def match_of(self, member: str) -> int:
        return self.node.log.durable_index if member == self.node.id else self.progress[member].match_index

    def hears(self, member: str, now: int) -> bool:
        """Whether a member has acknowledged a round of this term that was sent within the last election timeout."""
        if member == self.node.id:
            return True
        progress = self.progress[member]
        return progress.echoed_round > 0 and now - progress.heard_ms <= self.grace_ms

    def follower_statuses(self) -> "tuple[FollowerStatus, ...]":
        """Return the status of every other member, in order of id."""
        from .status import FollowerStatus  # imported lazily, see `Node.status`

        return tuple([FollowerStatus(id, self, id in self._stuck) for id in self._followers])

    # Time

    def hears_leader(self, now: int) -> bool:
        """Whether this leader has recently heard from a quorum or left quiescence; if so, it refuses pre-votes."""
        return now - max(self.quorum_heard_ms(now), self._woke_ms) < self.grace_ms

    @property
    def grace_ms(self) -> int:
        """The check-quorum timeout: an election timeout, or two pauses of a quiescent leader (contract L4)."""
        return self.node.config.election_timeout_ms + 2 * self._pause_ms

    def on_deadline(self, now: int) -> None:
        """Send heartbeats, or step down if the quorum is lost (thesis 6.2) or the disk stalls while a peer is ahead."""
        node = self.node
        if now - max(self.quorum_heard_ms(now), self._woke_ms) > self.grace_ms:
            # Others may have elected a leader that this node cannot see; clients must not wait here (contract E5).
            node.become_follower(node.term, None, now, "no quorum is heard")
        elif node.eligibility.disk_is_stalled(now) and self.transfers.has_quicker(now):
            self.transfers.resign(now)
            node.become_follower(node.term, None, now, "the own disk stands still")
        else:
            is_announced = self._pause_ms > 0  # announce a pause one round early, since followers may miss a round
            self._pause_ms = self._next_pause_ms(now)
            self.deadline = now + ((self._pause_ms if is_announced else 0) or node.config.heartbeat_interval_ms)
            self.beat(now)
            self.transfers.yield_to_better(now)
            self.reconfiguration.upgrade.give_way(now)
            node.reads.note_current(self, now)  # under load, it may never have applied everything when it is asked

    def beat(self, now: int) -> None:
        """Send a heartbeat round.

        This does not move the deadline: reads trigger extra rounds, and however many there are, the leader must still
        check its quorum and its disk.
        """
        node = self.node
        self.round += 1
        self.commit_notice.hurry(now)
        self._round_sent_ms.append(now)
        # Send times older than two election timeouts are no longer needed.
        while self._round_sent_ms[0] < now - 2 * node.config.election_timeout_ms:
            del self._round_sent_ms[0]
        heartbeat = Heartbeat(node.id, node.term, self.round, freshness_index(self), self._pause_ms)
        for follower in self._followers:
            node.outbox.send(follower, heartbeat)
        self._report_health(now)
        self.witness_mode.beat()
        self._read_rounds.round_sent(self.round)
        self._note_echo()

    def wake(self, now: int) -> None:
        """Leave quiescence and return to the usual heartbeat interval (contract L4)."""
        if not self._pause_ms:
            return
        if self.hears_leader(now):
            self._pause_ms = 0
            self._woke_ms = now
            self.deadline = now + self.node.config.heartbeat_interval_ms
            self.beat(now)
        else:
            self.deadline = now  # stalled for too long: step down on the next tick

    def _next_pause_ms(self, now: int) -> int:
        """Return the length of the next quiescent pause; 0 unless every member has acknowledged everything."""
        node = self.node
        pause_ms = node.config.quiescent_timeouts * node.config.election_timeout_ms
        if not pause_ms:
            return 0
        last_index = node.log.last_index
        idle = node.log.applied_index == last_index and node.transfer is None and not node.reads.pending
        for follower in self._followers:
            progress = self.progress[follower]
            all_known = progress.match_index == last_index and progress.sent_commit == last_index
            idle = idle and all_known and progress.echoed_round == self.round and progress.restoring is None
        if not idle:
            if self._pause_ms:
                self._woke_ms = now
            return 0
        return pause_ms

    def quorum_heard_ms(self, now: int) -> int:
        """Return the send time of the latest heartbeat round that a quorum has acknowledged."""
        return self._reached(now, {id: self.progress[id].heard_ms for id in self._followers})

    def _reached(self, own: int, others: "dict[str, int]") -> int:
        """Return the highest value that a quorum has reached, given this node's value and those of its followers."""
        others[self.node.id] = own
        return reached(others, self.node.configuration.voter_sets)

    def _report_health(self, now: int) -> None:
        for follower in self._followers:
            progress = self.progress[follower]
            progress.note_if_current(self.sendable_to(follower), now)
            stuck = progress.is_stuck(now, self.grace_ms)
            if stuck and follower not in self._stuck:
                self._stuck.append(follower)
                self.node.tracer.follower_health(follower, True)
            elif not stuck and follower in self._stuck:
                self._stuck.remove(follower)
                self.node.tracer.follower_health(follower, False)

    # Reads

    def on_read_request(self, message: "ReadRequest", now: int) -> None:
        """Queue a follower's read request for confirmation by the next heartbeat round."""
        self.wake(now)
        self._read_rounds.request(message)

    def _note_echo(self) -> None:
        """Pass the newest round that a quorum has acknowledged to the pending reads."""
        if self._read_rounds.wait:
            self._read_rounds.echoed(
                self._reached(self.round, {id: self.progress[id].echoed_round for id in self._followers})
            )

    def lease_holds(self, now: int) -> bool:
        """Whether the lease is valid: a quorum has promised not to elect another leader (contract L2).

        A voter's promise is measured from when the acknowledged round was *sent*, and shortened by the maximum clock
        drift. The leader's own vote is safe: it refuses pre-votes and votes for as long as it is in contact with a
        quorum.
        """
        if not self.node.config.lease_promise_ms or self.transfers.sent_timeout_now or not self.is_serving:
            return False
        return now < self._reached(_FAR_MS, {id: self.progress[id].promised_until_ms for id in self._followers})

    # Proposals

    def propose(self, data: bytes, now: int) -> int:
        """Append a command to the log and return its index; see `Node.propose`."""
        index, _, refusal = self.propose_all([data], now)
        if refusal is not None:
            raise refusal
        return index

    def propose_all(self, commands: "list[bytes]", now: int) -> "tuple[int, int, ProposalRefused | None]":
        """Append commands to the log, up to the first that is refused; see `Node.propose_all`."""
        node = self.node
        log = node.log
        config = node.config
        longest = -1 if node.transfer is not None else config.max_entry_bytes
        pending = log.pending_bytes
        free = node.disk_space.free_bytes
        accepted = 0
        for data in commands:
            if type(data) is not bytes or len(data) > longest:
                break
            size = OVERHEAD_BYTES + len(data)
            # The term's no-op does not count: it must not block the one proposal that is always accepted.
            if size > free or (pending + size > config.max_uncommitted_bytes and pending > OVERHEAD_BYTES):
                break
            pending += size
            free -= size
            accepted += 1
        first = log.last_index + 1
        if accepted:
            self.wake(now)  # a follower that receives entries expects the usual heartbeats (contract L4)
            log.extend(node.term, commands[:accepted], self.log_time_ms(now))
        return first, accepted, None if accepted == len(commands) else self._refusal(commands[accepted])

    def _refusal(self, data: bytes) -> ProposalRefused:
        node = self.node
        if type(data) is not bytes:
            return errors.InvalidCommand(data)
        if len(data) > node.config.max_entry_bytes:
            return EntryTooLarge(len(data), node.config.max_entry_bytes)
        if node.transfer is not None:
            return TransferInProgress(node.transfer.target)
        size = OVERHEAD_BYTES + len(data)
        pending = node.log.pending_bytes
        if pending > OVERHEAD_BYTES and pending + size > node.config.max_uncommitted_bytes:
            return Overloaded(pending, node.config.max_uncommitted_bytes)
        return node.disk_space.problem(size)

    def append(self, kind: int, data: bytes, now: int) -> int:
        """Append an entry and return its index. A configuration takes effect at once (thesis section 4.1)."""
        self.wake(now)  # a follower that receives an entry expects the usual heartbeats (contract L4)
        index = self.node.log.append(self.node.term, kind, data, self.log_time_ms(now)).index
        if kind == CONFIGURATION:
            self.node.follow_configuration(now)
        return index

    def log_time_ms(self, now: int) -> int:
        """Return the timestamp of an entry created now (see `Entry.stamp_ms`)."""
        return self.stamp_offset_ms + now

    # Replication

    def replicate(self, now: int) -> None:
        """Send each follower its missing entries, as far as its window allows, or a commit notice if one is due."""
        node = self.node
        log = node.log
        if not self.reconfiguration.advance(now):
            return
        self.witness_mode.update(now)
        if self._read_rounds.want_round:
            self.beat(now)
        made = {}  # followers that need the same entries get the same message, which is then encoded only once
        for follower in self._followers:
            progress = self.progress[follower]
            last = self.sendable_to(follower)
            while not progress.was_sent_all(last, log) and progress.may_send(node.config):
                if self._pause_ms:
                    self.wake(now)  # even when only resending a lost commit notice, see `append`
                first = progress.next_index
                if progress.state == SNAPSHOT or first <= log.base_index:
                    self._send_chunk(follower, progress, now)
                    break
                if progress.state == REPLICATE and first > last and not self.commit_notice.is_due(now):
                    break
                key = (first, last, follower in node.configuration.witnesses)
                if key not in made:
                    made[key] = self._append(*key)
                append, size_bytes = made[key]
                progress.sent(first - 1 + len(append.entries), size_bytes, log.commit_index, now, self.round)
                node.outbox.send(follower, append)
        self.commit_notice.settle(now)
        if node.transfer is not None:
            self.transfers.advance()

    def sendable_to(self, follower: str) -> int:
        """Return the index of the last entry that a follower may be sent now."""
        node = self.node
        last = self.witness_mode.limit() if follower in node.configuration.witnesses else node.log.last_index
        if node.log.commit_index < self.first_index and not node.configuration.votes(follower):
            # An old leader's log may promote this learner. If the learner got ahead and this leader failed, it would
            # deny that member a vote without being able to campaign itself (contract E4).
            return min(last, node.log.commit_index)
        return last

    def _send_chunk(self, follower: str, progress: Progress, now: int) -> None:
        """Request the follower's next snapshot chunk from storage; a new transfer uses the newest snapshot."""
        node = self.node
        if progress.snapshot is None:
            assert node.snapshots.newest is not None, "N1: the log was cut off without a snapshot"
            progress.begin_snapshot(node.snapshots.newest)
            node.tracer.snapshot_offered(follower, node.snapshots.newest)
        snapshot = progress.snapshot
        assert snapshot is not None
        progress.chunk_sent(now)
        if follower in node.configuration.witnesses:
            # A witness has no state machine: it needs only the snapshot's index, term and configuration.
            node.outbox.send(follower, marked_chunk(node.id, node.term, snapshot))
            return
        node.snapshots.ask_for_chunk(follower, snapshot, progress.snapshot_offset)

    def on_snapshot_gone(self, follower: str, snapshot: "Snapshot") -> None:
        """Resend the newest snapshot after the one in transit was deleted, unless the newest is the missing one."""
        newest = self.node.snapshots.newest
        progress = self.progress.get(follower)
        if progress is not None and newest is not None and newest != snapshot and progress.snapshot == snapshot:
            progress.begin_snapshot(newest)
            self.node.tracer.snapshot_offered(follower, newest)

    def on_snapshot_received(self, message: "SnapshotReceived", now: int) -> None:
        """Handle a follower's acknowledgement of a snapshot chunk, and continue with the next chunk."""
        self.progress[message.sender].chunk_received(message.index, message.offset, message.size_bytes, now)

    def _append(self, first: int, last: int, for_witness: bool) -> "tuple[Append, int]":
        node = self.node
        log = node.log
        most = min(node.config.max_append_entries, last + 1 - first)
        entries: "tuple[Entry, ...]" = log.slice(first, most, node.config.max_append_bytes) if most > 0 else ()
        if for_witness:
            entries = marked_entries(entries)
            self.witness_mode.sent(first - 1 + len(entries))
        size_bytes = sum([entry.size_bytes for entry in entries])
        return Append(node.id, node.term, first - 1, log.term_at(first - 1) or 0, log.commit_index, entries), size_bytes

    def on_append_accepted(self, message: "AppendAccepted", now: int) -> None:
        """Advance the follower's match index, and the commit index if a quorum now has more entries."""
        if message.match_index > self.node.log.last_index:
            self.node.drop("beyond the log", message.sender, "acknowledges entry", message.match_index)
            return
        progress = self.progress[message.sender]
        rose = message.round >= progress.trusted_round and progress.accepted(message.match_index, now, self.round)
        if rose and message.match_index > self.node.log.commit_index:
            self.commit()

    def on_append_rejected(self, message: "AppendRejected", now: int) -> None:
        """Move the follower's next index back, skipping whole conflicting terms (paper section 5.3).

        Probing resumes from this log's last entry whose term is at most the term of the follower's hint.
        """
        next_index = self.node.log.last_at_most(message.hint_index, message.hint_term) + 1
        progress = self.progress[message.sender]
        if message.round <= self.round and progress.disproves(message.prev_index, message.round):
            lost_acknowledged(self, message.sender, min(next_index, message.prev_index), now)
        else:
            progress.rejected(message.prev_index, next_index, now)

    def on_no_room(self, message: "NoRoom", now: int) -> None:
        """Pause replication to a follower whose disk is full (contract D2)."""
        self.progress[message.sender].refused_for_space(message.prev_index, now)

    def on_heartbeat_echo(self, message: "HeartbeatEcho", now: int) -> None:
        """Record the follower's heartbeat response, and resend messages that were probably lost."""
        progress = self.progress[message.sender]
        age = self.round - message.round
        if not 0 <= age < len(self._round_sent_ms):
            return  # too old to prove anything, or never sent
        config = self.node.config
        sent_ms = self._round_sent_ms[len(self._round_sent_ms) - 1 - age]
        promise_ms = min(message.promise_ms, config.election_timeout_ms)
        if progress.echoed_round and not self.hears(message.sender, now):
            progress.returned(now)
        drift = config.max_clock_drift_ppm
        shortened_ms = promise_ms * (1_000_000 - drift) // (1_000_000 + drift)
        if not progress.echoed(message.round, sent_ms, sent_ms + shortened_ms, message.feature_level):
            return
        self._note_echo()
        progress.retry_lost(now, config.retry_ms, config.election_timeout_ms)
        if message.commit < min(progress.match_index, self.node.log.commit_index):
            progress.missed_commit(message.commit, message.round)

    def on_pre_vote_request(self, message: "PreVoteRequest", now: int) -> None:
        """Reject the pre-vote, and leave quiescence: a member has lost contact with this leader."""
        self.wake(now)
        Role.on_pre_vote_request(self, message, now)

    def on_append(self, message: "Append | Heartbeat | SnapshotChunk", now: int) -> None:
        """Ignore an append from a second leader of this term, which election safety rules out (contract S1)."""
        self.node.drop("second leader", message.sender)

    on_heartbeat = on_append
    on_snapshot_chunk = on_append

    # Commitment

    def on_persisted(self, now: int) -> None:
        """Count the leader's own entries towards the quorum once they are durable (contract R10, thesis 10.2.1)."""
        self.commit()

    def commit(self) -> None:
        """Commit up to the highest index that a quorum holds durably, if that entry is of this term (paper 5.4.2)."""
        log = self.node.log
        index = self._reached(log.durable_index, {id: self.progress[id].match_index for id in self._followers})
        if index > log.commit_index and log.term_at(index) == self.node.term:
            log.commit_to(index)
            self.node.tracer.committed()

    def check(self) -> None:
        """Assert the invariants of every follower's progress."""
        for follower in self._followers:
            self.progress[follower].check()


def lost_acknowledged(leader: "Leader", follower: str, next_index: int, now: int) -> None:
    """Handle a follower that has provably lost entries which it had acknowledged (contract D6).

    If entries are synced at intervals (`Config.may_lose_acknowledged`), a power failure may cause this, and the
    follower catches up from the actual end of its log. If entries are synced before they are acknowledged, the disk is
    faulty and may have lost other state too, such as a vote. The member's id is then bound to an unused incarnation:
    from that entry on, all members reject its messages, under any leader, and report why (M6). The member must be
    removed, and added again with new storage.

    The rejection may also have come from a copy of the member's directory. So the unused incarnation is the real one
    XOR the acknowledged index, from which the original can tell that it has lost nothing (M21).

    Args:
        leader: the leader that received the acknowledgements.
        next_index: the first entry that the follower may be missing.
    """
    node = leader.node
    progress = leader.progress[follower]
    replace = not node.config.may_lose_acknowledged
    node.tracer.acknowledged_lost(follower, progress.match_index, next_index - 1, replace)
    acknowledged = progress.match_index
    progress.lost(acknowledged + 1 if replace else next_index, leader.round + 1, now)  # no refill for a faulty disk
    if replace:
        progress.disqualified()
        bound = dict(node.configuration.incarnations)
        bound[follower] = bound.get(follower, 0) ^ acknowledged or node.identity.draw()
        leader.append(CONFIGURATION, node.configuration.replaced(incarnations=bound).encode(), now)
    leader.beat(now)
