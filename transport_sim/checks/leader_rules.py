"""The rules of a leader: commitment, check-quorum, flow control, witnesses and transfers; see `rules.py`."""

from __future__ import annotations

from quorate.raft import messages as wire
from quorate.raft.entries import COMMAND
from quorate.raft.features import MIN_LEVEL
from quorate.raft.leader import Leader
from quorate.raft.membership import Configuration

from .levels import awaits_level
from .peers import Peer, Unanswered
from .quorums import FOREVER, is_quorum, reached, voter_sets_of
from .step import Step
from .succession_rules import SuccessionRules


class LeaderRules:
    """Checks one term of one leader."""

    def __init__(self, step: Step, leader: Leader) -> None:
        self._step = step
        self._require = step.require
        self._node = node = step.node
        self._config = node.config
        self._leader = leader
        self._first_index = step.log_end[1] + 1
        self._rounds_ms = [node.now] * (leader.round + 1)  # when each round began
        self._checked_round = 0
        self._was_serving = False  # of this term, by the end of the last batch
        self._pause_ms = 0  # as last announced
        self._sent_timeout_now = False
        self._back_off = (node.back_off.due_ms, node.back_off.due_ms - node.now)  # its end and its length
        self._peers: dict[str, Peer] = {}
        self._readers: set[str] = set()  # the followers that wait for a read index
        self.succession = SuccessionRules(step, leader, self._peers)
        self._follow_configuration()

    def _follow_configuration(self) -> None:
        node = self._node
        self._configuration = node.configuration
        self._since_ms = node.now  # a new quorum gets a full timeout to respond, as after quiescence
        self._since_round = self._leader.round
        peers = {id: self._peers.get(id) or Peer(node.now) for id in node.configuration.members if id != node.id}
        self._peers.clear()
        self._peers.update(peers)

    def _reached(self, name: str, own: int, configuration: Configuration | None = None) -> int:
        """Return the highest value of an attribute of `Peer` that a quorum has reached."""
        values = {id: getattr(peer, name) for id, peer in self._peers.items()}
        values[self._node.id] = own
        return reached(values, configuration or self._node.configuration)

    @property
    def heard_ms(self) -> int:
        """When the newest round that a quorum has answered began."""
        return self._reached("heard_ms", self._node.now)

    # Responses

    def on_response(self, message: wire.Message) -> None:
        peer, round = self._peers[message.sender], len(self._rounds_ms) - 1
        if type(message) is wire.HeartbeatEcho:
            self._on_heartbeat_response(peer, message)
            return
        if type(message) is wire.ReadRequest:
            self._readers.add(message.sender)
            return
        progress, unanswered = self._leader.progress[message.sender], peer.unanswered
        peer.blocked = peer.unanswered = peer.hint_index = None
        if type(message) is wire.AppendAccepted:
            if message.match_index > peer.match_index and message.round >= peer.trusted_round:
                peer.match_index, peer.matched_round = message.match_index, round
                peer.highest_index = max(peer.highest_index, peer.match_index)
                if peer.may_be_full:
                    peer.may_be_full = False
                    self._require(not progress.no_room, "D2", "counts a disk as full that has stored more entries")
        elif type(message) is wire.NoRoom:
            if message.prev_index >= peer.match_index and progress.snapshot is None:
                peer.may_be_full = True
                is_paused = progress.no_room and not progress.may_send(self._config)
                self._require(is_paused, "D2", "keeps sending entries to a full disk")
            self._require(peer.may_be_full or not progress.no_room, "D2", "believes a late report of a full disk")
        elif type(message) is wire.SnapshotReceived:
            peer.rounds_since_restore = 0
            if progress.snapshot is None and message.size_bytes <= message.offset:
                is_restoring = message.size_bytes < message.offset
                self._require(progress.says_restoring == is_restoring, "N7", "ignores the report of a restore")
        elif type(message) is wire.AppendRejected:
            if unanswered is not None and unanswered.prev_index == message.prev_index > peer.match_index:
                peer.hint_index = message.hint_index
            is_lost = message.prev_index <= peer.match_index and message.round > peer.matched_round
            if is_lost and self._config.may_lose_acknowledged:
                peer.match_index, peer.trusted_round, peer.in_flight = 0, round + 1, []
            elif is_lost:
                self._peers[message.sender] = Peer(0, highest_index=peer.highest_index, may_be_full=peer.may_be_full)
                is_bound = self._node.configuration.incarnations[message.sender] == message.incarnation
                self._require(not is_bound, "D6", "keeps counting a disk that has lost acknowledged entries")

    def _on_heartbeat_response(self, peer: Peer, message: wire.HeartbeatEcho) -> None:
        if message.round <= peer.round:
            return
        now, timeout_ms = self._node.now, self._config.election_timeout_ms
        peer.round = message.round
        peer.heard_ms = self._rounds_ms[message.round]
        peer.feature_level = message.feature_level
        progress = self._leader.progress[message.sender]
        if progress.restoring is not None and progress.says_restoring and now - peer.heard_ms <= timeout_ms:
            peer.rounds_since_restore += 1
            self._require(peer.rounds_since_restore < 5, "N7", "waits for a restore that is no longer reported")
        if progress.may_send(self._config):
            peer.blocked = None
        elif peer.blocked is None or peer.blocked[0] is not progress.snapshot:
            peer.blocked = (progress.snapshot, now)
        elif now - peer.heard_ms <= timeout_ms:
            self._require(now - peer.blocked[1] <= timeout_ms, "R5", "does not resend an unanswered append or chunk")

    # State

    def step_ended(self) -> None:
        node, step, log = self._node, self._step, self._node.log
        while len(self._rounds_ms) <= self._leader.round:
            self._rounds_ms.append(node.now)
        may_commit = log.durable_index != step.durable_index or node.configuration is not self._configuration
        message = step.message
        if type(message) is wire.AppendAccepted and message.sender in self._peers:
            actual, due = self._leader.progress[message.sender].match_index, self._peers[message.sender].match_index
            self._require(actual == due, "R2", "records match index {}, but {} is acknowledged", actual, due)
            may_commit = due > step.commit_index
        if may_commit or log.commit_index != step.commit_index:
            self._check_commit()
        if node.configuration is not self._configuration:
            level = node.configuration.feature_level
            is_known = level <= self._configuration.feature_level or level == MIN_LEVEL <= self._config.feature_level
            bound = self._configuration.incarnations  # empty before bootstrap; later, the members that have joined
            # A sole voter may commit a removal and then raise the level, all in one step.
            raised = next(each for each in log.configurations.since(step.log_end[1]) if each.feature_level == level)
            joined = [peer for id, peer in self._peers.items() if id in raised.members and (id in bound or not bound)]
            is_known = is_known or all(peer.feature_level >= level for peer in joined)
            self._require(is_known, "M10", "raises the feature level to {} before every member has reported it", level)
            self.succession.configuration_changed(self._configuration)
            self._follow_configuration()
        elif message is None and self._has_timer_fired():
            self.succession.timer_fired(step.commit_index >= self._first_index, self._back_off[0])
        self.succession.step_ended()
        if node.transfer is not None and message is not None and log.last_index > step.log_end[1]:
            self._require(log.entry(log.last_index).kind != COMMAND, "L3", "accepts a proposal during a transfer")
        if node.leading is None and not isinstance(message, wire.REFUSALS):
            is_cut_off = node.now - self.heard_ms > self._config.election_timeout_ms
            has_reason = is_cut_off or step.is_disk_stalled() or node.id not in node.configuration.voters
            self._require(has_reason or step.has_replaced_state(), "E5", "steps down although a quorum responds")

    def _has_timer_fired(self) -> bool:
        """Whether this batch has certainly sent the regular heartbeats. A leader that wakes resets its timer."""
        is_due = self._node.now >= (self._step.deadline or FOREVER)
        return is_due and self._node.leading is not None and not self._config.quiescent_timeouts

    def could_hand_over(self) -> bool:
        """Whether a leader that has stepped down by itself was in contact with a quorum and a successor."""
        is_heard = self._node.now - self.heard_ms <= self._config.election_timeout_ms
        return is_heard and bool(self.succession.fit()) and not self._step.has_replaced_state()

    def deposed(self) -> None:
        """Check that a leader that a message has deposed still knows how recent its state is."""
        node = self._node
        if (
            node.configuration is self._configuration
            and self._first_index <= self._step.commit_index <= node.log.readable_index
        ):
            is_recent = node.now - self.heard_ms <= self._config.election_timeout_ms
            is_known = (node.reads.current_ms or 0) >= self.heard_ms
            self._require(is_known or not is_recent, "L5", "forgets when a quorum last responded")

    @property
    def _may_serve(self) -> bool:
        return self._node.log.commit_index >= self._first_index and not awaits_level(self._node)

    def _check_commit(self) -> None:
        log = self._node.log
        index, held = log.commit_index, self._reached("match_index", log.durable_index)
        self._require(held <= index or held < self._first_index, "M7", "does not commit {}, which a quorum has", held)
        if index > max(held, self._step.commit_index):
            held = self._reached("match_index", log.durable_index, self._configuration)  # it may have changed since
            self._require(index <= held, "R2", "commits entry {}, which no quorum has acknowledged", index)

    def batch_ended(self) -> None:
        if not self._peers:  # a sole member announces its pause to nobody
            self._pause_ms = self._leader._pause_ms
        now, leader, config = self._node.now, self._leader, self._config
        interval_ms = self._pause_ms or config.heartbeat_interval_ms
        is_on_time = leader.deadline is not None and now <= leader.deadline <= self._rounds_ms[-1] + interval_ms
        self._require(is_on_time, "E5", "does not send a round of heartbeats every {} ms", interval_ms)
        if self._readers and leader.round > self._since_round and self._was_serving:
            is_asking = self._reached("round", leader.round) < leader.round
            self._require(is_asking, "L1", "neither answers a follower's read nor asks a quorum")
        self._was_serving = self._may_serve
        is_new_round, self._checked_round = leader.round > self._checked_round, leader.round
        if not is_new_round and not self._configuration.outgoing:
            return  # once a round is enough, except in a joint configuration, which is brief
        heard_ms = self.heard_ms
        # The leader looks at its quorum once an interval.
        grace_ms = config.election_timeout_ms + 2 * self._pause_ms + interval_ms
        is_heard = now - max(heard_ms, self._since_ms) <= grace_ms
        self._require(is_heard, "E5", "still leads {} ms after the last round that a quorum answered", now - heard_ms)
        has_committed = self._node.log.commit_index >= self._first_index
        self._require(leader.has_committed == has_committed, "L1", "misjudges whether its term has committed an entry")
        if not (self._may_serve and config.lease_promise_ms):
            self._require(not leader.lease_holds(now), "L2", "has a lease without promises, or before it serves")
        elif not (self._sent_timeout_now or leader.lease_holds(now)):
            # `contacts.py` checks that a lease is not too long. No allowance for drift makes it this short.
            round = self._reached("round", leader.round)
            is_recent = round > 0 and now - self._rounds_ms[round] < config.lease_promise_ms // 4
            self._require(not is_recent, "L2", "does not use its lease")
        if is_new_round and self._configuration.witnesses:
            self._check_witness_mode()
        if self._node.back_off.due_ms != self._back_off[0]:
            due_ms, pause_ms = self._back_off[0], min(2 * self._back_off[1], 64 * config.election_timeout_ms)
            self._back_off = (self._node.back_off.due_ms, pause_ms)
            has_waited = now >= due_ms or self._node.disk_space.is_full
            self._require(has_waited and self._back_off[0] == now + pause_ms, "E12", "transfers without backing off")

    def _check_witness_mode(self) -> None:
        node, timeout_ms = self._node, self._config.election_timeout_ms
        full = {id: peer for id, peer in self._peers.items() if peer.round and id not in node.configuration.witnesses}
        voter_sets, last = voter_sets_of(node.configuration), node.log.last_index
        if self._leader.witness_mode.degraded:
            fit = [id for id in full if full[id].match_index == last and node.now - full[id].heard_ms <= timeout_ms]
            is_needless = node.log.durable_index == last and is_quorum([node.id, *fit], voter_sets)
            self._require(not is_needless, "M8", "stays in degraded mode, although the full voters have caught up")
        else:
            grace_ms = (1 + 2 * self._config.quiescent_timeouts) * timeout_ms
            heard = [node.id, *(id for id in full if node.now - full[id].heard_ms <= grace_ms)]
            self._require(is_quorum(heard, voter_sets), "M8", "stays in normal mode with only {}", heard)

    # Sent messages

    def sent(self, receiver: str, message: wire.Message) -> None:
        peer = self._peers.get(receiver)
        if type(message) is wire.Heartbeat:
            self._require(message.commit >= self._first_index, "L5", "calls a state from before its term up to date")
            if message.pause_ms and not self._pause_ms:
                due = (message.round - 1, self._step.log_end[1])
                is_idle = all((each.round, each.match_index) == due for each in self._peers.values())
                self._require(is_idle, "L4", "becomes quiescent before every member has acknowledged everything")
            elif self._pause_ms and not message.pause_ms:
                self._since_ms = self._node.now
            self._pause_ms = message.pause_ms
        elif type(message) is wire.Append and peer is not None:
            self._check_append(receiver, peer, message)
        elif type(message) is wire.ReadReply:
            self._readers.discard(receiver)
            self._require(message.index >= self._first_index, "L1", "confirms a read before its term's first commit")
            self._require(self._may_serve, "M10", "confirms a read below the minimum feature level")
        elif type(message) is wire.SnapshotChunk and receiver not in self._configuration.witnesses and peer is not None:
            self._require(len(message.data) <= self._config.snapshot_chunk_bytes, "N2", "sends too large a chunk")
        elif type(message) is wire.TimeoutNow:
            self.succession.sent_timeout_now(receiver)
            self._sent_timeout_now = True
            is_ready = peer is not None and peer.match_index == message.last_index == self._node.log.last_index
            self._require(is_ready, "L3", "asks {} to take over before it has the whole log", receiver)

    def _check_repeat(self, receiver: str, append: Unanswered) -> None:
        """Check that the leader backs off, instead of flooding a follower that is only slow."""
        waited_ms = self._node.now - append.sent_ms
        append.sent_ms = self._node.now
        append.repeats += 1
        least_ms = min(append.repeats * self._config.heartbeat_interval_ms, self._config.election_timeout_ms)
        self._require(waited_ms >= least_ms, "R5", "repeats an append to {} after only {} ms", receiver, waited_ms)

    def _check_append(self, receiver: str, peer: Peer, message: wire.Append) -> None:
        node, config, entries = self._node, self._config, message.entries
        self._require(message.prev_index >= peer.match_index, "R5", "resends what {} has acknowledged", receiver)
        if self._leader.grace_ms > config.election_timeout_ms:
            self._require(self._leader.deadline == node.now, "L4", "wakes {} with an append, but stays quiet", receiver)
        if peer.hint_index is not None:
            is_skipped = message.prev_index <= max(peer.hint_index, peer.match_index)
            self._require(
                is_skipped, "R4", "ignores that the log of {} matches at most up to {}", receiver, peer.hint_index
            )
            peer.hint_index = None
        if not entries:
            return
        if peer.unanswered is None or peer.unanswered.prev_index != message.prev_index:
            peer.unanswered = Unanswered(message.prev_index, node.now)
        else:
            self._check_repeat(receiver, peer.unanswered)
        last, size_bytes = entries[-1].index, sum([entry.size_bytes for entry in entries])
        fits = len(entries) <= config.max_append_entries and size_bytes <= config.max_append_bytes
        self._require(fits or len(entries) == 1, "R6", "sends {} entries, {} bytes, at once", len(entries), size_bytes)
        ahead = [append for append in peer.in_flight if peer.match_index < append[0] <= message.prev_index]
        fits = len(ahead) < config.window_messages and sum([size for _, size in ahead]) < config.window_bytes
        self._require(fits, "R5", "exceeds the window of {}", receiver)
        peer.in_flight = [*ahead, (last, size_bytes)]
        if node.log.commit_index < min(last, self._first_index):
            self._require(node.configuration.votes(receiver), "E4", "lets the learner {} overtake the voters", receiver)
        witnesses = node.configuration.witnesses
        if receiver in witnesses:
            self._require(all(entry.kind != COMMAND for entry in entries), "M8", "sends commands to a witness")
            full = {id: each.match_index for id, each in self._peers.items() if id not in witnesses}
            full[node.id] = node.log.durable_index
            limit = max(full.values()) if self._leader.witness_mode.degraded else reached(full, node.configuration)
            self._require(last <= limit, "M8", "sends a witness entry {}, ahead of the full voters {}", last, full)
