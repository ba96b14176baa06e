"""Checks that the disks of a cluster together preserve every committed entry (contract S4, S8).

This includes the disks of nodes that are down, because they may come back.

With interval syncing, a power loss may drop acknowledged entries (contract D6). A committed entry may then be lost, but
only if electing a leader that lacks it required votes from members that lost it in a power loss. `CommittedLost`
reports this case, and `aftermath.py` checks the rest of the run.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from quorate.actors.storage.policy import ALWAYS
from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.ready import Write
from quorate.transport_sim.world.checker_state import CheckerState, CommittedLost, InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership, MembershipHistory

from .committed import Chains
from .quorums import VoterSets, is_quorum


@dataclass(frozen=True)
class Election:
    """The checker's record of one leader election.

    Attributes:
        votes: the voters that elected the leader.
        in_force: the quorum systems that the leader may have used to count the votes.
        chain: the id of each prefix of the leader's log; the list grows during the leader's term.
    """

    votes: Sequence[str]
    in_force: Sequence[VoterSets]
    chain: Sequence[int]

    def has(self, index: int, committed: Sequence[int]) -> bool:
        return index < len(self.chain) and self.chain[index] == committed[index]


class Durability:
    """Tracks the contents of every disk in a cluster, to check that committed entries are durable.

    The collections passed in are shared with the checker and grow during the run. `inherited` is the number of entries
    inherited from another cluster, whose members do not take part in this cluster (contract M9). `cluster` is this
    cluster's id if the hosts may belong to others; their disks then do not count.
    """

    def __init__(
        self,
        chains: Chains,
        committed: list[int],
        memberships: MembershipHistory,
        states: Mapping[str, CheckerState],
        hosts: Mapping[str, Host],
        inherited: int,
        cluster: int = 0,
    ) -> None:
        self._chains = chains
        self._committed = committed
        self._memberships = memberships
        self._states = states
        self._hosts = hosts
        self._inherited = inherited
        self._cluster = cluster
        self._elections: dict[int, Election] = {}  # by term

    # Leaders

    def elected(self, host: Host, election: Election, committed_in: Sequence[int]) -> None:
        """Check that a new leader has everything committed in earlier terms (contract S4).

        `committed_in` holds, for each index, the term of the first leader that committed it.
        """
        term = host.node.term
        self._elections[term] = election
        index = len(self._committed) - 1
        while committed_in[index] >= term:
            index -= 1
        if not election.has(index, self._committed):
            message = f"{host.id} leads term {term} without the committed entry {index}"
            raise self._missing(election, self._committed[index], message)

    def committed_in(self, term: int, index: int, chain: Sequence[int]) -> None:
        """Check that a newly committed entry is in the log of every leader already elected in a later term (S4)."""
        for later in sorted(self._elections):
            election = self._elections[later]
            if later > term and not election.has(index, chain):
                message = f"entry {index}, committed in term {term}, is missing in term {later}"
                raise self._missing(election, chain[index], message)

    def _missing(self, election: Election, prefix: int, message: str) -> InvariantError:
        """Return the error for a leader that lacks a committed prefix: `CommittedLost` if power loss explains it."""
        trusty = [voter for voter in election.votes if prefix not in self._states[voter].lost_power]
        if any(is_quorum(trusty, voter_sets) for voter_sets in election.in_force):
            return InvariantError("S4", message)
        return CommittedLost(message)

    def check_electable_member_exists(self) -> None:
        """Raise `CommittedLost` if power loss has left no electable member.

        That happens when a committed entry is missing from every full voter. It also happens when all that are bound
        lack an entry that a witness holds, because the witness then refuses to vote for them.
        """
        index = len(self._committed) - 1
        full = _full_voters(self._memberships.newest)
        if any(self._lost_power(id, index) for id in full) and not any(self._holds(id, index) for id in full):
            raise CommittedLost(f"committed entry {index} is no longer on any full voter")
        for membership in self.configurations():  # a candidate counts votes by its newest one, committed or not
            self._check_no_needed_witness_is_ahead(membership)

    def _check_no_needed_witness_is_ahead(self, membership: Membership) -> None:
        full = _full_voters(membership)
        for witness in membership.witnesses:
            chain, known = self._states[witness].disk_chain, self._states[witness].disk_memberships
            incarnations = {*membership.incarnations, *(() if known is None else known.newest.incarnations)}
            bound = full & incarnations if incarnations else full
            if is_quorum(bound, membership.voter_sets):
                continue
            took = any(chain[-1] in self._states[id].lost_power for id in bound)
            if took and not any(chain[-1] in self._states[id].disk_chain for id in bound):
                raise CommittedLost(f"no full voter has the entry {len(chain) - 1} that {witness} has acknowledged")

    # Disks

    def began(self, host: Host, known: MembershipHistory | None) -> None:
        """Record a node's disk at its first start, along with its initial membership, if it has one."""
        state, disk = self._states[host.id], host.disk
        state.disk_term = disk.term
        state.disk_vote = disk.vote
        state.disk_memberships = known
        if disk.base[0]:
            state.disk_chain = self._committed[: disk.base[0] + 1]
            state.disk_memberships = MembershipHistory(disk.base[0], self._memberships.at(disk.base[0]))
        for entry in disk.entries:
            self._follow_entry(host, state, entry)
        state.synced_index = len(state.disk_chain) - 1

    def fell_back(self, host: Host, known: MembershipHistory | None) -> None:
        """Record a disk that has its earlier log again, because the snapshot of an unfinished install is corrupt."""
        state = self._states[host.id]
        hard_state = state.disk_term, state.disk_vote
        state.disk_chain, state.installed_index = [0], 0
        self.began(host, known)
        state.disk_term, state.disk_vote = hard_state
        self._check_leader_completeness(len(self._committed) - 1)

    def changed(self, host: Host, write: Write) -> None:
        """Check a write that has just become durable on a node's disk."""
        state = self._states[host.id]
        if write.term is not None:
            if write.term < state.disk_term:
                raise InvariantError("S6", f"the term on the disk of {host.id} decreased to {write.term}")
            if write.term == state.disk_term and state.disk_vote not in (None, write.vote):
                raise InvariantError("S6", f"the vote on the disk of {host.id} changed in term {write.term}")
            state.disk_term = write.term
            state.disk_vote = write.vote
        last = len(state.disk_chain) - 1
        if write.term is not None or write.cluster:
            state.synced_index = last  # syncing the hard state also syncs all earlier writes
        if write.entries:
            self._follow_disk(host, state, write)
            if write.entries[0].index <= last or any(entry.kind == CONFIGURATION for entry in write.entries):
                state.synced_index = len(state.disk_chain) - 1
        if write.install is not None:
            index = write.install.index
            if index >= len(self._committed):
                raise InvariantError("S5", f"{host.id} stores a snapshot of entry {index}, which is not committed")
            membership = self._memberships.at(index)
            if not membership.is_that_of(write.install.configuration):
                raise InvariantError(
                    "N4",
                    f"the snapshot of entry {index} has the configuration {write.install.configuration!r}, "
                    f"but the log has {membership!r}",
                )
            state.disk_memberships = MembershipHistory(index, membership)
            lost, state.disk_chain = state.disk_chain[index + 1 :], self._committed[: index + 1]
            state.synced_index = state.installed_index = index
            self._check_lost(index + 1, lost)

    def _follow_disk(self, host: Host, state: CheckerState, write: Write) -> None:
        first = write.entries[0].index
        chain = state.disk_chain
        if first > len(chain):
            raise InvariantError("S6", f"the disk of {host.id} has a gap before entry {first}")
        replaced = chain[first:]
        del chain[first:]
        if state.disk_memberships is not None:
            state.disk_memberships.truncate(first)
        for entry in write.entries:
            self._follow_entry(host, state, entry)
        if chain[first : first + len(replaced)] != replaced:
            self._check_lost(first, replaced)

    def _follow_entry(self, host: Host, state: CheckerState, entry: Entry) -> None:
        state.disk_chain.append(self._chains.extend(state.disk_chain[-1], entry, host))
        if entry.kind == CONFIGURATION:
            if state.disk_memberships is None:
                state.disk_memberships = MembershipHistory(0, Membership())
            state.disk_memberships.append(entry)

    def _check_lost(self, first: int, lost: list[int]) -> None:
        """If a disk has dropped committed entries, check that no member can be elected without them."""
        committed = self._committed[first : first + len(lost)]
        if committed and lost[: len(committed)] == committed:
            self._check_leader_completeness(len(self._committed) - 1)

    def cut(self, host: Host, index: int) -> None:
        """Check a power loss that truncated a disk's log after `index`."""
        state = self._states[host.id]
        if host.disk.policy is ALWAYS:
            raise InvariantError(
                "D1", f"entry {index + 1} of {host.id} was not on disk and was lost in a power failure"
            )
        if index < state.synced_index:
            raise InvariantError("D6", f"a power failure lost entry {index + 1} of {host.id}, although it was synced")
        taken = state.disk_chain[index + 1 :]
        del state.disk_chain[index + 1 :]
        state.lost_power.update(taken)
        if state.disk_memberships is not None:
            state.disk_memberships.truncate(index + 1)
        self._check_lost(index + 1, taken)

    def lost(self, host: Host, known: MembershipHistory | None) -> None:
        """Record that a disk was replaced. `known` is the membership that the node restarts with, if any."""
        state = self._states[host.id]
        state.lost_chain = state.disk_chain
        state.disk_chain = [0]
        state.synced_index = state.installed_index = 0
        state.disk_term = 0
        state.disk_vote = None
        state.disk_memberships = known

    def check_committed(self, host: Host, index: int, in_force: Sequence[VoterSets]) -> None:
        """Check that a quorum has durably stored the entry that a leader just committed.

        `in_force` lists the quorum systems that the leader may have used. In each voter set, at least one full voter
        must hold the entry. Members that have since lost the entry still count, because their acknowledgement was valid
        when they sent it.
        """
        membership = self._states[host.id].memberships.newest
        holders = self.holders(index)
        full = [id for id in holders if id not in membership.witnesses]
        if not any(
            is_quorum(holders, voter_sets) and all(any(id in full for id in half) for half in voter_sets)
            for voter_sets in in_force
        ):
            raise InvariantError(
                "S8", f"committed entry {index} is durable only on {holders}, which is not enough under {membership!r}"
            )
        self._check_leader_completeness(index)

    def holders(self, index: int) -> list[str]:
        """Return the members that have stored a committed entry, even if they have lost it since."""
        return [
            id for id in self._states if self._holds(id, index) or self._held(id, index) or self._lost_power(id, index)
        ]

    def _holds(self, id: str, index: int) -> bool:
        chain = self._states[id].disk_chain
        return index < len(chain) and chain[index] == self._committed[index]

    def _held(self, id: str, index: int) -> bool:
        chain = self._states[id].lost_chain
        return index < len(chain) and chain[index] == self._committed[index]

    def _lost_power(self, id: str, index: int) -> bool:
        return self._committed[index] in self._states[id].lost_power

    def _check_leader_completeness(self, index: int) -> None:
        """Check that no member can be elected without this entry, except by voters that lost it in a power loss."""
        ends = {id: host.disk.end for id, host in self._hosts.items()}
        for id, host in self._hosts.items():
            known = self._states[id].disk_memberships
            if known is None or self._holds(id, index) or self._is_foreign(id):
                continue
            configuration = known.newest
            voter_sets = configuration.voter_sets
            if id in configuration.witnesses or not self._would_count(configuration, host):
                continue
            others_grant = known.newest_index >= self._inherited
            grant = [
                voter
                for voter in configuration.members
                if (
                    ends[voter] <= ends[id] and self._would_count(configuration, self._hosts[voter])
                    if voter in self._hosts
                    else others_grant
                )
            ]
            if is_quorum([voter for voter in grant if not self._lost_power(voter, index)], voter_sets):
                raise InvariantError(
                    "S8",
                    f"{id} could be elected without the committed entry {index}, "
                    f"under the configuration {configuration!r}",
                )

    def _is_foreign(self, id: str) -> bool:
        known = self._states[id].disk_memberships
        return bool(self._cluster) and known is not None and known.newest.cluster not in (0, self._cluster)

    def _would_count(self, configuration: Membership, voter: Host) -> bool:
        """Whether a candidate would count this member's vote.

        Members with wiped disks may bootstrap a second cluster (assumption 3).
        """
        if (
            Exemption.HIDDEN_CLUSTER.covers(not configuration.cluster and self._states[voter.id].lost_chain)
        ) or self._is_foreign(voter.id):
            return False
        return configuration.counts(voter.id, voter.disk.incarnation)

    def configurations(self) -> list[Membership]:
        """Return the newest committed configuration, and every later one that a leader may still commit."""
        last = len(self._committed) - 1
        known = [self._memberships.newest]
        for state in self._states.values():
            for chain, memberships in ((state.chain, state.memberships), (state.disk_chain, state.disk_memberships)):
                if memberships is not None and chain[last : last + 1] == self._committed[last:]:
                    known += memberships.since(last)
        return known


def _full_voters(membership: Membership) -> set[str]:
    return {id for half in membership.voter_sets for id in half if id not in membership.witnesses}
