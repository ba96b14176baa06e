"""The committed log of a cluster, recorded from the first leader that committed each entry.

A cluster that was recovered or restored from another starts with that cluster's entries (contract M9).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from raft.entries import COMMAND, CONFIGURATION, Entry
from raft.membership import Configuration
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.membership import Membership, MembershipHistory

from .chains import Chains
from .session_model import SessionModel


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

    def __init__(self, configuration: Configuration, sessions: SessionModel, heritage: InheritedState) -> None:
        self.known = Chains()
        self.chains = [0]
        self.terms = [0]
        self.memberships = MembershipHistory(0, Membership.read((heritage.first or configuration).encode()))
        self.commands = sessions.applied
        self.commands_at = [0]
        self._sessions = sessions
        self._stamp_ms = 0
        for entry in heritage.entries:
            self.add(entry, self.known.add(self.chains[-1], entry, "the first cluster"), 0)
        if heritage.start is not None:
            self._skip_to(*heritage.start)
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
            self._sessions.read(entry, self.memberships.newest.feature_level)
        elif entry.kind == CONFIGURATION:
            self.memberships.append(entry)
        self.chains.append(chain)
        self.terms.append(term)
        self.commands_at.append(len(self.commands))

    def _skip_to(self, index: int, term: int) -> None:
        """Skip ahead to the index of a snapshot that replaces the whole log so far."""
        left_out = index + 1 - len(self.chains)
        self.chains += [self.known.snapshot(self.chains[-1], index, term)] * left_out
        self.terms += [0] * left_out
        self.commands_at += [len(self.commands)] * left_out
