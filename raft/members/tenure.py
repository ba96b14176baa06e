"""Tenures: the periods in which a member may do leader-only work, each with a fencing token (contract H6 to H8).

Every tenure has a log entry of its own, created by its leader: the term's no-op, or another no-op if the term has
already had a tenure. The tenure begins once that entry is applied, and its token is the entry's index. So tokens are
ordered as the log is, whatever the state machine and the feature level.

A tenure is not a lease. It ends by the member's own clock, but another member's may begin before that.

A restored cluster may repeat the indexes of an earlier restore, so it adds an offset to them, which is derived from the
wall clock at the restore and stored in the cluster id (docs/adr/0022).
"""

from ..entries import NOOP
from .recovery import SKIPPED

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..leader import Leader
    from ..node import Node
    from ..snapshot import Snapshot

# The id of a restored cluster, from the highest bit: 10 bits of tag, 38 of offset, 16 random ones.
_TAG = 0b1011010011
_OFFSET_BITS = 38
_RANDOM_BITS = 16
_OFFSET_UNIT = 1 << 14


class Tenure:
    """One period of leadership. Other threads may call `holds` and `end`.

    Attributes:
        token: the fencing token.
        expires_ms: when the tenure ends unless it is extended, by the member's clock.
    """

    def __init__(self, token: int, expires_ms: int) -> None:
        self.token = token
        self.expires_ms = expires_ms
        self._has_ended = False

    def holds(self, now: int) -> bool:
        """Whether the tenure still lasts. Once this has returned False, it always does."""
        if now >= self.expires_ms:
            self._has_ended = True
        return not self._has_ended

    def end(self) -> None:
        self._has_ended = True


class Tenures:
    """Begins, extends and ends the tenures of one node.

    Attributes:
        current: the tenure as of the last `update`, or None. It may have expired since.
    """

    def __init__(self, node: "Node") -> None:
        self.current: "Tenure | None" = None
        self._node = node
        self._leader: "Leader | None" = None
        self._index = 0  # the entry of the current or the next tenure
        self._is_used = False  # whether a tenure has had that entry

    def update(self, now: int, has_jobs: bool) -> bool:
        """Follow the node; call this when its role or its contact changes, and while a leader has no tenure.

        Args:
            has_jobs: whether anything uses the tokens. If not, the tenures of one term share an entry and a token.

        Returns:
            Whether an entry was appended, in which case the node needs another batch.
        """
        node = self._node
        leader = node.leading
        if leader is not self._leader:
            self._end()
            self._leader = leader
            self._index = 0 if leader is None else leader.first_index
            self._is_used = False
        if leader is None:
            return False
        if node.transfer is not None or node.yield_reason or node.is_held():  # a successor may come at any moment
            self._end()
            return False
        expires_ms = leader.quorum_heard_ms(node.now) + leader.grace_ms
        if self.current is not None and self.current.holds(now):
            # The grace period shrinks when the leader leaves quiescence, before the followers can respond.
            self.current.expires_ms = max(self.current.expires_ms, expires_ms)
            return False
        self._end()
        if now >= expires_ms:
            return False
        if self._is_used and has_jobs:
            self._index = leader.append(NOOP, b"", node.now)
            self._is_used = False
            return True
        if node.log.readable_index >= self._index:
            root = node.configuration.root or node.configuration.cluster
            self.current = Tenure(token_offset(root, node.term) + self._index, expires_ms)
            self._is_used = True
        return False

    def _end(self) -> None:
        if self.current is not None:
            self.current.end()
            self.current = None


def token_offset(cluster: int, term: int) -> int:
    """Return what a cluster adds to an index to make a token: 0 unless `restored_cluster_id` made this root id."""
    # Any other id is random and may have the tag by chance, but only a restore takes the term this high.
    if term < SKIPPED or cluster >> (_OFFSET_BITS + _RANDOM_BITS) != _TAG:
        return 0
    return (cluster >> _RANDOM_BITS) % (1 << _OFFSET_BITS) * _OFFSET_UNIT


def restored_cluster_id(backup: "Snapshot", skipped: int, floor: int, random: int) -> int:
    """Return the id for a cluster that is restored from a backup, such that its tokens continue above `floor`.

    Args:
        skipped: how many indexes the new cluster skips.
        floor: the wall clock, as a number below 2**52. If that is behind the backup's tokens, they skip with the
            indexes.
        random: a random number, 0 or more.
    """
    old = backup.configuration.cluster
    offset = token_offset(backup.configuration.root or old, backup.term)
    if floor > offset + backup.index:
        offset = max(0, floor - backup.index - skipped)
    units = (offset + _OFFSET_UNIT - 1) // _OFFSET_UNIT
    cluster = (_TAG << _OFFSET_BITS | units) << _RANDOM_BITS | random % (1 << _RANDOM_BITS)
    return cluster ^ 1 if cluster == old else cluster
