"""Which entries a leader sends to its witnesses, and when (contract M8).

A witness votes based on its own log. If that is ahead of the full voters' logs, it can block their election when the
leader fails. In *normal* mode a witness therefore receives only entries that the full voters have committed on their
own, so a cluster of two full voters and a witness survives the permanent loss of any one member. If a full voter needed
for that quorum stops storing entries, the leader switches to *degraded* mode: the witness receives every entry that any
full voter (including the leader) has on disk, and is needed to commit.

Safety never depends on the mode: like any voter, a witness counts only for the entries that it holds.

Messages are addressed by id only, and by the time one arrives, a witness's id may belong to a full member, or vice
versa. A full member that stored entries without their commands would diverge, so data meant for a witness carries a
marker.
"""

from .. import const
from ..entries import COMMAND, NOOP, Entry
from ..messages import SnapshotChunk
from ..quorum import majority

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..leader import Leader
    from ..snapshot import Snapshot


_STUCK_TIMEOUTS = const(3)  # election timeouts before a reachable full voter that stores nothing counts as stuck

# The markers are well-formed content, so that witnesses of earlier releases simply store them.
_COMMAND_MARK = const(b"w")  # sent as the payload of a no-op, which is otherwise empty
_SNAPSHOT_MARK = const(b"quorate witness")
_SNAPSHOT_MARK_FINGERPRINT = const(0xF34AD705C)


def marked_entries(entries: "tuple[Entry, ...]") -> "tuple[Entry, ...]":
    """Return entries as a leader sends them to a witness: with a marker in place of each command."""
    return tuple(
        [
            Entry(entry.index, entry.term, NOOP, _COMMAND_MARK, entry.stamp_ms) if entry.kind == COMMAND else entry
            for entry in entries
        ]
    )


def marked_chunk(leader: str, term: int, snapshot: "Snapshot") -> SnapshotChunk:
    """Return the witness form of a snapshot: its metadata, with a marker as the content."""
    return SnapshotChunk(leader, term, snapshot, _SNAPSHOT_MARK_FINGERPRINT, 0, _SNAPSHOT_MARK, True)


def entries_to_store(entries: "tuple[Entry, ...]", is_witness: "bool | None") -> "tuple[Entry, ...] | None":
    """Convert received entries to their stored form; None if a full member received entries meant for a witness."""
    is_marked = NOOP in [entry.kind for entry in entries if entry.data]
    if not (is_marked or is_witness):
        return entries
    return None if is_witness is False else tuple([entry.without_payload() for entry in entries])


def chunk_to_store(chunk: SnapshotChunk, is_witness: "bool | None") -> "SnapshotChunk | None":
    """Convert a received chunk to its stored form; None if it was meant for the other kind of member."""
    if chunk.fingerprint != _SNAPSHOT_MARK_FINGERPRINT or chunk.data != _SNAPSHOT_MARK:
        return None if is_witness and chunk.fingerprint else chunk
    return None if is_witness is False else SnapshotChunk(chunk.sender, chunk.term, chunk.snapshot, 0, 0, b"", True)


class WitnessMachine:
    """The state machine of a witness, which has no state."""

    def apply(self, entry) -> None:
        """Ignore a command; a witness has only its index and term."""

    def snapshot(self):
        """Return the content of a snapshot, which is empty."""
        return ()

    def restore(self, chunks) -> None:
        """Do nothing: a witness has no state to restore."""


class WitnessMode:
    """Decides, on the leader, which entries witnesses are sent: normal or degraded mode.

    Attributes:
        degraded: whether a witness holds, or was sent, entries that the full voters have not committed by themselves.
    """

    def __init__(self, leader: "Leader") -> None:
        self._leader = leader
        self._sends_all = False
        self._sent_index = 0  # the last entry sent to any witness
        self._close_index = 0  # commit index at the last heartbeat; full voters that have it count as caught up
        self.degraded = False

    def update(self, now: int) -> None:
        """Choose the mode, based on which full voters are storing entries and how far behind they are."""
        configuration = self._leader.node.configuration
        if not configuration.witnesses:
            self._sends_all = self.degraded = False
            return
        held = self._held_by_full_voters()
        if not self._full_voters_suffice(now):
            self._sends_all = True
        elif held >= self._close_index:
            self._sends_all = False
        self.degraded = self._sends_all or self._sent_index > held

    def beat(self) -> None:
        """Record the commit index once per heartbeat round."""
        self._close_index = self._leader.node.log.commit_index

    def limit(self) -> int:
        """Return the index of the last entry that a witness may be sent now."""
        leader = self._leader
        configuration = leader.node.configuration
        if not self._sends_all:
            return min(leader.node.log.commit_index, self._held_by_full_voters())
        # An entry that is on no full voter's disk may be lost with the leader. A witness that had it would then be
        # ahead of every member that can be elected, forever.
        return max([leader.match_of(member) for member in configuration.members if configuration.may_lead(member)])

    def sent(self, last_index: int) -> None:
        """Record the index of the last entry sent to a witness."""
        self._sent_index = max(self._sent_index, last_index)

    def _full_voters_suffice(self, now: int) -> bool:
        """Whether the healthy full voters form a majority of each voter set without the witnesses."""
        leader = self._leader
        configuration = leader.node.configuration
        for half in configuration.voter_sets:
            working = [voter for voter in configuration.full_voters(half) if self._works(voter, now)]
            if len(working) < majority(len(half)):
                return False
        return True

    def _works(self, voter: str, now: int) -> bool:
        """Whether a full voter is reachable and storing entries, that is, its disk is neither full nor hung.

        A voter that has not responded since the election counts as unreachable, because it may never respond.
        """
        leader = self._leader
        if voter == leader.node.id:
            return True
        grace_ms = _STUCK_TIMEOUTS * leader.node.config.election_timeout_ms
        return leader.hears(voter, now) and not leader.progress[voter].is_stuck(now, grace_ms)

    def _held_by_full_voters(self) -> int:
        """Return the highest index that a majority of each voter set holds without counting witnesses."""
        leader = self._leader
        configuration = leader.node.configuration
        lowest = leader.node.log.last_index
        for half in configuration.voter_sets:
            held = sorted([leader.match_of(voter) for voter in configuration.full_voters(half)])
            needed = majority(len(half))
            lowest = min(lowest, held[len(held) - needed] if needed <= len(held) else 0)
        return lowest
