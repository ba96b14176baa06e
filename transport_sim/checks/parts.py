"""Checks the membership guarantees (contract M1 to M8, M17) against the checker's own decoding of the log."""

from __future__ import annotations

from quorate.transport_sim.world.checker_state import CheckerState, InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership, MembershipHistory

from .quorums import VoterSets, is_quorum


def check_understood(host: Host, membership: Membership) -> None:
    """Check that a node uses the newest configuration in its log, decoded correctly (M3)."""
    configuration = host.node.configuration
    if not membership.is_that_of(configuration):
        raise InvariantError(
            "M3", f"{host.id} uses {configuration!r}, but its log has {membership!r} as the newest configuration"
        )
    for id in membership.members if membership.cluster else ():
        if configuration.has(id, membership.incarnations.get(id, 0) + 1):
            raise InvariantError("M6", f"{host.id} would count {id} with a disk that {membership!r} does not bind")


def check_step(host: Host, state: CheckerState, index: int) -> None:
    """Check that a configuration entry changes only one voter, or enters or leaves a joint configuration.

    This ensures that consecutive quorums overlap.
    """
    node, log = host.node, host.node.log
    before, after = state.memberships.at(index - 1), state.memberships.at(index)
    one_by_one = len(set(before.voters) ^ set(after.voters)) <= 1 and before.outgoing == after.outgoing
    entered = not before.outgoing and after.outgoing == before.voters
    left = bool(before.outgoing) and not after.outgoing and after.voters == before.voters
    if before.members and not (one_by_one or entered or left):
        raise InvariantError(
            "M1",
            f"entry {index} of {host.id} changes the members from {before!r} to {after!r}, "
            "so the old and new quorums may not overlap",
        )
    for half in after.voter_sets:
        if 2 * sum(voter in after.witnesses for voter in half) > len(half):
            raise InvariantError("M8", f"with entry {index} of {host.id}, witnesses alone are a majority: {after!r}")
        if all(voter in after.witnesses for voter in half):
            raise InvariantError("M6", f"entry {index} of {host.id} leaves no full voter: {after!r}")
    binds_late = bool(before.cluster) and any(
        id in after.incarnations and id not in before.incarnations for id in before.members
    )
    if not node.leads(log.term_at(index) or 0) or (before.voter_sets == after.voter_sets and not binds_late):
        return
    if log.term_at(log.commit_index) != node.term:
        raise InvariantError(
            "M2", f"{host.id} changes the members before it has committed an entry in term {node.term}"
        )
    if state.memberships.index_before(index) > log.commit_index:
        raise InvariantError(
            "M2", f"{host.id} changes the members with entry {index} before the previous change is committed"
        )


def in_force(state: CheckerState) -> list[VoterSets]:
    """Return the voter sets of each configuration in effect during this batch; usually there is only one."""
    memberships = state.memberships
    if memberships.newest is state.membership:
        return [state.membership.voter_sets]
    return [
        membership.voter_sets
        for membership in (state.membership, *memberships.since(state.membership_index), memberships.newest)
    ]


def votes_for(host: Host, state: CheckerState) -> list[str]:
    """Return the voters that elected a leader, under the configuration that precedes its term (E2, M6)."""
    log = host.node.log
    membership = state.memberships.at(log.last_at_most(log.last_index, host.node.term - 1))
    granted = [(voter, incarnation) for voter, term, incarnation in state.granted if term == host.node.term]
    return sorted(
        {voter for voter, disk in (*granted, (host.id, host.disk.incarnation)) if membership.counts(voter, disk)}
    )


def check_may_campaign(host: Host, state: CheckerState, committed: MembershipHistory) -> None:
    """Check that a node may campaign, judging by the cluster's history rather than the node's own view.

    The node must not be a witness (M8). Its current disk must have been made a voter at some point (M4, M6), and the
    node must not know of a committed demotion (M5).
    """
    if host.disk.is_witness:
        raise InvariantError("M8", f"{host.id} campaigns, although its disk belongs to a witness")
    incarnation = host.disk.incarnation
    own = state.memberships.newest
    history = (
        [membership for membership in (*committed.all, *state.memberships.all) if membership.cluster]
        if own.cluster
        else [own]
    )
    if not any(membership.may_lead(host.id, incarnation) for membership in history):
        raise InvariantError("M4", f"{host.id} campaigns, but this incarnation was never made a voter: {own!r}")
    if state.memberships.newest_index <= state.commit_index and not own.may_lead(host.id, incarnation):
        raise InvariantError(
            "M5", f"{host.id} campaigns, although it knows that {own!r} is committed and makes it ineligible to lead"
        )


def check_finishes_removal(host: Host, state: CheckerState) -> None:
    """Check that a restarted voter still campaigns if the last configuration in its log demotes it (M5).

    That configuration entry may exist in no other log, in which case no other member can be elected.
    """
    memberships, incarnation = state.memberships, host.disk.incarnation
    before = memberships.at(memberships.newest_index - 1)
    is_leaving = (
        before.cluster and before.may_lead(host.id, incarnation) and before.voter_sets != memberships.newest.voter_sets
    )
    if is_leaving and memberships.newest_index > host.node.log.commit_index and not host.node.eligibility.may_campaign:
        raise InvariantError(
            "M5", f"{host.id} does not campaign, although {before!r} may still be in force and makes it a voter"
        )


def check_new_voters_answer(host: Host, state: CheckerState, index: int, timeout_ms: int) -> None:
    """Check that a leader recently heard from a majority of the new voter set, including a full voter (M17)."""
    before, after = state.memberships.at(index - 1), state.memberships.at(index)
    if after.voters == before.voters:
        return
    since_ms = host.node.now - timeout_ms
    heard = [id for id in after.voters if id == host.id or state.echoes.get(id, since_ms - 1) >= since_ms]
    if not is_quorum(heard, (after.voters,)) or all(id in after.witnesses for id in heard):
        raise InvariantError(
            "M17",
            f"{host.id} changes the voters to {after.voters}, but is in contact only with {heard}, "
            "not a quorum with a full voter",
        )


def check_takes_part(host: Host, state: CheckerState) -> None:
    """Check that a removed leader steps down once the entry that removes it is committed (M5)."""
    memberships = state.memberships
    votes = any(host.id in half for half in memberships.newest.voter_sets)
    if not votes and memberships.newest_index <= host.node.log.commit_index:
        raise InvariantError(
            "M5", f"{host.id} still leads after its removal was committed in entry {memberships.newest_index}"
        )
