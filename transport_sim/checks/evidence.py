"""Checks that heartbeat responses or a lease justify every read, and that snapshots have the right configuration.

Unlike those of `rules.py`, these checks span several nodes, so they use the simulator's time and not a node's clock.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorate.raft.driver.requests import LEASE
from quorate.raft.messages import Message, ReadReply
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.watchers import Reply

from .invariants import Checker
from .quorums import NEVER


class _Run:
    """The checker's record of what a node has learned since it last started."""

    def __init__(self, host: Host) -> None:
        node = host.node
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
        self._checker = checker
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
        if type(message) is ReadReply:
            run = self._runs[host.id]
            self._count_heartbeat_responses(host, run)
            self._replies[_key(message)] = run.confirmed_us

    def delivered(self, host: Host, message: Message) -> None:
        if type(message) is ReadReply:
            run = self._runs[host.id]
            run.confirmed_us = max(run.confirmed_us, self._replies.get(_key(message), NEVER))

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
        # The node may have counted a quorum of any configuration that was in effect during this batch.
        newest = host.node.configuration
        for term in _terms_led(host, run):
            contact = self._checker.contact(host, term)
            for configuration in (newest,) if newest is run.configuration else (run.configuration, newest):
                run.confirmed_us = max(run.confirmed_us, contact.confirmed_us(configuration))
                run.leased_us = max(run.leased_us, min(self._now_us(), contact.unrivalled_us(configuration)))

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
        if snapshot is None:
            raise InvariantError("S6", f"{host.id} has forgotten its snapshot")
        membership = self._memberships.at(snapshot.index)
        if not membership.is_that_of(snapshot.configuration):
            raise InvariantError(
                "N4",
                f"{host.id} has a snapshot at {snapshot.index} with the configuration {snapshot.configuration!r}, "
                f"not {membership!r}",
            )


def _terms_led(host: Host, run: _Run) -> list[int]:
    """Return the terms that a node led at any point in this batch."""
    leads = None if host.node.leading is None else host.node.term
    return [term for term in {run.led, leads} if term is not None]


def _key(reply: ReadReply) -> tuple[int, ...]:
    return reply.term, reply.nonce, reply.number, reply.index
