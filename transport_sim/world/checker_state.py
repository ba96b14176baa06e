"""The checker's record of one node, and the errors that report a violated invariant."""

from __future__ import annotations

from quorate.raft.entries import Entry
from quorate.raft.errors import PortableError
from quorate.raft.membership import Configuration

from .membership import Membership, MembershipHistory


class InvariantError(PortableError):
    """An invariant was violated.

    Attributes:
        invariant: the invariant's id in the contract.
        node: the node on which the violation was observed, or None.
        place: for an unexpected exception, its type and source location.
    """

    def __init__(self, invariant: str, message: str, place: str | None = None) -> None:
        super().__init__(f"{invariant}: {message}")
        self.place = place
        self.invariant = invariant
        self.node: str | None = None
        self.message = message


class CommittedLost(InvariantError):
    """Committed entries were lost in a way that the sync policy permits (contract D6); see `aftermath.py`."""

    def __init__(self, message: str) -> None:
        super().__init__("D6", message)


class CheckerState:
    """The checker's record of one node: prefix ids for its log and disk, and values that must never decrease."""

    __slots__ = ("__dict__", "chain", "disk_chain", "entries", "membership", "memberships", "term")  # see `Host`

    def __init__(self) -> None:
        self.entries: list[Entry | None] = []  # None for entries that a snapshot replaced
        self.base_index = 0
        self.chain = [0]  # chain[i] identifies the prefix that ends with entry i
        self.disk_chain = [0]
        self.lost_chain: list[int] = []  # the chains of the node's most recently lost disk
        self.lost_power: set[int] = set()  # chains of the prefixes whose last entry a power loss dropped
        self.synced_index = 0  # last index that survives a power loss under any sync policy
        self.installed_index = 0  # the last snapshot that has replaced the log on the disk
        self.disk_memberships: MembershipHistory | None = None  # None while the disk holds no configuration
        self.memberships = MembershipHistory(0, Membership())  # the configurations in the node's log
        self.membership = Membership()  # the newest configuration as of the last batch
        self.membership_index = 0  # log index of `membership`
        self.votes = False  # whether the node is a voter in `membership`
        self.understood: Configuration | None = None  # the node's own decoding of `membership`
        self.disk_term = 0
        self.disk_vote: str | None = None
        self.term = 0
        self.vote: str | None = None
        self.commit_index = 0
        self.applied_index = 0
        self.applied_commands = 0
        self.is_restoring = False
        self.leads: int | None = None  # the node's term, if it was leader after the last batch
        self.role: object = None  # the node's role after the last batch
        self.down: str | None = None  # the peer reported dead, unless it has been heard from since
        self.granted: set[tuple[str, int, int]] = set()  # votes received: (voter, term, incarnation)
        self.echoes: dict[str, int] = {}  # while leading: arrival time of each member's last heartbeat response
        self.reported: list[tuple[int, list[int]]] = []  # commit indexes reported in this batch, with chains
        self.turns = 0
