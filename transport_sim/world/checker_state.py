"""The checker's record of one node, and the errors that report a violated invariant."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft.entries import Entry
from raft.errors import PortableError
from raft.membership import Configuration

from .membership import Membership, MembershipHistory

if TYPE_CHECKING:
    from .host import Host


class InvariantError(PortableError):
    """An invariant was violated.

    Attributes:
        invariant: its number in the contract.
        node: the node on which it was observed, or None.
        place: for an unexpected exception, its type and source location.
    """

    def __init__(self, invariant: str, message: str, place: str | None = None) -> None:
        super().__init__(f"{invariant}: {message}")
        self.place = place
        self.invariant = invariant
        self.node: str | None = None
        self.message = message


class CommittedLost(InvariantError):
    """Committed entries were lost as the sync policy allows (contract D6); see `aftermath.py` for what follows."""

    def __init__(self, message: str) -> None:
        super().__init__("D6", message)


class CheckerState:
    """The checker's record of one node: its log and disk as chains of hashes, and values that must never decrease."""

    def __init__(self) -> None:
        self.entries: list[Entry | None] = []  # None for entries that a snapshot replaced
        self.base_index = 0
        self.chain = [0]  # chain[i] identifies the prefix that ends with entry i
        self.disk_chain = [0]
        self.lost_chain: list[int] = []  # the chain of the disk that was lost last
        self.lost_power: set[int] = set()  # chains of the prefixes whose last entry a power loss dropped
        self.synced_index = 0  # last entry that survives any power loss, whatever the policy
        self.disk_memberships: MembershipHistory | None = None  # None while the disk holds no configuration
        self.memberships = MembershipHistory(0, Membership())  # the configurations in its log
        self.membership = Membership()  # the newest one after the last batch
        self.membership_index = 0  # index of its entry
        self.rolled_ms = 0  # when it took effect
        self.votes = False  # whether it makes the node a voter
        self.understood: Configuration | None = None  # how the node itself decoded it
        self.disk_term = 0
        self.disk_vote: str | None = None
        self.term = 0
        self.vote: str | None = None
        self.commit_index = 0
        self.applied_index = 0
        self.applied_commands = 0
        self.is_restoring = False
        self.leads: int | None = None  # the term that it led after the last batch
        self.role: object = None  # its role at that time
        self.refusable: set[str] = set()  # senders of anything but requests from its own cluster, in this batch
        self.replied: set[str] = set()  # senders of replies to pre-votes, since its term last changed
        self.heard_ms: int | None = None  # last contact with a leader of its term, before this batch
        self.down: str | None = None  # the peer reported dead, unless it has been heard from since
        self.down_spoke = False  # whether a heartbeat or an append from that peer has arrived since
        self.granted: set[tuple[str, int, int]] = set()  # votes received: (voter, term, incarnation)
        self.led_since_ms = 0
        self.echoes: dict[str, int] = {}  # arrival of each member's last heartbeat reply in the term it leads
        self.hearing: int | None = None  # term of a leader whose message is in this batch
        # Other messages in this batch: the campaigns of pre-vote requests, the terms of vote requests, and the terms of
        # all other messages that may raise the node's term.
        self.asked: set[int] = set()
        self.vote_terms: set[int] = set()
        self.other_terms: set[int] = set()
        self.reported: list[tuple[int, list[int]]] = []  # commit indexes reported in this batch, with chains
        self.turns = 0

    def misses_commands_of(self, host: Host) -> bool:
        """Whether the state machine has new commands; after a restore, all of them are new."""
        if host.node.snapshots.restoring is not None:
            if host.node.leading is not None:
                raise InvariantError("N7", f"{host.id} leads while its state machine is being restored")
            self.is_restoring = True
            self.applied_commands = 0
            return False
        was_restoring, self.is_restoring = self.is_restoring, False
        has_applied = host.node.log.applied_index != self.applied_index
        return was_restoring or has_applied or len(host.machine.commands) != self.applied_commands
