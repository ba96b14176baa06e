"""Checks that membership changes happen as requested and as reported (contract M1, M2).

Every committed change must have been requested, and the request must not have been refused. A change that is reported
as done must be in the committed configuration at the reported index.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.errors import MemberTooOld, NotCaughtUp, OutcomeUnknown, ProposalRefused, SilentVoters
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership, MembershipHistory


class MembershipRequest:
    """A requested membership change.

    Attributes:
        parts: the requested role of each member.
        run: the host's start count at the time of the request.
        since: index of the last committed configuration at the time of the request.
        waits: whether the request is pending.
    """

    def __init__(self, changes: Sequence[Change], host: Host, since: int) -> None:
        self.parts = {change.member: change.part for change in changes}
        self.host = host
        self.run = host.starts
        self.since = since
        self.waits = True

    @property
    def is_over(self) -> bool:
        """Whether the node that received the request can no longer carry it out."""
        return not self.waits or self.host.starts != self.run or self.host.actor is None

    def allows(self, member: str, part: str) -> bool:
        """Whether this request permits giving `member` the role `part`. A new voter is first added as a learner."""
        wanted = self.parts.get(member)
        return wanted == part or (wanted == VOTER and part == LEARNER)


class MembershipRequests:
    """Tracks pending membership requests, and raises `InvariantError` for a change that nobody requested."""

    def __init__(self, memberships: MembershipHistory) -> None:
        self._memberships = memberships
        self._seen = memberships.newest
        self._open: list[MembershipRequest] = []
        self._successes: list[tuple[Host, Sequence[Change], MembershipRequest, int]] = []  # successes in this batch

    def bootstrapped(self, host: Host) -> None:
        """Begin with the members that a node has chosen, unless any are committed. No plan knows a discovered one."""
        if not self._memberships.newest_index:
            self._seen = Membership.read(host.node.configuration.encode())
            self._memberships.rebase(self._seen)

    def asked(self, host: Host, changes: Sequence[Change]) -> MembershipRequest:
        request = MembershipRequest(changes, host, self._memberships.newest_index)
        self._open.append(request)
        return request

    def answered(
        self, host: Host, changes: Sequence[Change], request: MembershipRequest, error: Exception | None, index: object
    ) -> None:
        request.waits = False
        if error is None:
            if not isinstance(index, int):
                raise InvariantError("M1", f"{host.id} answers a membership change with {index!r}, not with an index")
            self._successes.append((host, changes, request, index))
        elif isinstance(error, (NotCaughtUp, MemberTooOld, SilentVoters)):  # the member may have become a learner
            request.parts = {member: LEARNER for member, part in request.parts.items() if part == VOTER}
        elif isinstance(error, ProposalRefused):
            self._open.remove(request)
        elif not isinstance(error, OutcomeUnknown):
            raise InvariantError("M2", f"a membership change at {host.id} fails unexpectedly with {error!r}")

    def turn_ended(self) -> None:
        """Check the changes that were committed or reported in this batch."""
        if self._memberships.newest is not self._seen:
            for membership in self._memberships.behind(self._seen):
                self._check_asked_for(self._seen, membership)
                self._seen = membership
        while self._successes:
            host, changes, request, index = self._successes.pop(0)
            self._check_done(host, changes, index)
            if index > request.since and request in self._open:
                # Earlier requests that are no longer pending have taken effect by now, or never will.
                asked = self._open.index(request)
                self._open = [one for one in self._open[:asked] if not one.is_over] + self._open[asked:]

    def _check_asked_for(self, before: Membership, after: Membership) -> None:
        for member in {*before.members, *after.members}:
            part = part_of(after, member)
            if part != part_of(before, member) and not any(one.allows(member, part) for one in self._open):
                raise InvariantError(
                    "M2", f"{member} becomes {part} in {after!r}, although nobody requested that change"
                )

    def _check_done(self, host: Host, changes: Sequence[Change], index: int) -> None:
        membership = self._memberships.at(index)
        known = host.node.log.configurations.at(index)
        for change in changes:
            has_address = change.address in (None, known.addresses.get(change.member, ""))
            has_priority = change.priority in (None, known.priority(change.member))
            if change.part != REMOVED and not (has_address and has_priority):
                raise InvariantError("M1", f"{host.id} reports {change!r} as done without its address or priority")
            is_bound = change.part == REMOVED or not change.incarnation
            is_bound = is_bound or membership.incarnations.get(change.member) == change.incarnation
            if membership.outgoing or part_of(membership, change.member) != change.part or not is_bound:
                raise InvariantError(
                    "M1",
                    f"{host.id} reports {change!r} as done at entry {index}, "
                    f"but the membership there is {membership!r}",
                )


def part_of(membership: Membership, member: str) -> str:
    """Return a member's role; in a joint configuration, the role it will have afterwards."""
    if member in membership.voters:
        return VOTER
    return LEARNER if member in membership.learners else REMOVED
