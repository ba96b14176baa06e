"""The two steps of an election: a pre-vote, then the vote.

A pre-candidate changes no state, not even its own term. It becomes a candidate and increments the term only once a
majority would vote for it (thesis section 9.6), so a partitioned node rejoins without deposing the leader.
"""

from .messages import PreVoteRequest, VoteRequest
from .quorum import LOST, WON, tally
from .role import Role

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .messages import PreVoteReply, VoteReply
    from .node import Node


class PreVote:
    """One round of pre-votes.

    Attributes:
        campaign: a random id for this round. Unlike votes, pre-votes are not bound to a term, and a late reply to an
            earlier round must not count (contract E2).
        granted: whether each voter that has replied granted the pre-vote.
    """

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.campaign = node.prng.draw()
        self.granted = {node.id: True}

    def ask(self) -> None:
        """Send the pre-vote request to every voter that has not responded."""
        node = self._node
        request = PreVoteRequest(node.id, node.term + 1, self.campaign, node.log.last_index, node.log.last_term)
        for voter in node.other_voters:
            if voter not in self.granted:
                node.outbox.send(voter, request)

    @property
    def is_won(self) -> bool:
        return tally(self.granted, self._node.configuration.voter_sets) == WON


class PreCandidate(Role):
    """A node that knows of no leader and is checking whether it could win an election."""

    name = "pre-candidate"

    def __init__(self, node: "Node", now: int) -> None:
        Role.__init__(self, node)
        self.pre_vote = PreVote(node)
        self.deadline = now + node.eligibility.draw_timeout()

    def start(self, now: int) -> None:
        """Send pre-vote requests to the other voters; a sole voter wins immediately."""
        self.node.tracer.campaign_begun(self.node.term + 1, "pre-vote")
        self.pre_vote.ask()
        self._count(now)

    def on_vote_granted(self, now: int) -> None:
        """Step down: another node has started a real election, so let it win."""
        self.node.become_follower(self.node.term, None, now, "voted for another")

    def on_deadline(self, now: int) -> None:
        """Start a new pre-vote round, because no majority responded in time."""
        self.node.campaign(now)

    def on_pre_vote_reply(self, message: "PreVoteReply", now: int) -> None:
        """Count a reply to this pre-vote; adopt the higher term that a rejection may carry (contract E3, E4)."""
        if message.campaign != self.pre_vote.campaign:
            Role.on_pre_vote_reply(self, message, now)
            return
        if message.granted:
            self.pre_vote.granted[message.sender] = True
        elif message.term > self.node.term:
            self.node.become_follower(message.term, None, now)
            return
        else:
            self.pre_vote.granted[message.sender] = False
        self._count(now)

    def _count(self, now: int) -> None:
        # After losing a pre-vote, wait for the deadline: an immediate retry would get the same answers.
        if self.pre_vote.is_won and not self.node.eligibility.must_not_bootstrap:
            self.node.become_candidate(now)


GRACE_TIMEOUTS = 12
"""How many election timeouts a candidate waits for unresponsive voters: twice the time allowed for a slow disk."""


class Candidate(Role):
    """A node that requests votes in a new term. It campaigns only once per term, so the term identifies the campaign.

    Until a voter rejects it, the candidate resends its requests in the same term: a reply may be lost or delayed by a
    slow disk, and a new term would only give that disk more to write. A voter that grants its vote again also restarts
    its election timer.

    Args:
        transfer: whether this campaign is part of a leadership transfer (contract L3).
    """

    name = "candidate"

    def __init__(self, node: "Node", now: int, transfer: bool) -> None:
        Role.__init__(self, node)
        self.votes: "dict[str, bool]" = {}
        self.deadline = now + node.config.election_timeout_ms
        self._timeout_ms = node.eligibility.draw_timeout()  # how long to wait for the other votes after a rejection
        self._asked_ms: "int | None" = None  # when requests were first sent, after this node's vote became durable
        self._is_refused = False
        self._transfer = transfer
        self._incarnations = {node.id: node.identity.incarnation}  # incarnation of each voter that granted its vote

    def start(self, now: int) -> None:
        """Vote for this node and request votes, once this vote and the advertised log are durable.

        If a request were sent earlier, the node could crash and campaign again in the same term, with a shorter log
        than the one that the votes were granted for (contract E1).
        """
        self.node.tracer.campaign_begun(self.node.term, "transfer" if self._transfer else "vote")
        self._ask()

    def _ask(self) -> None:
        node = self.node
        request = VoteRequest(node.id, node.term, node.log.last_index, node.log.last_term, self._transfer)
        for voter in node.other_voters:
            node.outbox.send_when_durable(voter, request)

    def on_persisted(self, now: int) -> None:
        """Count this node's own vote once it is durable, as for any other voter."""
        if self._asked_ms is None and self.node.outbox.hard_state_is_durable:
            self._asked_ms = now
            self.votes[self.node.id] = True
            self._count(now)

    def on_deadline(self, now: int) -> None:
        """Resend the requests, or return to pre-votes after a split vote or a long time without a majority."""
        node = self.node
        timeout_ms = node.config.election_timeout_ms
        if self._asked_ms is None:
            self.deadline = now + timeout_ms  # the disk is still writing this node's vote
            return
        until = self._asked_ms + (self._grace_ms() if self._is_refused else GRACE_TIMEOUTS * timeout_ms)
        if now >= until:
            node.campaign(now)
            return
        self._ask()
        self.deadline = min(until, now + timeout_ms // 2)

    def _grace_ms(self) -> int:
        """Return how long to wait for more votes after a rejection, allowing time for voters to persist them."""
        return self._timeout_ms + 2 * self.node.eligibility.slowest_write_ms

    def on_vote_reply(self, message: "VoteReply", now: int) -> None:
        """Count each voter's first reply."""
        self.votes.setdefault(message.sender, message.granted)
        if message.granted:
            self._incarnations[message.sender] = message.incarnation
        elif self._asked_ms is not None:
            self._is_refused = True
            self.deadline = max(now, self._asked_ms + self._grace_ms())
        self._count(now)

    def _count(self, now: int) -> None:
        outcome = tally(self.votes, self.node.configuration.voter_sets)
        if outcome == WON:
            self.node.become_leader(now, self._incarnations)
        elif outcome == LOST:
            # This term cannot be won; wait for the winner or for the next timeout.
            self.node.become_follower(self.node.term, None, now, "a majority is out of reach")
