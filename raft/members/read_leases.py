"""Read leases, as the leader sees them (contract L6, ADR 0032). `lease_holder.py` has the other side.

A member with a lease lets its host read cache keys without asking anybody. Raft is unchanged: the leader delays only
the *reply* to a write of such a key, until each lease has ended or its holder has acknowledged the entry.

A lease ends within `LEASE_MS` of a heartbeat round that a quorum has acknowledged. No later leader can have been
elected before that round was sent, so a new leader knows that all earlier leases end within `LEASE_MS`.
"""

from ..entries import CONFIGURATION
from ..features import READ_LEASE_LEVEL
from ..machines.kv_cache import is_lease_of_cache_key, touched_by
from ..messages import Message, is_number
from ..quorum import reached

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..leader import Leader
    from ..log import Log
    from ..machines.kv import KeyValue
    from ..membership import Configuration
    from ..node import Node

LEASE_MS = 300  # not a setting: every member must assume the same of the leaders before it
RENEW_MS = 100

NO_EPOCH = 0  # to a leader, this stands for whatever lease a member may have from an earlier one

_FORMER_MEMBERS = ("", 0, NO_EPOCH)


class _LeaseMessage(Message):
    """Its `epoch` names one unbroken period in which the member marks the entries that it stores."""

    epoch: int

    def _body_problem(self) -> "str | None":
        return None if all(is_number(getattr(self, field)) for field in self.FIELDS[2:]) else "a field is no number"


class LeaseRequest(_LeaseMessage):
    """Asks the leader for a read lease.

    Attributes:
        asked_ms: the time, by the sender's clock.
    """

    __slots__ = FIELDS = ("sender", "term", "epoch", "asked_ms")
    handler = "on_lease_request"

    def __init__(self, sender: str, term: int, epoch: int, asked_ms: int) -> None:
        self.sender = sender
        self.term = term
        self.epoch = epoch
        self.asked_ms = asked_ms


class LeaseGrant(_LeaseMessage):
    """Answers a `LeaseRequest`, whose first fields it repeats. A refusal is silent.

    Attributes:
        duration_ms: for how long the leader waits for the holder, by the leader's clock.
        index: its commit index, which the holder must apply first.
        log_ms: its log time.
    """

    __slots__ = FIELDS = ("sender", "term", "epoch", "asked_ms", "duration_ms", "index", "log_ms")
    handler = "on_lease_grant"

    def __init__(
        self, sender: str, term: int, epoch: int, asked_ms: int, duration_ms: int, index: int, log_ms: int
    ) -> None:
        self.sender = sender
        self.term = term
        self.epoch = epoch
        self.asked_ms = asked_ms
        self.duration_ms = duration_ms
        self.index = index
        self.log_ms = log_ms


class LeaseRelease(_LeaseMessage):
    """Says that the sender's host has no lease from an earlier term, and will use none of this epoch again."""

    __slots__ = FIELDS = ("sender", "term", "epoch")
    handler = "on_lease_release"

    def __init__(self, sender: str, term: int, epoch: int) -> None:
        self.sender = sender
        self.term = term
        self.epoch = epoch


class _Grants:
    """The leases that may be in use during one leader's term. They outlive it, for the replies that it still holds.

    Attributes:
        until_ms: when the lease of each *holder* has certainly ended. That is a member, its incarnation and an epoch.
    """

    def __init__(self, leader: "Leader", now: int) -> None:
        self.leader = leader
        self.until_ms: "dict[tuple[str, int, int], int]" = {}
        self._owed: "dict[str, tuple[int, int]]" = {}  # the commit index and the time at each member's last request
        node = leader.node
        configuration = node.configuration
        if configuration.feature_level >= READ_LEASE_LEVEL:  # or that level was never committed
            for member in configuration.members:
                if member != node.id and member not in configuration.witnesses:
                    self.until_ms[self.holder(member, NO_EPOCH)] = now + LEASE_MS + 1
            if _may_have_lost_member(node.log):
                self.until_ms[_FORMER_MEMBERS] = now + LEASE_MS + 1

    def holder(self, member: str, epoch: int) -> "tuple[str, int, int]":
        return member, self.leader.node.configuration.incarnations.get(member, 0), epoch

    def grant(self, request: LeaseRequest, now: int) -> "LeaseGrant | None":
        leader = self.leader
        node = leader.node
        log = node.log
        member = request.sender
        leader.wake(now)
        if node.config.heartbeat_interval_ms > RENEW_MS:
            leader.beat(now)  # for the next request
        duration_ms = LEASE_MS - self._unconfirmed_ms(now)
        if duration_ms <= 0 or not (self._is_settled(member) and self._keeps_up(member, now)):
            return None
        if member != node.id:  # which marks an entry long before it is committed
            holder = self.holder(member, request.epoch)
            self._forget_ended(now)
            self.until_ms[holder] = max(self.until_ms.get(holder, 0), now + duration_ms + 1)
        return LeaseGrant(
            node.id, node.term, request.epoch, request.asked_ms, duration_ms, log.commit_index, leader.log_time_ms(now)
        )

    def _unconfirmed_ms(self, now: int) -> int:
        """Return for how long another leader may have existed, by the fastest clock."""
        node = self.leader.node
        progress = self.leader.progress
        sent_ms = {id: progress[id].heard_ms if progress[id].echoed_round else -LEASE_MS for id in sorted(progress)}
        sent_ms[node.id] = now
        drift = node.config.max_clock_drift_ppm
        age_ms = now + 1 - reached(sent_ms, node.configuration.voter_sets)
        return age_ms * (1_000_000 + drift) // (1_000_000 - drift) + 1

    def _is_settled(self, member: str) -> bool:
        """Whether every later leader will know a member, or know that it was removed after this moment."""
        log = self.leader.node.log
        identity = self.holder(member, NO_EPOCH)[:2]
        return all(identity in _identities(each) for each in log.configurations.since(log.commit_index))

    def _keeps_up(self, member: str, now: int) -> bool:
        """Whether a member has all that was committed at its last request. One that lags would delay every write."""
        commit_index = self.leader.node.log.commit_index
        owed, asked_ms = self._owed.get(member, (commit_index, now))
        self._owed[member] = commit_index, now
        return self.leader.match_of(member) >= (owed if now - asked_ms < LEASE_MS else commit_index)

    def _forget_ended(self, now: int) -> None:
        for holder in sorted(self.until_ms):
            if self.until_ms[holder] <= now:
                del self.until_ms[holder]

    def may_miss(self, holder: "tuple[str, int, int]", index: int) -> bool:
        """Whether a holder may still read, without having marked the entries up to an index."""
        member, _, epoch = holder
        progress = self.leader.progress.get(member)
        has_marked = progress is not None and progress.match_index >= index and holder == self.holder(member, epoch)
        return not has_marked and holder in self.until_ms


def _identities(configuration: "Configuration") -> "list[tuple[str, int]]":
    return [(member, configuration.incarnations.get(member, 0)) for member in configuration.members]


def _may_have_lost_member(log: "Log") -> bool:
    """Whether a member may have been removed or replaced within a lease's time. Log time never runs too fast."""
    index = log.last_index
    while index and log.stamp_at(index) >= log.last_stamp_ms - LEASE_MS - 1:
        if index == log.base_index:
            return True
        if log.entry(index).kind == CONFIGURATION:
            before, after = log.configurations.at(index - 1), log.configurations.at(index)
            is_forgotten = before is after
            if is_forgotten or any(each not in _identities(after) for each in _identities(before)):
                return True
        index -= 1
    return False


class _HeldReply:
    """The results of some commands of a proposal, which wait for the leases that existed when they were applied.

    A later lease has an index that covers them.
    """

    def __init__(self, grants: _Grants, proposal, answers, start: int) -> None:
        self._grants = grants
        self._index = grants.leader.node.log.commit_index
        self._until_ms = [(holder, grants.until_ms[holder]) for holder in sorted(grants.until_ms)]
        self._proposal = proposal
        self._answers = answers
        self._start = start

    def due_ms(self) -> int:
        """Return when the reply may be sent, unless acknowledgements come first."""
        return max([0] + [ms for holder, ms in self._until_ms if self._grants.may_miss(holder, self._index)])

    def send(self, error: "Exception | None") -> None:
        answers = self._answers
        self._proposal.settle(error, answers if error is None else None, self._start, self._start + len(answers))


class _CacheProposal:
    """Stands in for a proposal that writes cache keys. Its other commands are answered at once."""

    def __init__(self, proposal, is_held: "list[bool]", grants: _Grants, held: "list[_HeldReply]") -> None:
        self.commands = proposal.commands
        self._proposal = proposal
        self._is_held = is_held
        self._grants = grants
        self._held = held

    def settle(self, error, answers, start: int, stop: int) -> None:
        if error is not None or not self._grants.until_ms:
            self._proposal.settle(error, answers, start, stop)
            return
        first = start
        for end in range(start + 1, stop + 1):
            if end == stop or self._is_held[end] != self._is_held[first]:
                run = answers[first - start : end - start]
                if self._is_held[first]:
                    self._held.append(_HeldReply(self._grants, self._proposal, run, first))
                else:
                    self._proposal.settle(None, run, first, end)
                first = end


def may_use_leases(node: "Node") -> bool:
    """Whether a member may grant or take a lease. An earlier release would hold no replies."""
    is_serving = not (node.is_held() or node.yield_reason or node.identity.removal.is_removed)
    return is_serving and node.features.level >= READ_LEASE_LEVEL


class LeaseGrantor:
    """Grants read leases while its member leads, and holds the replies that must wait for them.

    Args:
        clock: the node's own. A batch's time will not do for a promise, since the batch may have been paused.
        store: the key-value store; None if the member has none.

    Attributes:
        leader: the role for which `follow_role` was last called.
        held: the replies that wait, oldest first. While there are any, `send_replies` must be called after each batch.
    """

    def __init__(self, node: "Node", clock, store: "KeyValue | None") -> None:
        self.leader: "Leader | None" = None
        self.held: "list[_HeldReply]" = []
        self._node = node
        self._clock = clock
        self._store = store
        self._grants: "_Grants | None" = None
        node.extensions[LeaseRequest] = node.extensions[LeaseRelease] = self

    def follow_role(self) -> None:
        """Begin or end a term as leader. Call this in the batch of an election."""
        leader = self._node.leading
        if leader is not self.leader:
            self.leader = leader
            self._grants = None if leader is None or self._store is None else _Grants(leader, self.now_ms())

    def now_ms(self) -> int:
        now: int = self._clock.now_ms()
        return max(now, self._node.now)

    # Writes

    def guard(self, proposal):
        """Return a proposal that is about to be appended, or a stand-in that holds the replies to its cache writes."""
        self.follow_role()
        store = self._store
        if self._grants is None or store is None:
            return proposal
        is_held = [
            bool(touched_by(data, store)) or is_lease_of_cache_key(data, store, self._unapplied(proposal))
            for data in proposal.commands
        ]
        return _CacheProposal(proposal, is_held, self._grants, self.held) if any(is_held) else proposal

    def _unapplied(self, proposal):
        log = self._node.log
        for index in range(log.applied_index + 1, log.last_index + 1):
            yield log.entry(index).data
        yield from proposal.commands

    def send_replies(self, now: int) -> "int | None":
        """Send the replies that no lease holds up any longer; return when the next one is due, if any."""
        while self.held:
            due_ms = self.held[0].due_ms()
            if due_ms > now:
                return due_ms
            self.held.pop(0).send(None)
        return None

    def abandon(self, error: Exception) -> None:
        """Fail the held replies, because the node stops. Their clients try again, and the next leader holds those."""
        while self.held:
            self.held.pop(0).send(error)

    # Leases

    def grant(self, request: LeaseRequest) -> "LeaseGrant | None":
        """Answer a request of a follower, or of this member's own host."""
        self.follow_role()
        if self._grants is None or not (self._grants.leader.is_serving and may_use_leases(self._node)):
            return None
        return self._grants.grant(request, self.now_ms())

    def on_lease_request(self, request: LeaseRequest, now: int) -> None:
        grant = self.grant(request)
        if grant is not None:
            self._node.outbox.send(request.sender, grant)

    def on_lease_release(self, release: LeaseRelease, now: int) -> None:
        self.follow_role()
        if self._grants is not None:
            for epoch in (NO_EPOCH, release.epoch):
                self._grants.until_ms.pop(self._grants.holder(release.sender, epoch), None)
