"""The committed log of a cluster, recorded from the first leader that committed each entry.

A cluster that was recovered or restored from another starts with that cluster's entries (contract M9).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.raft.entries import COMMAND, CONFIGURATION, Entry
from quorate.raft.machines.session_commands import RELEASE
from quorate.raft.membership import Configuration
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership, MembershipHistory
from quorate.transport_sim.world.reference import sealed_fence

from .session_model import SessionModel

_SNAPSHOT = -1  # in place of an entry's kind


@dataclass(frozen=True)
class InheritedState:
    """The initial state of a recovered or restored cluster.

    Attributes:
        entries: the inherited entries, from index 1; they count as committed.
        start: index and term of the snapshot that all members start from; None if that snapshot ends at the last
            inherited entry.
        membership: the initial members; None if the entries define them.
        skipped: how far the state machine advances its counters, so that it never reissues a number (contract M14).
        floor: the minimum value from which those counters continue.
        first: the configuration before the inherited entries.
    """

    entries: Sequence[Entry] = ()
    start: tuple[int, int] | None = None
    membership: Membership | None = None
    skipped: int = 0
    floor: int = 0
    first: Configuration | None = None


NOTHING = InheritedState()


class CommittedLog:
    """The committed log, which is append-only.

    Attributes:
        known: the ids (chains) of all log prefixes in the cluster.
        chains: the id of each committed log prefix, starting at index 0.
        terms: the term of the first leader that committed each index; 0 for inherited entries.
        commands: the commands that the state machine must have applied, in order.
        commands_at: the number of commands in each committed prefix.
    """

    def __init__(
        self, configuration: Configuration, sessions: SessionModel, heritage: InheritedState, known: Chains
    ) -> None:
        self.known = known
        self.chains = [0]
        self.terms = [0]
        self.memberships = MembershipHistory(0, Membership.read((heritage.first or configuration).encode()))
        self.commands = sessions.applied
        self.commands_at = [0]
        self._sessions = sessions
        self._stamp_ms = 0
        self._command_index = 0  # of the last command that is no step of a rollout
        for entry in heritage.entries:
            self.add(entry, self.known.inherit(self.chains[-1], entry), 0)
        if heritage.start is not None:
            self._skip_to(*heritage.start, configuration.cluster)
        if heritage.skipped:
            sessions.skip_numbers(heritage.skipped, heritage.floor)
        if heritage.membership is not None:
            self.memberships.begin(len(self.chains) - 1, heritage.membership)

    def add(self, entry: Entry, chain: int, term: int) -> None:
        """Append an entry that the leader of `term` committed, and check that log time does not decrease."""
        if entry.stamp_ms < self._stamp_ms:
            raise InvariantError(
                "C1", f"log time decreases from {self._stamp_ms} ms to an earlier time at entry {len(self.chains)}"
            )
        self._stamp_ms = entry.stamp_ms
        if entry.kind == COMMAND:
            self._check_fence(entry)
            self._sessions.read(entry, self.memberships.newest.feature_level)
        elif entry.kind == CONFIGURATION:
            self.memberships.append(entry)
        self.chains.append(chain)
        self.terms.append(term)
        self.commands_at.append(len(self.commands))

    def _check_fence(self, entry: Entry) -> None:
        """Check that commands wait while the state passes to other code."""
        if entry.data[:1] != bytes([RELEASE]):
            self._command_index = entry.index
            return
        fence_index = sealed_fence(entry.data[1:])
        if fence_index is not None and fence_index < self._command_index:
            raise InvariantError("T5", f"entry {self._command_index} has passed the fence at {fence_index}")

    def _skip_to(self, index: int, term: int, cluster: int) -> None:
        """Skip ahead to the index of a snapshot that replaces the whole log so far."""
        left_out = index + 1 - len(self.chains)
        self.chains += [self.known.snapshot(self.chains[-1], index, term, cluster)] * left_out
        self.terms += [0] * left_out
        self.commands_at += [len(self.commands)] * left_out


class Chains:
    """Assigns each distinct log prefix in a cluster an integer id, its *chain*. Chain 0 is the empty log.

    Two prefixes have the same chain only if all their entries are equal, so one comparison compares whole logs.
    """

    def __init__(self) -> None:
        self._ids: dict[tuple[int, int, int, int, bytes], int] = {}
        self._before: dict[int, int] = {}  # chain -> chain of the same prefix without its last entry
        self._at: dict[tuple[int, int], int] = {}  # (index, term) -> chain, the same in every log

    def ends_with(self, chain: int, index: int, term: int) -> bool:
        """Whether a log prefix ends with this entry."""
        return chain == self._at.get((index, term), 0)

    def extend(self, chain: int, entry: Entry, host: Host) -> int:
        """Return the id of the log prefix `chain` with `entry` appended, and check the log matching property."""
        if host.is_witness and entry.kind == COMMAND:
            return self._witnessed(chain, entry, host)
        return self.add(chain, entry, host.id)

    def add(self, chain: int, entry: Entry, owner: str) -> int:
        """Append `entry` to a full member's (not a witness's) log prefix, and return the new prefix's id."""
        extended = self._id_of(chain, entry)
        self._before[extended] = chain
        if self._at.setdefault((entry.index, entry.term), extended) != extended:
            raise InvariantError(
                "S3",
                f"the log of {owner} up to entry {entry.index} of term {entry.term} differs from another member's log",
            )
        return extended

    def inherit(self, chain: int, entry: Entry) -> int:
        """Like `add`, for an entry that the cluster has taken over from another."""
        return self.add(chain, entry, "the first cluster")

    def snapshot(self, chain: int, index: int, term: int, cluster: int) -> int:
        """Return the prefix id for a log that starts with a snapshot from another cluster."""
        replaced = self._ids.setdefault((chain, term, _SNAPSHOT, index, b"%d" % cluster), len(self._ids) + 1)
        self._at[index, term] = replaced
        return replaced

    def entries(self, chain: int) -> list[Entry]:
        """Return the entries of the log prefix with this id, except those that a `snapshot` stands for."""
        made = list(self._ids)  # chain n is item n - 1
        back = []
        while chain:
            back.append(made[chain - 1])
            chain = made[chain - 1][0]
        entries = []
        index = 0
        for _, term, kind, stamp_or_index, data in reversed(back):
            if kind == _SNAPSHOT:
                index = stamp_or_index
            else:
                index += 1
                entries.append(Entry(index, term, kind, data, stamp_or_index))
        return entries

    def _id_of(self, chain: int, entry: Entry) -> int:
        ids = self._ids
        return ids.setdefault((chain, entry.term, entry.kind, entry.stamp_ms, entry.data), len(ids) + 1)

    def _witnessed(self, chain: int, entry: Entry, host: Host) -> int:
        """Append `entry` to a witness's log prefix, which lacks command data, and return the new prefix's id."""
        extended = self._at.get((entry.index, entry.term), 0)
        if entry.data or self._before.get(extended) != chain:
            raise InvariantError(
                "M8", f"witness {host.id} has entry {entry.index} of term {entry.term}, which no leader has created"
            )
        return extended
