"""Checks that a member never forgets or contradicts what it has told others (contract S10).

The record of a member lasts as long as its disk. It holds what the member's messages and answers have implied, not what
the member has written, so it also shows a fact that was never stored, or that is stored and then read wrongly.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from quorate.raft import messages as wire
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .committed import CommittedLog

# A pre-vote request names a term that its sender has not entered, and a refusal binds nobody.
_WITH_OWN_TERM = frozenset(wire.MESSAGES) - {wire.PreVoteRequest, *wire.REFUSALS}
_FROM_LEADER = frozenset((wire.Append, wire.Heartbeat, wire.SnapshotChunk, wire.TimeoutNow, wire.ReadReply))


@dataclass(slots=True)
class _Claim:
    """A member's word that it holds a log up to `index`. Only a leader after `term` may replace those entries."""

    term: int
    chain: Sequence[int]
    index: int


@dataclass(slots=True)
class _Record:
    """What one disk's member has told others."""

    term: int = 0
    vote: str | None = None  # in `term`
    term_at_start: int = 0  # `term` when the member last started
    cluster: int = 0
    claims: dict[tuple[str, int], _Claim] = field(default_factory=dict)  # by verb and term
    committed: int = 0  # the last entry that it has called committed, or has answered a client from
    reported: int = 0  # the commit index in its last heartbeat response since it started
    promised_us: int = 0  # until when it elects nobody, in true time
    promised_term: int = 0  # of the leader that has this promise
    # What it has been told, as far as that gives its own words their meaning:
    rounds_us: dict[tuple[int, int], int] = field(default_factory=dict)  # first arrivals, by term and round
    transfer_terms: set[int] = field(default_factory=set)  # their elections are exempt from promises


class Statements:
    """Keeps the record of each member of a cluster. `leaders` has the log of each term's leader, as chains."""

    def __init__(self, log: CommittedLog, leaders: Mapping[int, Sequence[int]]) -> None:
        self._log = log
        self._leaders = leaders
        self._records: defaultdict[tuple[str, int], _Record] = defaultdict(_Record)

    def _record(self, host: Host) -> _Record:
        return self._records[host.id, host.disk.incarnation]

    # Messages and answers

    def delivered(self, host: Host, message: wire.Message) -> None:
        if type(message) is wire.Heartbeat:
            self._record(host).rounds_us.setdefault((message.term, message.round), host.clock.true_us)
        elif type(message) is wire.VoteRequest and message.transfer:
            self._record(host).transfer_terms.add(message.term)

    def sent(self, host: Host, receiver: str, message: wire.Message) -> None:
        """Compare a message with the sender's record, and add what it implies."""
        if message.incarnation != host.disk.incarnation:
            raise _contradiction(host, message, f"its disk has the incarnation {host.disk.incarnation:x}")
        record = self._records[host.id, message.incarnation]
        if message.cluster != record.cluster and message.cluster:
            if record.cluster:
                raise _contradiction(host, message, f"it has named the cluster {record.cluster:x}")
            record.cluster = message.cluster
        if message.term != record.term and type(message) in _WITH_OWN_TERM:
            if message.term < record.term:
                raise _contradiction(host, message, f"it has announced term {record.term}")
            record.term = message.term
            record.vote = None

        if type(message) in _FROM_LEADER:
            if record.vote not in (None, host.id) or message.term <= record.term_at_start:
                raise _contradiction(host, message, "it has voted for another member in that term, or has restarted")
            record.vote = host.id
        elif type(message) is wire.HeartbeatEcho:
            self._on_heartbeat_response(host, record, message)
        elif type(message) is wire.VoteRequest:
            if message.transfer:
                record.transfer_terms.add(message.term)
            self._on_vote(host, record, host.id, message)
            self._check_log_end(host, record, message)
        elif type(message) is wire.PreVoteRequest:
            self._check_log_end(host, record, message)
        elif type(message) is wire.VoteReply and message.granted:
            self._on_vote(host, record, receiver, message)

    def acknowledged(self, host: Host, term: int, index: int) -> None:
        """Record that a member has acknowledged the log of a term's leader, by entries or by snapshot."""
        claims = self._record(host).claims
        claim = claims.get(("acknowledged", term))
        if claim is None:
            claims["acknowledged", term] = _Claim(term, self._leaders[term], index)
        elif index > claim.index:
            claim.index = index

    def advertised(self, host: Host, term: int, chain: Sequence[int]) -> None:
        """Record the log with which a member has asked for votes. The winner of that very term may replace it."""
        self._record(host).claims["advertised", term] = _Claim(term - 1, chain, len(chain) - 1)

    def answered(self, host: Host) -> None:
        """Record a result for a client, which may show any entry that the member could apply by then."""
        record = self._record(host)
        record.committed = max(record.committed, host.node.log.appliable_index)

    def _on_heartbeat_response(self, host: Host, record: _Record, message: wire.HeartbeatEcho) -> None:
        if message.commit < record.reported:
            raise _contradiction(host, message, f"it has called entry {record.reported} committed")
        record.reported = message.commit
        if message.commit > record.committed:
            record.committed = message.commit
        if message.promise_ms and (arrived_us := record.rounds_us.get((message.term, message.round))):
            # The heartbeat may have arrived at the very end of a millisecond of the member's clock.
            record.promised_us = max(record.promised_us, arrived_us + host.lasts_us(message.promise_ms - 1))
            record.promised_term = message.term
            self._check_promise(host, record, "right after a heartbeat")

    def _on_vote(self, host: Host, record: _Record, candidate: str, message: wire.Message) -> None:
        if record.vote not in (None, candidate):
            raise _contradiction(host, message, f"it has voted for {record.vote} in that term")
        record.vote = candidate
        left_us = record.promised_us - host.clock.true_us
        if left_us > 0 and message.term > record.promised_term and message.term not in record.transfer_terms:
            raise _contradiction(host, message, f"it has promised to elect nobody for another {left_us // 1000} ms")

    def _check_log_end(self, host: Host, record: _Record, message: wire.PreVoteRequest | wire.VoteRequest) -> None:
        for (verb, _), claim in record.claims.items():
            if message.last_index < claim.index and message.last_index < self._binding_index(claim):
                raise _contradiction(host, message, f"it has {verb} entry {claim.index}")

    # State

    def lost_power(self, host: Host, index: int) -> None:
        """Release a member from its word on the entries after `index`, which its sync policy may lose (D6)."""
        record = self._record(host)
        record.committed = min(record.committed, index)
        for claim in record.claims.values():
            claim.index = min(claim.index, index)

    def started(self, host: Host) -> None:
        record = self._record(host)
        record.term_at_start = record.term
        record.reported = 0  # the commit index is not durable (S6)
        self.compare(host, "after a restart")

    def compare(self, host: Host, when: str) -> None:
        """Compare a member's state with its record."""
        node = host.node
        record = self._record(host)
        if node.term < record.term:
            raise _forgotten(host, when, f"announced term {record.term}")
        if node.term == record.term and record.vote not in (None, node.vote):
            raise _forgotten(host, when, f"voted for {record.vote} in term {record.term}")
        for (verb, term), claim in record.claims.items():
            if not self._holds(host, claim.chain, claim.index):
                index = self._binding_index(claim)
                if not self._holds(host, claim.chain, index):
                    raise _forgotten(host, when, f"{verb} entry {index} in term {term}")
        self._check_committed(host, min(record.committed, len(self._log.chains) - 1), when)
        self._check_promise(host, record, when)

    def _binding_index(self, claim: _Claim) -> int:
        """Shorten a claim to the part that all later leaders have, and return its last index."""
        for term, chain in self._leaders.items():
            if term > claim.term:
                claim.index = min(claim.index, len(chain) - 1)
                while chain[claim.index] != claim.chain[claim.index]:
                    claim.index -= 1
        return claim.index

    def _holds(self, host: Host, chain: Sequence[int], index: int) -> bool:
        log = host.node.log
        if index <= log.base_index:
            return True
        return index <= log.last_index and self._log.known.ends_with(chain[index], index, log.entry(index).term)

    def _check_committed(self, host: Host, index: int, when: str) -> None:
        if not self._holds(host, self._log.chains, index):
            raise _forgotten(host, when, f"shown entry {index} to be committed")
        memberships = self._log.memberships
        if not memberships.index_before(index + 1):
            return  # a member that joins never learns the initial configuration
        shown = memberships.at(index)
        if host.node.configuration.feature_level < shown.feature_level:
            raise _forgotten(host, when, f"shown feature level {shown.feature_level} to be committed")
        if index >= host.snapshot_index and not shown.is_that_of(host.node.log.configurations.at(index)):
            raise _forgotten(host, when, f"shown {shown!r} to be committed")

    def _check_promise(self, host: Host, record: _Record, when: str) -> None:
        """Ask the member whether it would vote in the last instant of its promise. A real request seldom hits that."""
        left_us = record.promised_us - host.clock.true_us
        if left_us > 0:
            node = host.node
            request = wire.VoteRequest("a rival", node.term + 1, node.log.last_index, node.log.last_term)
            if node.eligibility.why_no_vote(request, host.clock.reading_ms(record.promised_us - 2)) is None:
                raise _forgotten(host, when, f"promised to elect nobody for another {left_us // 1000} ms")


def _contradiction(host: Host, message: wire.Message, earlier: str) -> InvariantError:
    return InvariantError("S10", f"{host.id} sends {message!r:.300}, although {earlier}")


def _forgotten(host: Host, when: str, statement: str) -> InvariantError:
    return InvariantError("S10", f"{when}, {host.id} has forgotten that it has {statement}")
