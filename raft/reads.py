"""Linearizable reads without log entries: ReadIndex and leases (thesis section 6.4).

A read is safe at the leader's commit index once the leader has confirmed that it still leads: a quorum has acknowledged
a heartbeat round that was *sent after the read arrived* (ReadIndex). A follower asks its leader for the read index.
With leases the leader need not confirm each read: every heartbeat response carries its voter's promise to elect nobody
else for a while, so until the promises of a quorum expire there is no other leader (thesis section 6.4.1).

No read is dropped silently. Each gets either an error or a read index, and may be served once that index is applied.
"""

from . import const
from .errors import REMOVED, ReadFailed, TooManyReads
from .messages import ReadReply, ReadRequest

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .leader import Leader
    from .messages import Heartbeat
    from .node import Node

GRACE_TIMEOUTS = 4  # read timeout, in election timeouts: enough for an election and another round
SUSPENDED_TIMEOUTS = 3  # longer than any election timer

UNCONFIRMED = "no leader confirmed it in time"
BEHIND = const("this node did not apply the entries committed before the read in time")


class Read:
    """One read by a client of this node.

    Attributes:
        ticket: identifies the read in its `Answer`.
        by_lease: whether the read may be served under a lease.
        deadline: when the read times out, in milliseconds.
        index: the read index: the read may be served once this is applied; None while unknown.
    """

    __slots__ = ("by_lease", "deadline", "index", "ticket")

    def __init__(self, ticket: int, by_lease: bool, deadline: int) -> None:
        self.ticket = ticket
        self.by_lease = by_lease
        self.deadline = deadline
        self.index: "int | None" = None


class Reads:
    """The pending reads of one node, whatever its role.

    Attributes:
        pending: the number of reads that have no answer yet.
        current_ms: when the state machine was last known to have all committed entries, None for never.
        served: how many reads were served after a quorum confirmed the leader.
        served_by_lease: how many reads were served under a lease.
    """

    def __init__(self, node: "Node") -> None:
        self._node = node
        self._fresh: "list[Read]" = []  # not yet submitted for confirmation
        self._asked: "list[Read]" = []  # awaiting confirmation by the leader or a quorum
        self._leased: "list[Read]" = []  # covered by the lease, while it holds
        self._confirmed: "list[Read]" = []  # waiting only for their index to be applied
        # Drawn at each start, so that a reply meant for an earlier run cannot confirm a read in this run.
        self._nonce = node.prng.draw()
        self._batch = 0
        self._asked_ms = 0
        self._wakes_leader = False  # whether to send a request even without reads
        self.current_ms: "int | None" = None
        # The commit index as of a heartbeat, kept until the state machine has applied it.
        self._expected: "tuple[int, int, int] | None" = None  # (index, time in milliseconds, leader's term)
        self._heard_round = (0, 0, 0)  # the last heartbeat round received: term, number, time
        self._suspended_ms = 0  # when this node last ran before its latest suspension
        self._backlog_until_ms = 0  # until when a message may be one that has waited since then
        self.pending = 0
        self.served = 0
        self.served_by_lease = 0

    def staleness_ms(self, now: int) -> "int | None":
        """Return how stale a local read may be; see `Node.staleness_ms`."""
        leader = self._node.leading
        if leader is not None:
            self.note_current(leader, now)
        return None if self.current_ms is None else now - self.current_ms

    def note_current(self, leader: "Leader", now: int) -> None:
        """Record when the leader's state machine was last up to date; this is unknown after it steps down."""
        log = self._node.log
        if leader.has_committed:
            # A newer leader may have committed more, but only after a quorum last acknowledged this leader.
            self._expect(log.commit_index, leader.quorum_heard_ms(now), log.last_term)

    def _expect(self, index: int, moment_ms: int, term: int) -> None:
        """Count the state machine as up to date as of `moment_ms`, once it has applied the entry at `index`."""
        if index <= self._node.log.readable_index:
            self._expected = None
            self._is_current_as_of(moment_ms)
        elif self._expected is None or self._expected[2] != term:
            self._expected = (index, moment_ms, term)

    def _is_current_as_of(self, moment_ms: int) -> None:
        if self.current_ms is None or moment_ms > self.current_ms:
            self.current_ms = moment_ms

    def add(self, by_lease: bool, now: int) -> int:
        """Accept a read and return its ticket.

        Raises:
            ReadFailed: this member was removed.
            TooManyReads: `Config.max_pending_reads` are pending already.
        """
        if self._node.identity.removal.is_removed:
            raise ReadFailed(REMOVED)
        config = self._node.config
        if self.pending >= config.max_pending_reads:
            raise TooManyReads(self.pending, config.max_pending_reads)
        self.pending += 1
        read = Read(self._node.draw_ticket(), by_lease, now + GRACE_TIMEOUTS * config.election_timeout_ms)
        leader = self._node.leading
        if by_lease and leader is not None and leader.lease_holds(now):
            read.index = self._node.log.commit_index
            self._leased.append(read)
        else:
            self._fresh.append(read)
        return read.ticket

    # Time

    @property
    def deadline(self) -> "int | None":
        """When the oldest read times out, or None if there are no reads. Each list is ordered oldest first."""
        oldest: "int | None" = None
        for reads in (self._fresh, self._asked, self._leased, self._confirmed):
            if reads and (oldest is None or reads[0].deadline < oldest):
                oldest = reads[0].deadline
        return oldest

    def give_up(self, now: int) -> None:
        """Fail the reads that have timed out."""
        if now < (self.deadline or 0):
            return
        self._fresh = self._given_up(self._fresh, now)
        self._asked = self._given_up(self._asked, now)
        self._leased = self._given_up(self._leased, now)
        self._confirmed = self._given_up(self._confirmed, now)

    def _given_up(self, reads: "list[Read]", now: int) -> "list[Read]":
        if not reads or reads[0].deadline > now:
            return reads
        for read in reads:
            if read.deadline <= now:
                reason = UNCONFIRMED if read.index is None else BEHIND
                self.pending -= 1
                self._node.answer(read.ticket, ReadFailed(reason), None)
        return [read for read in reads if read.deadline > now]

    def ask_again(self) -> None:
        """Resubmit the pending reads, because leadership may have changed before they were confirmed."""
        for read in self._leased:
            read.index = None
        self._fresh = sorted(self._leased + self._asked + self._fresh, key=lambda read: read.ticket)
        self._leased = []
        self._asked = []

    def note_idle(self, since_ms: int, now: int) -> None:
        """Record that this node has had no input since `since_ms`. If it was suspended, old messages are waiting."""
        config = self._node.config
        if now - since_ms > (SUSPENDED_TIMEOUTS + config.quiescent_timeouts) * config.election_timeout_ms:
            self._suspended_ms = since_ms
            self._backlog_until_ms = now + config.election_timeout_ms

    def heard_commit(self, message: "Heartbeat", now: int) -> None:
        """Record the commit index from a new heartbeat round, and the time at which it was known to be current.

        That time is the round's arrival, unless the leader announces a pause: it learns only after the pause whether it
        was still the leader (contract L4). It does know that all members acknowledged the previous round, so that
        round's time is used.
        """
        term, number, moment_ms = self._heard_round
        if term == message.term and number >= message.round:
            return  # a late heartbeat, which looks new to a follower that has campaigned in between
        arrived_ms = self._suspended_ms if now < self._backlog_until_ms else now
        self._heard_round = (message.term, message.round, arrived_ms)
        if not message.pause_ms:
            moment_ms = arrived_ms
        elif (term, number) != (message.term, message.round - 1):
            return  # this node has restarted since it acknowledged that round
        self._expect(message.commit, moment_ms, message.term)

    def applied(self, index: int) -> None:
        """Record that the state machine has applied the entries up to `index`."""
        if self._expected is not None and self._expected[0] <= index:
            # Under another leader, the entry at that index may have been committed much later.
            if self._expected[2] == self._node.term:
                self._is_current_as_of(self._expected[1])
            self._expected = None

    # Asking

    @property
    def are_fresh(self) -> bool:
        """Whether there are reads that were not yet submitted for confirmation."""
        return bool(self._fresh)

    def wake_leader(self) -> None:
        """Schedule a request to the leader, because any request wakes a quiescent leader (contract L4)."""
        self._wakes_leader = True

    def ask_leader(self, leader: str, now: int) -> None:
        """Request a read index for all new reads, one batch at a time; resend a request that seems lost."""
        node = self._node
        if self._asked:
            if now - self._asked_ms < node.config.retry_ms:
                return
        elif self._fresh or self._wakes_leader:
            self._asked = self._fresh
            self._fresh = []
            self._batch += 1
        else:
            return
        self._asked_ms = now
        self._wakes_leader = False
        node.outbox.send_in_term(leader, ReadRequest(node.id, node.term, self._nonce, self._batch))

    def on_reply(self, message: ReadReply) -> None:
        """Handle the leader's reply to the current batch."""
        if message.nonce == self._nonce and message.number == self._batch:
            self.confirm(self._asked, message.index)

    def ask_quorum(self) -> "list[Read]":
        """Return the new reads, to be confirmed by the heartbeat round that begins now."""
        fresh = self._fresh
        self._fresh = []
        self._asked += fresh
        return fresh

    def confirm(self, reads: "list[Read]", index: int) -> None:
        """Record that these reads may be served once `index` is applied."""
        for read in reads:
            read.index = index
        self._confirmed += [read for read in self._asked if read.index is not None]
        self._asked = [read for read in self._asked if read.index is None]

    # Serving

    @property
    def can_serve(self) -> bool:
        """Whether `serve` would answer a read."""
        if not self._confirmed and not self._leased:
            return False
        applied = self._node.log.readable_index
        return any(_is_due(read, applied) for read in self._confirmed + self._leased)

    def serve(self, now: int) -> None:
        """Answer the reads whose index is applied. A lease must hold *now*, not only when the read arrived (L2)."""
        applied = self._node.log.readable_index
        for read in self._confirmed:
            if _is_due(read, applied):
                self.served += 1
                self._node.tracer.read_served(read.ticket, applied, False)
                self.pending -= 1
                self._node.answer(read.ticket, None, read.index)
        self._confirmed = [read for read in self._confirmed if not _is_due(read, applied)]
        if not self._leased:
            return
        leader = self._node.leading
        if leader is None or not leader.lease_holds(now):
            self.ask_again()
        for read in self._leased:
            if _is_due(read, applied):
                self.served_by_lease += 1
                self._node.tracer.read_served(read.ticket, applied, True)
                self.pending -= 1
                self._node.answer(read.ticket, None, read.index)
        self._leased = [read for read in self._leased if not _is_due(read, applied)]


def _is_due(read: Read, applied_index: int) -> bool:
    return read.index is not None and read.index <= applied_index


def freshness_index(leader: "Leader") -> int:
    """Return the index that a state machine must have applied to be up to date.

    A leader that has not committed an entry in its term does not know how much its predecessors committed, but all of
    that precedes its first entry. If no quorum has responded recently, a successor may have committed more. In that
    case the result is the leader's next index: if that entry is ever committed, there was no successor.
    """
    log = leader.node.log
    now = leader.node.now
    if now - leader.quorum_heard_ms(now) >= leader.grace_ms:
        return log.last_index + 1
    return log.commit_index if leader.has_committed else leader.first_index


class Round:
    """A heartbeat round that confirms reads.

    Attributes:
        number: the round's number.
        index: the commit index when the round was sent.
        reads: the leader's own reads.
        requests: the requests of followers, as (follower, nonce, number).
    """

    __slots__ = ("index", "number", "reads", "requests")

    def __init__(self, number: int, index: int, reads: "list[Read]", requests: "list[tuple[str, int, int]]") -> None:
        self.number = number
        self.index = index
        self.reads = reads
        self.requests = requests


class ReadRounds:
    """The leader's side of ReadIndex: reads that arrive during a round wait and share the next one."""

    def __init__(self, leader: "Leader") -> None:
        self._leader = leader
        self._requests: "list[tuple[str, int, int]]" = []
        self._rounds: "list[Round]" = []

    def request(self, message: ReadRequest) -> None:
        """Accept a follower's request, which replaces that follower's earlier one."""
        self._requests = [request for request in self._requests if request[0] != message.sender]
        self._requests.append((message.sender, message.nonce, message.number))

    @property
    def wait(self) -> bool:
        """Whether any reads are waiting for a quorum's heartbeat responses."""
        return bool(self._rounds)

    @property
    def want_round(self) -> bool:
        """Whether pending reads need an extra heartbeat round.

        Always false before the first commit of the term: until then the leader does not know what its predecessors have
        committed (thesis section 6.4).
        """
        reads = self._leader.node.reads
        waiting = bool(self._requests) or (reads.pending > 0 and reads.are_fresh)
        return waiting and not self._rounds and self._leader.is_serving

    def round_sent(self, number: int) -> None:
        """Assign all waiting reads to the round that was just sent."""
        node = self._leader.node
        if self._leader.is_serving and (self._requests or node.reads.are_fresh):
            self._rounds.append(Round(number, node.log.commit_index, node.reads.ask_quorum(), self._requests))
            self._requests = []

    def echoed(self, number: int) -> None:
        """Answer the reads of every round up to this number, which a quorum has acknowledged."""
        node = self._leader.node
        while self._rounds and self._rounds[0].number <= number:
            done = self._rounds.pop(0)
            node.reads.confirm(done.reads, done.index)
            for follower, nonce, batch in done.requests:
                node.outbox.send(follower, ReadReply(node.id, node.term, nonce, batch, done.index))
