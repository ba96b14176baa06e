"""Runs the tenure logic of embedded members on every host, and checks it (contract H6 to H8)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from quorate.raft.driver.actor import Tick
from quorate.raft.members.tenure import Tenure, Tenures
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .invariants import Checker


@dataclass
class _Member:
    """One run of a node, and what was last seen of its tenures.

    Attributes:
        needed_index: the state must include this entry when the next tenure begins.
        is_assembled: whether the member updates its tenures itself.
    """

    node: Node
    tenures: Tenures
    tenure: Tenure | None = None
    term: int = 0
    expires_ms: int = 0
    needed_index: int = 0
    is_assembled: bool = False


class TenureChecker:
    """Raises `InvariantError` if a tenure begins too early, ends too late or has the wrong token.

    Attributes:
        has_jobs: whether the members have leader-only jobs. Off by default, because jobs add entries to the log.
        tokens: the tokens of each term's tenures, in the order in which they began.
    """

    def __init__(self, checker: Checker) -> None:
        self.has_jobs = False
        self.tokens: dict[int, list[int]] = {}
        self._checker = checker
        self._members: dict[str, _Member] = {}

    def branch(self, checker: Checker) -> TenureChecker:
        """Return the checker of another cluster on the same hosts, see `clusters.py`."""
        other = TenureChecker(checker)
        other._members = self._members
        return other

    def holds(self, host: Host) -> bool:
        """Whether a host has a tenure now, as a thread of its program would see it."""
        member = self._members.get(host.id)
        return member is not None and member.tenure is not None and member.tenure.holds(host.now_ms)

    def current(self, host: Host) -> Tenure | None:
        """Return a host's tenure as of its last batch."""
        return self._members[host.id].tenure

    def follow(self, host: Host, node: Node, tenures: Tenures) -> None:
        """Leave it to an assembled member to update its tenures; see `check`."""
        self._members[host.id] = _Member(node, tenures, is_assembled=True)

    def turn_ended(self, host: Host) -> None:
        """Update the tenures of a bare node, and check them."""
        node = host.node
        member = self._members.get(host.id)
        if member is None or member.node is not node:
            member = self._members[host.id] = _Member(node, Tenures(node))
        if member.is_assembled or (node.leading is None and member.tenure is None and member.tenures.current is None):
            return

        def update() -> None:
            if member.tenures.update(max(host.now_ms, node.now), self.has_jobs):
                host.tell(Tick())

        self.check(host, self.has_jobs, update)

    def check(self, host: Host, has_jobs: bool = True, update: Callable[[], object] = lambda: None) -> Tenure | None:
        """Call a function that may update a host's tenures, check them, and return the current one."""
        node = host.node
        member = self._members[host.id]
        before = member.tenure
        now = node.now if before is None else max(host.now_ms, node.now)  # most members have no tenure to time
        last_index = node.log.last_index
        has_expired = before is not None and now >= member.expires_ms
        update()
        if node.log.last_index != last_index and not has_jobs:
            raise InvariantError("H6", f"{host.id} appends an entry for a tenure, but has no jobs")
        tenure = member.tenure = member.tenures.current
        if before is not None:
            must_end = has_expired or tenure is not before or not node.leads(member.term) or node.transfer is not None
            if must_end and before.holds(now):
                raise InvariantError("H7", f"the tenure of {host.id} with token {before.token} should have ended")
            if tenure is not before and has_jobs:
                member.needed_index = node.log.commit_index
        if tenure is None:
            return None
        if tenure is not before:
            member.term = node.term
            self._check_state(host, member.needed_index)
            self._check_token(host, tenure.token, has_jobs)
        if tenure is not before or tenure.expires_ms != member.expires_ms:
            member.expires_ms = tenure.expires_ms
            self._check_expiry(host, tenure.expires_ms)
        return tenure

    def _check_state(self, host: Host, needed_index: int) -> None:
        """Check that the state has all that was committed in earlier terms, or when the member's last tenure ended."""
        node = host.node
        applied = node.log.applied_index
        if node.leading is None or not host.has_machine:
            raise InvariantError("H6", f"{host.id} begins a tenure, but is not a leader with a state machine")
        if applied < needed_index or node.log.term_at(applied) != node.term:
            raise InvariantError("H6", f"{host.id} begins a tenure, but has applied only the entries up to {applied}")

    def _check_token(self, host: Host, token: int, has_jobs: bool) -> None:
        """Check that tokens grow with the term, and within it. A paused leader may begin after its successor."""
        term = host.node.term
        for other_term, tokens in self.tokens.items():
            if other_term > term:
                is_ordered = token < tokens[0]
            else:
                is_ordered = token > tokens[-1] or (other_term == term and not has_jobs)
            if not is_ordered:
                raise InvariantError(
                    "H8", f"{host.id} gets the token {token} in term {term}, but term {other_term} had {tokens}"
                )
        self.tokens.setdefault(term, []).append(token)

    def _check_expiry(self, host: Host, expires_ms: int) -> None:
        """Check that a tenure would end in time if its member stopped or heard nothing more."""
        node = host.node
        timeout_ms = node.config.election_timeout_ms
        contact = self._checker.contact(host, node.term)
        is_alone = len(node.configuration.members) == 1  # then it announces its pauses to nobody
        pause_ms = node.config.quiescent_timeouts * timeout_ms if is_alone else contact.pause_ms
        overrun_us = contact.overrun_us(expires_ms, timeout_ms + 2 * pause_ms)
        if overrun_us > 0:
            raise InvariantError(
                "H7", f"the tenure of {host.id} would last {overrun_us // 1000} ms too long if no majority was heard"
            )
