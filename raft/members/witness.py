"""Which entries a leader sends to its witnesses, and when (contract M8).

A witness votes by the log that it holds. If it is ahead of the full voters, it can keep them from being elected when
the leader fails. So in *normal* mode a witness receives only what the full voters have committed by themselves, and any
one of two full voters and a witness may be lost for good. If a full voter that is needed for that stores nothing, the
leader changes to *degraded* mode: the witness receives everything that some full voter has on disk, the leader
included, and is needed to commit.

Safety never depends on the mode: like any voter, a witness is counted for what it holds.

A message names only the id of its receiver, and that id may have a disk of the other kind by the time it arrives. A
full member that stored entries without their commands would diverge. So data meant for a witness carries a marker.
"""

from .. import const
from ..entries import COMMAND, NOOP, Entry
from ..messages import SnapshotChunk
from ..quorum import majority

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..leader import Leader
    from ..snapshot import Snapshot


_STUCK_TIMEOUTS = const(3)  # election timeouts after which a full voter that is reachable, but stores nothing, is stuck

# The markers are well-formed content, so that witnesses of earlier releases simply store them.
_COMMAND_MARK = const(b"w")  # as the payload of a no-op, which otherwise has none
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
    """Return a snapshot as a leader sends it to a witness: its position and configuration, and a marker as content."""
    return SnapshotChunk(leader, term, snapshot, _SNAPSHOT_MARK_FINGERPRINT, 0, _SNAPSHOT_MARK, True)


def entries_to_store(entries: "tuple[Entry, ...]", is_witness: "bool | None") -> "tuple[Entry, ...] | None":
    """Return received entries as a storage of this kind keeps them; None if they are not for it."""
    is_marked = NOOP in [entry.kind for entry in entries if entry.data]
    if not (is_marked or is_witness):
        return entries
    return None if is_witness is False else tuple([entry.without_payload() for entry in entries])


def chunk_to_store(chunk: SnapshotChunk, is_witness: "bool | None") -> "SnapshotChunk | None":
    """Return a received chunk as a storage of this kind keeps it; None if it is not for it."""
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
        """Restore nothing."""


class WitnessMode:
    """The witness mode of one leader.

    Attributes:
        degraded: whether a witness holds, or was sent, entries that the full voters have not committed by themselves.
    """

    def __init__(self, leader: "Leader") -> None:
        self._leader = leader
        self._sends_all = False
        self._sent_index = 0  # the last entry sent to any witness
        self._close_index = 0  # an earlier commit index: full voters that hold it are close behind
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
        """Return the last entry that a witness may be sent now."""
        leader = self._leader
        configuration = leader.node.configuration
        if not self._sends_all:
            return min(leader.node.log.commit_index, self._held_by_full_voters())
        # An entry that is on no full voter's disk may be lost with the leader. A witness that had it would then be
        # ahead of every member that can be elected, forever.
        return max([leader.match_of(member) for member in configuration.members if configuration.may_lead(member)])

    def sent(self, last_index: int) -> None:
        """Record the last entry that a witness was sent."""
        self._sent_index = max(self._sent_index, last_index)

    def _full_voters_suffice(self, now: int) -> bool:
        """Whether in each voter set the full voters that store entries form a majority without witnesses."""
        leader = self._leader
        configuration = leader.node.configuration
        for half in configuration.voter_sets:
            working = [voter for voter in configuration.full_voters(half) if self._works(voter, now)]
            if len(working) < majority(len(half)):
                return False
        return True

    def _works(self, voter: str, now: int) -> bool:
        """Whether a full voter is reachable and stores entries: its disk may be full, or hang.

        One that has not responded since the election counts as unreachable, because it may never respond.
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
