"""Checks that heartbeat responses or a lease justify every read, and that snapshots have the right configuration.

Unlike those of `rules.py`, these checks span several nodes, so they use the simulator's time and not a node's clock.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorate.raft.driver.requests import LEASE
from quorate.raft.messages import Heartbeat, HeartbeatEcho, Message, ReadReply, TimeoutNow
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host, Reply

from .invariants import Checker
from .quorums import FOREVER, NEVER, reached

ROUNDING_US = 3_000  # clocks count whole milliseconds


@dataclass
class _Term:
    """The messages that a leader has sent and received in its term, timed in simulator microseconds."""

    rounds: dict[int, int] = field(default_factory=dict)  # when each round of heartbeats was sent
    echoed: dict[str, int] = field(default_factory=dict)  # send time of the last round each member answered
    promised: dict[str, int] = field(default_factory=dict)  # when each member's lease promise expires
    timeout_now_us: int = FOREVER


class _Run:
    """The checker's record of what a node has learned since it last started."""

    def __init__(self, host: Host) -> None:
        node = host.node
        self.terms: defaultdict[int, _Term] = defaultdict(_Term)
        self.confirmed_us = NEVER  # a quorum has confirmed the reads that arrived up to this time
        self.leased_us = NEVER  # a lease covered the reads that arrived up to this time
        self.open_reads = 0
        # At the end of the previous batch:
        self.led: int | None = None
        self.configuration = node.configuration
        self.snapshot = node.snapshots.newest


class Evidence:
    """Tracks a cluster's messages, and raises `InvariantError` if a node takes a step that no message justifies."""

    def __init__(self, now_us: Callable[[], int], hosts: Sequence[Host], checker: Checker) -> None:
        self._now_us = now_us
        self._hosts = hosts
        self._memberships = checker.memberships
        self._committed = checker.committed
        self._runs: dict[str, _Run] = {}
        self._replies: dict[tuple[int, ...], int] = {}  # `confirmed_us` of the leader when it sent each read reply

    def branch(self, checker: Checker) -> Evidence:
        other = Evidence(self._now_us, self._hosts, checker)
        other._runs = self._runs
        return other

    def started(self, host: Host) -> None:
        self._runs[host.id] = _Run(host)

    # Messages

    def sent(self, host: Host, receiver: str, message: Message) -> None:
        run = self._runs[host.id]
        if type(message) is Heartbeat:
            run.terms[message.term].rounds.setdefault(message.round, self._now_us())
        elif type(message) is ReadReply:
            self._count_heartbeat_responses(host, run)
            self._replies[_key(message)] = run.confirmed_us
        elif type(message) is TimeoutNow:
            term = run.terms[message.term]
            term.timeout_now_us = min(term.timeout_now_us, self._now_us())

    def delivered(self, host: Host, message: Message) -> None:
        if type(message) is HeartbeatEcho:
            self._got_heartbeat_response(self._runs[host.id], message)
        elif type(message) is ReadReply:
            run = self._runs[host.id]
            run.confirmed_us = max(run.confirmed_us, self._replies.get(_key(message), NEVER))

    def _got_heartbeat_response(self, run: _Run, message: HeartbeatEcho) -> None:
        term = run.terms[message.term]
        sent_us = term.rounds.get(message.round)
        if sent_us is None:
            return
        _raise_to(term.echoed, message.sender, sent_us)
        if message.promise_ms:
            voter = next(host for host in self._hosts if host.id == message.sender)
            _raise_to(term.promised, message.sender, sent_us + voter.lasts_us(message.promise_ms) + ROUNDING_US)

    # Reads

    def read(self, host: Host, consistency: str, reply: Reply) -> Reply:
        """Wrap a read's `reply` callback to check that heartbeat responses or a lease justify the read (L1, L2)."""
        run = self._runs[host.id]
        run.open_reads += 1
        arrived_us, committed = self._now_us(), len(self._committed) - 1

        def answered(error: Exception | None, result: object) -> None:
            run.open_reads -= 1
            reply(error, result)  # reply first: a stale result is a clearer failure than a missing proof
            if error is not None:
                return
            if host.node.log.applied_index < committed:
                raise InvariantError("L1", f"{host.id} serves a read without entry {committed}, committed before it")
            self._count_heartbeat_responses(host, run)
            if arrived_us <= run.confirmed_us or (consistency == LEASE and arrived_us <= run.leased_us):
                return
            unconfirmed = (
                f"{host.id} serves a read, but no quorum has acknowledged a heartbeat sent after the read arrived"
            )
            if consistency == LEASE and host.node.leading is not None and host.node.config.lease_promise_ms:
                raise InvariantError("L2", f"{unconfirmed}, and the lease has expired")
            raise InvariantError("L1", unconfirmed)

        return answered

    def _count_heartbeat_responses(self, host: Host, run: _Run) -> None:
        if run.led is None and host.node.leading is None:
            return
        now_us = self._now_us()
        for term in _terms_led(host, run):
            run.confirmed_us = max(run.confirmed_us, min(now_us, _reached(host, run, term.echoed)))
            run.leased_us = max(run.leased_us, min(now_us, _reached(host, run, term.promised), term.timeout_now_us))

    # Batches

    def turn_ended(self, host: Host) -> None:
        run = self._runs[host.id]
        node = host.node
        if run.open_reads:
            self._count_heartbeat_responses(host, run)
        if node.snapshots.newest is not run.snapshot:
            self._check_snapshot(host, run)
        run.led = None if node.leading is None else node.term
        run.configuration = node.configuration

    def _check_snapshot(self, host: Host, run: _Run) -> None:
        """Check that a snapshot carries the configuration as of its last entry, even if never installed (N4)."""
        snapshot = run.snapshot = host.node.snapshots.newest
        assert snapshot is not None
        membership = self._memberships.at(snapshot.index)
        if not membership.is_that_of(snapshot.configuration):
            raise InvariantError(
                "N4",
                f"{host.id} has a snapshot at {snapshot.index} with the configuration {snapshot.configuration!r}, "
                f"not {membership!r}",
            )


def _terms_led(host: Host, run: _Run) -> list[_Term]:
    """Return the terms that a node led at any point in this batch."""
    leads = None if host.node.leading is None else host.node.term
    return [run.terms[term] for term in {run.led, leads} if term is not None]


def _reached(host: Host, run: _Run, values: Mapping[str, int]) -> int:
    """Return the highest of the voters' `values` that a quorum has reached, always counting the leader.

    The quorum may be that of any configuration in effect during this batch.
    """
    values = {**values, host.id: FOREVER}
    before, now = run.configuration, host.node.configuration
    return reached(values, now) if now is before else max(reached(values, before), reached(values, now))


def _raise_to(values: dict[Any, int], key: object, value: int) -> None:
    if value > values.get(key, NEVER):
        values[key] = value


def _key(reply: ReadReply) -> tuple[int, ...]:
    return reply.term, reply.nonce, reply.number, reply.index
