"""Checks the contract's safety guarantees after every event: S1-S8, and those visible in a single message.

The checker keeps its own record of every node's log and disk, as chains (see `Chains`), and compares the node with that
record. The cost of checking an event is therefore proportional to what the event changed. `durability.py` checks the
disks of all nodes together, and `statements.py` holds each node to its word.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence

from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.follower import Follower
from quorate.raft.leader import Leader
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    Append,
    AppendAccepted,
    Heartbeat,
    HeartbeatEcho,
    Message,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from quorate.raft.ready import Write
from quorate.transport_sim.world.checker_state import CheckerState, InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership, MembershipHistory

from .committed import Chains, CommittedLog, InheritedState
from .contacts import Contact
from .durability import Durability, Election
from .parts import (
    check_finishes_removal,
    check_may_campaign,
    check_new_voters_answer,
    check_step,
    check_takes_part,
    check_understood,
    in_force,
    votes_for,
)
from .quorums import is_quorum
from .session_model import SessionModel
from .statements import Statements

_RECOUNT_EVERY = 16  # batches between recounts of a node's pending bytes, which take linear time


class Checker:
    """Checks a cluster's safety invariants; every method raises `InvariantError` on a violation.

    Args:
        sessions: decides which committed commands must reach the state machine.
        chains: gives the log prefixes their ids.
        may_bootstrap: whether a node without a configuration may give itself the first one, as under `join="auto"`.

    Attributes:
        committed: the id of each committed log prefix, starting at index 0.
        commands: the commands that the state machine must have applied.
        inherited: the entries that the cluster started with.
    """

    def __init__(
        self,
        configuration: Configuration,
        ids: Sequence[str],
        election_timeout_ms: int,
        sessions: SessionModel,
        heritage: InheritedState,
        chains: Chains | None = None,
        may_bootstrap: bool = False,
    ) -> None:
        self.elections = 0
        self.installs = 0
        self._log = CommittedLog(configuration, sessions, heritage, chains or Chains())
        self.committed = self._log.chains
        self.memberships = self._log.memberships
        self.inherited = heritage.entries
        self.commands = self._commands = self._log.commands
        self._commands_at = self._log.commands_at
        self._first = Membership.read(configuration.encode())
        self._election_timeout_ms = election_timeout_ms
        self.may_bootstrap = may_bootstrap
        self._hosts: dict[str, Host] = {}
        self._states: dict[str, CheckerState] = {id: CheckerState() for id in ids}
        self._chains = self._log.known
        self._durability = Durability(
            self._chains, self.committed, self.memberships, self._states, self._hosts, len(self.inherited)
        )
        self._leaders: dict[int, str] = {}
        self._leader_chains: dict[int, list[int]] = {}  # term -> chain of the leader's log
        self._statements = Statements(self._log, self._leader_chains)
        self._contacts: dict[str, dict[int, Contact]] = {}  # by node and term, since the node started

    def branch(
        self, configuration: Configuration, cluster: int, sessions: SessionModel, heritage: InheritedState
    ) -> Checker:
        """Return the checker of another cluster on the same hosts, see `clusters.py`."""
        other = Checker(configuration, (), self._election_timeout_ms, sessions, heritage, self._chains, True)
        other._hosts = self._hosts
        other._states = self._states
        other._contacts = self._contacts
        other._durability = Durability(
            self._chains, other.committed, other.memberships, self._states, self._hosts, 0, cluster
        )
        return other

    def chain_of(self, host: Host) -> int:
        """Return the prefix id (see `Chains`) of a node's whole log as of its last batch."""
        return self._states[host.id].chain[-1]

    def on_disk(self, host: Host) -> tuple[list[Entry], Membership | None]:
        """Return all entries on a node's disk, including compacted ones, and the membership they define, if any."""
        state = self._states[host.id]
        memberships = state.disk_memberships
        return self._chains.entries(state.disk_chain[-1]), None if memberships is None else memberships.newest

    def entries_up_to(self, index: int) -> list[Entry]:
        return self._chains.entries(self.committed[index])

    def history(self, index: int, host: Host | None = None) -> list[Entry]:
        """Return the entries behind the state at an index of the committed log, or of a host's disk.

        For a cluster that shares its hosts with others, whose chains leave out what it has inherited.
        """
        chain = self.committed if host is None else self._states[host.id].disk_chain
        return [*self.inherited, *self._chains.entries(chain[index])]

    def disks_with(self, position: int) -> list[str]:
        """Return the hosts whose disks have, or had, the committed command at this position, which counts from 1."""
        return self._durability.holders(bisect_left(self._commands_at, position))

    def commands_up_to(self, index: int) -> list[bytes]:
        return self._commands[: self._commands_at[index]]

    def contact(self, host: Host, term: int) -> Contact:
        """Return the record of a term that a node leads, or has led since it started."""
        contacts = self._contacts[host.id]
        if term not in contacts:
            contacts[term] = Contact(host, self._hosts)
        return contacts[term]

    # Starts

    def started(self, host: Host) -> None:
        """Check a node that has just started from its disk, and reset the checker's record of it."""
        state = self._states[host.id]
        node = host.node
        self._hosts[host.id] = host
        self._contacts[host.id] = {}
        self._statements.started(host)
        if host.starts == 1:
            self._durability.began(host, self._initial_membership(host))
        elif host.disk.base[0] < state.installed_index:
            self._durability.fell_back(host, self._initial_membership(host))
        if node.term != state.disk_term or node.vote != state.disk_vote:
            raise InvariantError(
                "S6", f"{host.id} restarts with term {node.term} and vote {node.vote}, which do not match its disk"
            )
        state.memberships = (
            MembershipHistory(0, Membership()) if state.disk_memberships is None else state.disk_memberships.copy()
        )
        if self.may_bootstrap:
            self._follow_bootstrap(host, state)
        self._follow_membership(host, state)
        state.base_index = node.log.base_index
        state.entries = [None] * host.disk.base[0] + list(host.disk.entries)
        state.chain = list(state.disk_chain)
        state.term = node.term
        state.vote = node.vote
        state.commit_index = state.applied_index = 0 if node.snapshots.newest is None else node.snapshots.newest.index
        state.applied_commands = 0  # so that the whole restored state is checked
        state.leads = None
        state.role = node.role
        state.down = None
        state.reported.clear()
        state.granted.clear()
        check_finishes_removal(host, state)

    def _initial_membership(self, host: Host) -> MembershipHistory | None:
        """Return the membership that a node with a new disk starts with; None if the node is joining."""
        return None if host.joins or self.may_bootstrap else MembershipHistory(0, self._first)

    def _follow_bootstrap(self, host: Host, state: CheckerState) -> None:
        """Learn the initial membership from a node whose own settings have given it one."""
        node = host.node
        if node.snapshots.newest is None and not state.memberships.at(0).members:
            initial = node.log.configurations.at(0)
            if initial.members:
                state.memberships.rebase(Membership.read(initial.encode()))

    # Received messages

    def delivered(self, host: Host, message: Message) -> None:
        state = self._states[host.id]
        if host.node.config.lease_promise_ms:
            self._statements.delivered(host, message)
        if type(message) is Heartbeat or type(message) is Append:
            if message.sender == state.down and message.term >= state.term:
                state.down = None
        elif type(message) is VoteReply and message.granted:
            state.granted.add((message.sender, message.term, message.incarnation))
        elif type(message) is HeartbeatEcho and message.term == state.leads:
            state.echoes[message.sender] = max(host.now_ms, host.node.now)
            self.contact(host, message.term).answered(message)

    def reported_down(self, host: Host, member: str) -> None:
        """Record that a node was told `member`'s process exited (contract E13)."""
        self._states[host.id].down = member

    # Batches

    def turn_ended(self, host: Host) -> None:
        node = host.node
        state = self._states[host.id]
        node.check()
        self._follow_turn(host, state)
        if node.configuration is not state.understood or state.memberships.newest is not state.membership:
            self._follow_membership(host, state)
        if node.leading is not None:
            self.contact(host, node.term).check(node.leading)
            if not state.votes:
                check_takes_part(host, state)
        if _has_unseen_commands(state, host):
            self._check_applied(host, state)
        if state.down is not None:
            check_campaign_slot(host, state.down)
        if state.reported:
            self._check_reported(host, state)
        state.turns += 1
        if state.turns % _RECOUNT_EVERY == 0:
            self._check_pending(host, state)

    def stopped(self, host: Host) -> None:
        """Check a node that stopped mid-batch, when it may already have sent new entries or a new commit index."""
        log, state = host.node.log, self._states[host.id]
        has_appended = host.node.leading is not None and log.last_index > len(state.entries)
        if has_appended or log.commit_index >= len(self.committed):
            self._follow_turn(host, state)

    def _follow_turn(self, host: Host, state: CheckerState) -> None:
        """Check how a node's term, role, log and commit index changed in this batch."""
        node = host.node
        log = node.log
        if self.may_bootstrap and not state.votes:
            self._follow_bootstrap(host, state)
        if node.term != state.term or node.vote != state.vote:
            self._check_term(host, state)
        leads = node.term if isinstance(node.role, Leader) else None
        if state.leads is not None and leads != state.leads:
            state.chain = list(state.chain)  # copy: the old list remains the record of that term's leader log
        if log.base_index != state.base_index:
            self._check_base(host, state)
        length = len(state.entries)
        if log.last_index != length or (length > log.base_index and log.entry(length) is not state.entries[-1]):
            self._follow_log(host, state)
        if node.role is not state.role:
            if isinstance(state.role, Follower) and not isinstance(node.role, Follower):
                check_may_campaign(host, state, self.memberships)
            state.role = node.role
        led = state.leads  # a leader that steps down may have committed entries in the same batch
        if leads != led:
            state.leads = leads
            if leads is not None:
                led = leads
                self._check_election(host, state)
        if log.commit_index != state.commit_index:
            self._check_commit(host, state, led)

    def _follow_membership(self, host: Host, state: CheckerState) -> None:
        check_understood(host, state.memberships.newest)
        state.understood = host.node.configuration
        state.membership = state.memberships.newest
        state.membership_index = state.memberships.newest_index
        state.votes = any(host.id in half for half in state.membership.voter_sets)

    def _check_term(self, host: Host, state: CheckerState) -> None:
        node = host.node
        if node.term < state.term:
            raise InvariantError("S6", f"{host.id} went back from term {state.term} to {node.term}")
        if node.term == state.term and state.vote is not None:
            raise InvariantError("S6", f"{host.id} retracted its vote for {state.vote} in term {node.term}")
        state.term = node.term
        state.vote = node.vote

    def _check_pending(self, host: Host, state: CheckerState) -> None:
        """Check a node's count of pending bytes: entries that are uncommitted or not yet on the local disk."""
        log = host.node.log
        pending = sum(entry.size_bytes for entry in state.entries[log.appliable_index :] if entry is not None)
        if log.pending_bytes != pending:
            raise InvariantError(
                "R7", f"{host.id} counts {log.pending_bytes} pending bytes, but has {pending} in its log"
            )

    def _check_base(self, host: Host, state: CheckerState) -> None:
        """Check a log whose prefix was dropped, by compaction or by installing a snapshot."""
        node = host.node
        base = node.log.base_index
        state.base_index = base
        newest = node.snapshots.newest
        if newest is None or base > newest.index:
            raise InvariantError("S7", f"the log of {host.id} starts after entry {base}, which no snapshot covers")
        if base <= state.applied_index:
            return
        self.installs += 1
        self._statements.compare(host, "after installing a snapshot")
        if base >= len(self.committed):
            raise InvariantError("S5", f"{host.id} installs a snapshot of entry {base}, which is not committed")
        restored = host.machine.commands[: self._commands_at[base]]  # the same batch may have applied more
        if host.has_machine and restored != self.commands_up_to(base):
            raise InvariantError("N4", f"the snapshot of entry {base} restores a different state on {host.id}")
        state.chain = self.committed[: base + 1]
        state.entries = [None] * base
        state.memberships = MembershipHistory(base, self.memberships.at(base))
        state.commit_index = state.applied_index = base
        state.applied_commands = len(restored)

    def _follow_log(self, host: Host, state: CheckerState) -> None:
        log = host.node.log
        same = min(len(state.entries), log.last_index)
        while same > log.base_index and log.entry(same) is not state.entries[same - 1]:
            same -= 1
        if same < len(state.entries):
            if state.leads is not None and state.leads == host.node.term:
                raise InvariantError("S2", f"leader {host.id} of term {state.leads} changed its entry {same + 1}")
            if same < state.commit_index:
                raise InvariantError("R1", f"{host.id} truncates entry {same + 1} below its commit index")
            self._statements.compare(host, "after truncating its log")
            del state.entries[same:]
            del state.chain[same + 1 :]
            state.memberships.truncate(same + 1)
        for index in range(same + 1, log.last_index + 1):
            entry = log.entry(index)
            if entry.index != index:
                raise InvariantError("S5", f"{host.id} holds entry {entry.index} at the wrong log position, {index}")
            state.entries.append(entry)
            state.chain.append(self._chains.extend(state.chain[-1], entry, host))
            if entry.kind == CONFIGURATION:
                state.memberships.append(entry)
                if index > len(self.inherited) and not self._replaces_own_settings(host, state, entry):
                    check_step(host, state, index)
                    if state.leads == entry.term:
                        check_new_voters_answer(host, state, index, self._election_timeout_ms)

    def _replaces_own_settings(self, host: Host, state: CheckerState, entry: Entry) -> bool:
        """Whether a follower gets its first configuration entry, which starts from its leader's settings."""
        return (
            self.may_bootstrap and not host.node.leads(entry.term) and not state.memberships.index_before(entry.index)
        )

    def _check_election(self, host: Host, state: CheckerState) -> None:
        term = host.node.term
        self.elections += 1
        other = self._leaders.setdefault(term, host.id)
        if other != host.id:
            raise InvariantError("S1", f"{other} and {host.id} both lead term {term}")
        if host.id != state.disk_vote or term != state.disk_term:
            raise InvariantError("E1", f"{host.id} leads term {term} without a durable vote for itself")
        votes = votes_for(host, state)
        counted_by = in_force(state)
        if not any(is_quorum(votes, voter_sets) for voter_sets in counted_by):
            raise InvariantError("E2", f"{host.id} leads term {term} with only the votes of {votes}, not a quorum")
        if host.node.log.last_term != term:
            raise InvariantError("R3", f"{host.id} leads term {term} without a no-op of that term")
        self._durability.elected(host, Election(votes, counted_by, state.chain), self._log.terms)
        self._leader_chains[term] = state.chain
        state.echoes = {}

    def _check_commit(self, host: Host, state: CheckerState, led: int | None) -> None:
        log = host.node.log
        index = log.commit_index
        if index < state.commit_index:
            raise InvariantError("S6", f"the commit index of {host.id} decreased from {state.commit_index} to {index}")
        if index >= len(state.chain):
            raise InvariantError("S7", f"{host.id} commits {index}, beyond its last entry")
        state.commit_index = index
        if index < len(self.committed) and state.chain[index] == self.committed[index]:
            return
        if led is not None and log.term_at(index) == led:
            # Check this first: a later leader that lost the entry in a power loss explains every failure below.
            self._durability.committed_in(led, index, state.chain)
        if index < len(self.committed):
            raise InvariantError("S5", f"{host.id} commits entry {index}, which differs from the one committed before")
        if state.chain[len(self.committed) - 1] != self.committed[-1]:
            raise InvariantError(
                "S5", f"{host.id} commits entries below {index} that differ from those committed before"
            )
        if led is None:
            raise InvariantError("R2", f"follower {host.id} commits {index} before any leader has committed that entry")
        if log.term_at(index) != led:
            raise InvariantError(
                "R3", f"leader {host.id} of term {led} commits an entry of an earlier term by counting replicas"
            )
        for missing in range(len(self.committed), index + 1):
            entry = state.entries[missing - 1]
            if entry is None:
                raise InvariantError("S7", f"{host.id} has compacted entry {missing} before it was committed")
            self._log.add(entry, state.chain[missing], led)
        self._durability.check_committed(host, index, in_force(state))

    def _check_applied(self, host: Host, state: CheckerState) -> None:
        log = host.node.log
        applied = log.applied_index
        if applied < state.applied_index:
            raise InvariantError("S6", f"the applied index of {host.id} decreased to {applied}")
        if applied > state.commit_index:
            raise InvariantError("S7", f"{host.id} applied {applied}, beyond its commit index {state.commit_index}")
        if applied >= len(state.disk_chain) or state.disk_chain[applied] != state.chain[applied]:
            raise InvariantError("S7", f"{host.id} applied entry {applied}, which is not on its own disk")
        if host.is_witness:
            state.applied_index = applied
            return
        new = self._commands[state.applied_commands : self._commands_at[applied]]
        if host.machine.commands[state.applied_commands :] != new:
            raise InvariantError("S5", f"{host.id} applied commands that differ from the log up to entry {applied}")
        state.applied_index = applied
        state.applied_commands = len(host.machine.commands)

    # Disks

    def disk_changed(self, host: Host, write: Write) -> None:
        self._durability.changed(host, write)

    def disk_cut(self, host: Host, index: int) -> None:
        self._statements.lost_power(host, index)
        self._durability.cut(host, index)

    def disk_lost(self, host: Host) -> None:
        """Record that a node's disk was replaced, which erases its votes."""
        self._durability.lost(host, self._initial_membership(host))

    def disk_restored(self, host: Host) -> None:
        """Record that a node's new disk holds the snapshot from which this cluster starts."""
        self._durability.began(host, None)

    def check_electable_member_exists(self) -> None:
        self._durability.check_electable_member_exists()

    def configurations(self) -> list[Membership]:
        return self._durability.configurations()

    # Answers and sent messages

    def answered(self, host: Host) -> None:
        self._statements.answered(host)

    def sent(self, host: Host, receiver: str, message: Message) -> None:
        """Check that the term, vote or entries that an outgoing message vouches for are on the sender's disk."""
        state = self._states[host.id]
        if message.term > state.disk_term and message.binds_term:
            raise InvariantError("E1", f"{host.id} sends {message!r} while its durable term is {state.disk_term}")
        self._statements.sent(host, receiver, message)
        if type(message) is Heartbeat:
            self.contact(host, message.term).sent(message)
        elif type(message) is TimeoutNow:
            self.contact(host, message.term).sent_timeout_now()
        elif type(message) is VoteReply:
            self._check_vote(host, state, receiver, message)
        elif type(message) is VoteRequest:
            chain = state.disk_chain
            if state.disk_term != message.term or state.disk_vote != host.id:
                raise InvariantError(
                    "E1", f"{host.id} requests votes in term {message.term} before its own vote is durable"
                )
            index = message.last_index
            if index >= len(chain) or not self._chains.ends_with(chain[index], index, message.last_term):
                raise InvariantError("E1", f"{host.id} advertises entry {index}, which is not durable")
            if self._names_cluster(message):
                self._statements.advertised(host, message.term, chain[: index + 1])
        elif type(message) is AppendAccepted:
            leader_chain = self._leader_chains.get(message.term)
            index = message.match_index
            if index >= len(state.disk_chain):
                raise InvariantError("R2", f"{host.id} acknowledges entry {index}, which is not on its disk")
            if leader_chain is not None and (
                index >= len(leader_chain) or state.disk_chain[index] != leader_chain[index]
            ):
                raise InvariantError("R2", f"{host.id} acknowledges entry {index}, which differs from its leader's")
            if leader_chain is not None and self._names_cluster(message):
                self._statements.acknowledged(host, message.term, index)
        elif type(message) is HeartbeatEcho:
            # Checked at the end of the batch, which may still commit entries.
            state.reported.append((message.commit, state.disk_chain[message.commit : message.commit + 1]))

    def _names_cluster(self, message: Message) -> bool:
        """Whether it is clear which cluster the sender is in. If not, another may replace its log (assumption 3)."""
        return not Exemption.HIDDEN_CLUSTER.covers(self.may_bootstrap and not message.cluster)

    def _check_vote(self, host: Host, state: CheckerState, candidate: str, message: VoteReply) -> None:
        voted = state.disk_term == message.term and state.disk_vote == candidate
        if not message.granted:
            if voted:
                raise InvariantError(
                    "E2", f"{host.id} denies {candidate} its vote in term {message.term} after already voting for it"
                )
            return
        if not voted:
            raise InvariantError(
                "E1", f"{host.id} grants its vote in term {message.term} to {candidate} before the vote is durable"
            )

    def _check_reported(self, host: Host, state: CheckerState) -> None:
        for commit, held in state.reported:
            if not held or held != self.committed[commit : commit + 1]:
                raise InvariantError(
                    "S7", f"{host.id} reports entry {commit} as committed, but its disk lacks the entry"
                )
        state.reported.clear()


def _has_unseen_commands(state: CheckerState, host: Host) -> bool:
    """Whether the host has applied commands that the checker has not seen; after a restore, all are unseen."""
    if host.node.snapshots.restoring is not None:
        if host.node.leading is not None:
            raise InvariantError("N7", f"{host.id} leads while its state machine is being restored")
        state.is_restoring = True
        state.applied_commands = 0
        return False
    if state.is_restoring:
        state.is_restoring = False
        return True
    return host.node.log.applied_index != state.applied_index or len(host.machine.commands) != state.applied_commands


def check_campaign_slot(host: Host, down: str) -> None:
    """Check that a follower that campaigns early after a leader failure lets higher-ranked members go first.

    This checks the planned time, not the outcome: lost messages and clock drift may spoil any single election.
    """
    node = host.node
    role = node.role
    if not isinstance(role, Follower) or role.leader != down or not node.eligibility.may_campaign:
        return
    if role.deadline is None or role.deadline >= role.timer_start_ms + role.timeout_ms:
        return
    configuration = node.configuration
    order = sorted(configuration.voters, key=lambda id: (-configuration.priority(id), id))
    if host.id not in order:
        return
    ahead = [
        id
        for id in order[: order.index(host.id)]
        if id != down and id in configuration.incarnations and id not in configuration.witnesses
    ]
    left_ms = role.deadline - node.eligibility.promised_until_ms
    if ahead and left_ms < len(ahead) * node.config.heartbeat_interval_ms:
        raise InvariantError(
            "E13",
            f"{host.id} plans to campaign too soon after the lease promises expire, "
            f"leaving no slot for {', '.join(ahead)} to campaign first",
        )
