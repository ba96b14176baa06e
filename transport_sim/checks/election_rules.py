"""The rules of voting, campaigning, the election timer and lease promises; see `rules.py`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from quorate.raft import messages as wire
from quorate.raft.candidate import Candidate, PreCandidate
from quorate.raft.follower import Follower
from quorate.raft.members.leader_loss import MemberDown

from .ages import UNNOTICED_TIMEOUTS
from .quorums import is_quorum, voter_sets_of
from .step import Step


class ElectionRules:
    """Checks one node's part in elections. The `on_` methods run after the node has handled the message."""

    def __init__(self, step: Step) -> None:
        self._step = step
        self._require = step.require
        self._node = node = step.node
        self._timeout_ms = node.config.election_timeout_ms
        self._max_quiet_ms = 2 * node.config.quiescent_timeouts * self._timeout_ms
        self._started_ms = node.now
        self._promised_ms = node.now + node.config.lease_promise_ms if node.term else 0
        self._heard_ms = 0  # the last contact with a leader
        self._regained_ms = 0  # the last one that ended a long silence
        self.sticky_ms = 0  # until when that contact, or a leader's with its quorum, rules out elections
        self._round = (0, 0)  # the newest heartbeat, by term and round
        self._transfer_term = 0  # the last term in which the node was asked to take over
        self._marked_term = 0  # the last term in which it campaigned for that reason
        self._replies: dict[str, bool] = {}  # to the current campaign
        self._is_rejected = False  # whether a voter has rejected that
        self._requests_ms: list[int] = []  # when its vote requests were sent
        self._rival_term = 0  # the highest for which the node may have granted a pre-vote
        self._yields_until_ms = 0  # the longest that it may wait for a rival's votes to be stored
        self._pre_votes: defaultdict[tuple[str, int], list[tuple[str, str] | None]] = defaultdict(list)
        self._silent = set(node.configuration.members) - {node.id}  # these two matter only before bootstrap
        self._refusing: set[str] = set()
        self._probe: int | None = None  # the campaign number with which it asks whether a cluster exists
        self._consents = dict.fromkeys(self._silent, False)  # each peer's last answer to that

    def bootstrapped(self) -> None:
        """From now on, the node asks the other initial members whether a cluster exists (M12)."""
        node = self._node
        self._started_ms = node.now
        self._silent = set(node.configuration.members) - {node.id}
        self._refusing.clear()
        self._consents = dict.fromkeys(self._silent, False)

    # Contact with the leader

    def heard_leader(self, message: wire.Message) -> None:
        now, role = self._node.now, self._node.role
        self._require(type(role) is Follower and role.leader == message.sender, "E7", "does not follow its leader")
        if now - self._heard_ms > UNNOTICED_TIMEOUTS * self._timeout_ms:
            self._regained_ms = now
        self._heard_ms, self.sticky_ms = now, now + self._timeout_ms
        self._require(role.hears_leader(self.sticky_ms - 1), "E6", "would help to depose a leader that it hears")
        if self._step.owed:  # it takes back the pre-votes that wait for the disk
            self._step.owed = {key: why for key, why in self._step.owed.items() if key[1] is not wire.PreVoteReply}
        self._check_timer_restarted()

    def on_heartbeat(self, message: wire.Heartbeat) -> None:
        node = self._node
        self._promised_ms = node.now + node.config.lease_promise_ms
        self._require(self._step.kept_log(), "R2", "changes its log or its commit index without an append")
        self._step.owed[message.sender, wire.HeartbeatEcho] = "E11"
        if node.snapshots.restoring is not None:
            self._step.owed[message.sender, wire.SnapshotReceived] = "N7"
        if node.role.deadline is None:
            self._require(not node.identity.cluster, "M13", "would never ask whether it has been removed")
        if (message.term, message.round) > self._round:
            self._round = (message.term, message.round)
            if message.pause_ms:
                self._check_timer_restarted(2 * message.pause_ms)
            elif message.commit <= node.log.readable_index and node.now >= self._regained_ms + self._timeout_ms:
                self._require(node.staleness_ms(node.now) == 0, "L5", "has applied everything, but counts as stale")

    def on_member_down(self, message: MemberDown, step: Step) -> None:
        role = self._node.role
        if type(role) is Follower and role.leader == message.member:
            self.sticky_ms = self._heard_ms + 2 * self._node.config.heartbeat_interval_ms
            self._require(not role.hears_leader(self.sticky_ms), "E13", "keeps waiting for a leader that has exited")
        else:
            self._require(step.changed_nothing(), "E13", "reacts to the exit of a member that is not its leader")

    def is_quiescent(self) -> bool:
        """Whether the node is a follower that would wait longer than an election timeout for its leader."""
        role = self._node.role
        return type(role) is Follower and role.hears_leader(self._heard_ms + self._timeout_ms)

    def check_awake(self) -> None:
        """Check a follower that was quiescent when it received a proposal or a pre-vote request."""
        node = self._node
        if not node.identity.removal.is_removed:
            self._require(not self.is_quiescent(), "L4", "stays quiescent, although its leader may be gone")
            if node.role.leader is not None and not node.reads._asked:  # a request in flight wakes the leader too
                self._step.owed[node.role.leader, wire.ReadRequest] = "L4"

    def _check_timer_restarted(self, quiet_ms: int = 0) -> None:
        node = self._node
        if node.role.deadline is None:
            self._require(not node.eligibility.may_campaign, "E7", "has no election timer")
            return
        left_ms = node.role.deadline - node.now
        is_fresh = self._timeout_ms + quiet_ms <= left_ms <= 5 * self._timeout_ms + self._max_quiet_ms
        self._require(is_fresh, "E7", "must restart its election timer, but it expires in {} ms", left_ms)

    def _check_deference(self, drawn_ms: int) -> None:
        """Check that a new election timeout lets the voters go first that have a higher priority, or free space."""
        node, members = self._node, self._node.configuration
        ahead = sum(members.priority(id) > members.priority(node.id) for id in members.voters)
        least_ms = self._timeout_ms * (2 if node.disk_space.is_full else 1)
        least_ms += self._timeout_ms * ahead // len(members.voters)
        self._require(0 <= drawn_ms - least_ms < self._timeout_ms, "E12", "draws a timeout of {} ms", drawn_ms)

    # Voting

    def _objection(self, is_sticky: bool = True) -> tuple[str, str] | None:
        """Return the promise that forbids the node to help elect anyone now, and why; None if none does."""
        node = self._node
        if is_sticky and node.now < self.sticky_ms:
            return "E6", "while still in contact with its leader"
        if node.now < self._promised_ms:
            return "L2", "before its lease promise has expired"
        is_asking = self._silent and node.now < self._started_ms + 3 * self._timeout_ms
        if node.eligibility.bootstrapper is not None and (is_asking or self._refusing):
            return "M12", "although it may have lost its disk"
        return None

    def _forbid(self, action: str, objection: tuple[str, str] | None) -> None:
        if objection is not None:
            self._require(False, objection[0], "{} {}", action, objection[1])

    def _is_free(self) -> bool:
        """Whether the node certainly has no reason to stay out of an election."""
        node = self._node
        is_alone = self._step.role.leader is None or node.now >= self.sticky_ms + self._max_quiet_ms
        is_bootstrapped = bool(node.configuration.cluster)
        return is_alone and is_bootstrapped and self._step.role.name != "leader" and node.now >= self._promised_ms

    def on_pre_vote_request(self, message: wire.PreVoteRequest) -> None:
        node, step = self._node, self._step
        woke = self._max_quiet_ms and (node.vote, node.role) == (step.vote, step.role)
        self._require(step.changed_nothing() or woke, "E3", "changes its state or its election timer for a pre-vote")
        term, index = step.log_end
        ranks_by_term = node.log.is_up_to_date(index - 1, term + 1) and not node.log.is_up_to_date(index + 1, term - 1)
        self._require(ranks_by_term, "S4", "would prefer a longer log to one with a later term")
        if step.vote not in (None, node.id, message.sender) and not node.outbox.hard_state_is_durable:
            return  # it must stay silent, so that the election in progress can finish
        objection = self._objection()
        if message.term <= step.term or (message.last_term, message.last_index) < step.log_end:
            objection = "E3", "to a candidate whose term or log is behind its own"
        objections = self._pre_votes[message.sender, message.campaign]  # a reply may answer any copy of the request
        objections.append(objection)
        if not self._is_free():
            objections.append(objection or ("E6", "while it may have a leader"))
        step.owed[message.sender, wire.PreVoteReply] = "E5"
        if objection is None:
            self._met_rival(must_yield=message.term > self._rival_term and self._is_free())
            self._rival_term = max(self._rival_term, message.term)
        self._check_eager()

    def _met_rival(self, must_yield: bool) -> None:
        node = self._node
        latency_ms = min(node.log.writes.slowest_ms, 5 * self._timeout_ms)
        self._yields_until_ms = max(self._yields_until_ms, node.now + 2 * latency_ms)
        if must_yield and latency_ms and node.eligibility.bootstrapper is None:
            waits = node.eligibility.must_wait_until(node.now + latency_ms) is not None
            self._require(waits, "E7", "would campaign before its rival can have stored its own vote")

    def _check_eager(self) -> None:
        """Check that a fit node would wait for nothing but its promise, a rival, and its turn after those."""
        node, members = self._node, self._node.configuration
        if node.eligibility.bootstrapper or node.snapshots.restoring or self._step.is_disk_stalled():
            return
        until_ms = node.eligibility.must_wait_until(node.now)
        if until_ms is None:
            return
        free_ms = max(self._promised_ms, self._yields_until_ms)
        self._require(node.now < free_ms, "E7", "would put off a campaign without a reason")
        rivals = {id for id in members.voters if members.may_lead(id) and id != node.role.leader}
        turn = sorted({node.id, *rivals}, key=lambda id: (-members.priority(id), id)).index(node.id)
        interval_ms = node.config.heartbeat_interval_ms
        is_in_turn = max(node.now, self._promised_ms) <= until_ms - turn * interval_ms < free_ms + interval_ms
        self._require(is_in_turn, "E13", "would campaign out of turn, at {} ms", until_ms)

    def on_vote_request(self, message: wire.VoteRequest) -> None:
        node, step = self._node, self._step
        is_new_term = message.term > step.term
        is_up_to_date = (message.last_term, message.last_index) >= step.log_end
        configuration = node.configuration
        is_bound = configuration.incarnations.get(message.sender) == message.incarnation
        is_marked = message.transfer and message.sender in configuration.voters
        if node.term > step.term and not is_marked:
            self._forbid(f"adopts a candidate's term {node.term}", self._objection())
        if node.vote is not None and (node.term, node.vote) != (step.term, step.vote):
            self._require(is_new_term or step.vote is None, "E1", "votes twice in term {}", node.term)
            self._require(is_up_to_date, "S4", "votes for a log that ends before its (term, index) {}", step.log_end)
            self._forbid("votes", None if message.transfer else self._objection(is_sticky=False))
            self._require(type(node.role) is Follower, "E7", "campaigns against the candidate that it has voted for")
            self._check_timer_restarted()
        elif type(step.role) is type(node.role) is Follower and node.vote != message.sender:
            is_kept = node.role.timer_start_ms == step.role.timer_start_ms
            self._require(is_kept if node.term > step.term else step.changed_nothing(), "E7", "restarts its timer")
        if self._is_free() or (is_marked and is_bound):
            self._require(node.term == message.term, "E5", "ignores a candidate without a reason")
            if is_up_to_date and (is_new_term or (step.vote is None and step.role.leader is None)):
                self._require(node.vote == message.sender, "E5", "withholds its vote without a reason")
            if is_up_to_date or node.vote != message.sender:
                step.owed[message.sender, wire.VoteReply] = "E2"

    def on_refusal(self, message: wire.WrongIncarnation | wire.NotMember) -> None:
        node = self._node
        if message.bound == node.identity.incarnation:
            return
        self._refusing.add(message.sender)
        self._consents[message.sender] = False
        if node.eligibility.bootstrapper is not None:
            abstains = type(node.role) is Follower and node.eligibility.may_have_lost_disk
            self._require(abstains, "M12", "stays in the election, although a peer rejects its disk")
            self._require(node.eligibility.bootstrapper.deadline is not None, "M12", "will never ask that peer again")
        elif type(message) is wire.NotMember and message.cluster == node.identity.cluster != 0:
            is_current = (message.commit_term, message.commit_index) >= self._step.log_end
            is_idle = (node.role.name, node.role.leader, node.role.deadline) == ("follower", None, None)
            self._require(is_idle or not is_current, "M13", "stays active, although it has learned of its removal")

    # Campaigning

    def _is_elected_by(self, voters: Iterable[str]) -> bool:
        return is_quorum({self._node.id, *voters}, voter_sets_of(self._node.configuration))

    def on_timeout_now(self, message: wire.TimeoutNow) -> None:
        node, role = self._node, self._step.role
        if type(role) is Follower and self._step.log_end[1] >= message.last_index and node.snapshots.restoring is None:
            self._transfer_term = message.term
        if type(role) is Follower and role.pre_vote is not None:
            self._require(self._transfer_term >= self._step.term, "L3", "obeys without the leader's log and state")
        if type(role) is not Follower or role.leader != message.sender:
            return
        if node.disk_space.is_full:
            self._step.owed[message.sender, wire.NoRoom] = "D2"
        elif self._step.log_end[1] >= message.last_index and node.snapshots.restoring is None:
            has_reason = self._step.is_disk_stalled() or not node.eligibility.may_campaign
            self._require(has_reason or role.pre_vote is not None, "L3", "does not try to take over")

    def on_pre_vote_reply(self, message: wire.PreVoteReply) -> None:
        node, step = self._node, self._step
        self._silent.discard(message.sender)
        self._refusing.discard(message.sender)
        if message.campaign == self._probe and (bootstrapper := node.eligibility.bootstrapper):
            self._consents[message.sender] = True
            is_done = bootstrapper.is_free and bootstrapper.deadline is None
            self._require(is_done or not all(self._consents.values()), "M12", "waits, although every peer consents")
        pre_vote = getattr(step.role, "pre_vote", None)
        if pre_vote is None or pre_vote.campaign != message.campaign:
            self._require(step.changed_nothing(), "E2", "counts a reply to another campaign")
        elif type(step.role) is Follower:
            self._replies[message.sender] = True  # in a transfer, any reply shows a working link
        elif message.term > step.term and not message.granted:
            self._require(node.term == message.term and node.vote is None, "E4", "ignores the term of a rejection")
        else:
            self._replies[message.sender] = message.granted
            has_won = self._is_elected_by(filter(self._replies.get, self._replies))
            self._require(has_won == (node.term > step.term), "E3", "miscounts the pre-votes {}", self._replies)

    def on_vote_reply(self, message: wire.VoteReply) -> None:
        node, role, replies = self._node, self._step.role, self._replies
        if type(role) is not Candidate or message.term != self._step.term:
            return
        replies.setdefault(message.sender, message.granted)
        if self._requests_ms and not message.granted:
            self._is_rejected = True
        if node.id in role.votes:  # its own vote is durable
            can_win = self._is_elected_by(id for id in node.configuration.members if replies.get(id, True))
            has_won = self._is_elected_by(filter(replies.get, replies))
            due = "leader" if has_won else "candidate" if can_win else "follower"
            is_right = node.role.name == due and role.votes == {node.id: True, **replies}
            self._require(is_right, "E2", "miscounts the votes {}, and is {}", replies, node.role.name)

    def check_candidate(self) -> None:
        """Check that a candidate with an idle disk asks again while it may win, and gives up in the end."""
        node = self._node
        if not (self._requests_ms and node.other_voters):
            return
        if self._is_rejected:
            limit_ms = 5 * self._timeout_ms + 3 * node.log.writes.slowest_ms
        else:
            limit_ms = 20 * self._timeout_ms
            self._require(node.now - self._requests_ms[-1] <= self._timeout_ms, "E5", "does not ask for votes again")
        self._require(node.now - self._requests_ms[0] <= limit_ms, "E4", "stays a candidate for over {} ms", limit_ms)

    def role_changed(self, has_term: bool) -> None:
        """Check a new role. `has_term` is whether the input, if it is a message, is one that may raise the term."""
        node, step = self._node, self._step
        if type(node.role) is PreCandidate:
            self._forbid("campaigns", self._objection())
            self._require(node.snapshots.restoring is None, "N7", "campaigns while its state machine is being restored")
            self._require(not step.is_disk_stalled(), "D4", "campaigns while its disk is stalled")
            self._require(step.deadline is not None and node.now >= step.deadline, "E7", "campaigns before its timeout")
            if type(step.role) is Candidate and self._requests_ms:
                waited_ms = node.now - self._requests_ms[0]
                least_ms = self._timeout_ms * (1 if self._is_rejected else 5)
                self._require(waited_ms >= least_ms, "D4", "leaves its voters only {} ms to store a vote", waited_ms)
        if node.term > step.term and node.vote == node.id:
            has_quorum = self._is_elected_by(filter(self._replies.get, self._replies))
            self._require(has_quorum, "L3", "raises its term for a campaign, but reaches only {}", self._replies)
            if type(step.role) is Follower and step.message is not None:
                self._marked_term = node.term
        elif node.term > step.term:
            has_term = has_term or (type(step.message) is wire.PreVoteReply and not step.message.granted)
            self._require(has_term and getattr(step.message, "term", 0) == node.term, "E3", "raises its term")
            if step.role.leader is not None and node.role.leader is None:
                self._met_rival(must_yield=True)
        self._check_eager()
        # A candidate that times out and must not campaign yet waits for its slot instead.
        steps_down = type(step.role) is not Follower and (step.message is not None or step.role.name == "leader")
        if type(node.role) is PreCandidate or (type(node.role) is Follower and steps_down):
            self._check_timer_restarted()
        if type(node.role) is Follower and steps_down and type(step.message) in (wire.Heartbeat, wire.VoteRequest):
            self._check_deference(node.role.timeout_ms)
        self._replies = {}
        self._is_rejected = False
        self._requests_ms = []
        if type(node.role) is not Follower or node.role.leader is None:
            self.sticky_ms = 0

    def sent(self, receiver: str, message: wire.Message) -> None:
        if type(message) is wire.VoteRequest:
            if message.term == self._node.term:
                self._requests_ms.append(self._node.now)
            is_right = message.term < self._marked_term or message.transfer == (message.term == self._marked_term)
            self._require(is_right, "L3", "must mark the vote requests of a transfer, and no others: {}", message)
        elif type(message) is wire.PreVoteRequest:
            self._require(receiver != self._node.id, "E3", "asks itself for a pre-vote")
            if self._probe is None and self._node.eligibility.may_have_lost_disk:
                self._probe = message.campaign
            is_needless = message.campaign == self._probe and self._consents.get(receiver)
            self._require(not is_needless, "M12", "asks {} again, which has consented to a bootstrap", receiver)
        elif type(message) is wire.PreVoteReply:
            objections = self._pre_votes[receiver, message.campaign]
            self._require(objections, "E3", "answers a pre-vote that {} has not requested", receiver)
            self._require(message.granted or any(objections), "E5", "denies {} a pre-vote without a reason", receiver)
            self._forbid("grants a pre-vote", objections[-1] if message.granted and all(objections) else None)
