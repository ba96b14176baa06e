"""The status of a node at one moment."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .leader import Leader
    from .node import Node
    from .snapshot import Snapshot


class FollowerStatus:
    """A leader's view of another member.

    Args:
        leader: the leader; read once, not kept.

    Attributes:
        id: the member's id.
        state: "probe", "replicate" or "snapshot" (see `progress.py`).
        match_index: the highest index at which the member's durable log is known to match the leader's.
        stuck: whether the member is lagging and making no progress (contract R8).
        heard: whether the member has acknowledged a recent heartbeat round: one sent within an election timeout, or
            within two pauses of a quiescent leader.
        silent_ms: the age of the last heartbeat round that the member acknowledged; the time since the election if
            there is none.
        no_room: whether the member has refused entries because its disk is full (contract D2).
        has_lost: whether the member has lost entries that it had acknowledged in this term (contract D6).
        feature_level: the highest feature level that the member supports, as last reported; 0 before its first report
            in this term.
        restoring: (bytes consumed, total bytes) while the member's state machine is being restored from a snapshot,
            else None.
    """

    __slots__ = (
        "feature_level",
        "has_lost",
        "heard",
        "id",
        "match_index",
        "no_room",
        "restoring",
        "silent_ms",
        "state",
        "stuck",
    )

    def __init__(self, id: str, leader: "Leader", stuck: bool) -> None:
        progress = leader.progress[id]
        now = leader.node.now
        self.id = id
        self.state = progress.state
        self.match_index = progress.match_index
        self.stuck = stuck
        self.heard = leader.hears(id, now)
        self.silent_ms = now - progress.heard_ms
        self.no_room = progress.no_room
        self.feature_level = progress.feature_level
        self.has_lost = progress.has_lost
        self.restoring = progress.restoring

    def __repr__(self) -> str:
        lost = ", has_lost=True" if self.has_lost else ""
        return f"FollowerStatus({self.id!r}, {self.state!r}, match_index={self.match_index}, stuck={self.stuck}{lost})"


NORMAL = "normal"
DEGRADED = "degraded"


class Status:
    """A node's view of itself.

    Args:
        node: the node; read once, not kept.

    Attributes:
        id: the node's id.
        role: "follower", "pre-candidate", "candidate" or "leader".
        term: the current term.
        leader: the leader of this term, or None if unknown.
        first_index: index of the first entry in the log, or of the next one if the log is empty; earlier entries were
            compacted.
        last_index: index of the last entry in the log.
        commit_index: highest index known to be committed *and* on this node's own disk (contract S7).
        applied_index: highest index that the state machine has applied; 0 while it is being restored.
        restoring: (bytes consumed, total bytes) while the state machine is being restored from a snapshot, else None.
        configuration: the `Configuration` in force at the node, committed or not; without members while the node waits
            to be added.
        learner: whether the node is a learner, which receives the log but does not vote.
        witness: whether the node is a witness, which counts towards quorums but has no state machine.
        witness_mode: how the leader uses its witnesses, `NORMAL` or `DEGRADED` (contract M8); None if there are none,
            or if the node does not lead.
        removed: whether the node has learned that it was removed from the cluster (contract M13).
        disk_full: whether the node's disk is full, so that it accepts no commands (contract D2).
        feature_level: the active feature level, as far as the node knows (contract M10).
        supported_level: the highest feature level that the node supports, or that its `Config` allows.
        upgrade_waits_for: the members that block an upgrade to the leader's supported level, because they support a
            lower level or are unreachable after having joined, sorted; empty unless the node is the leader.
        transfer: the member that the node is transferring leadership to, or None.
        followers: a tuple of `FollowerStatus`, empty unless the node leads.
    """

    __slots__ = (
        "applied_index",
        "commit_index",
        "configuration",
        "disk_full",
        "feature_level",
        "first_index",
        "followers",
        "id",
        "last_index",
        "leader",
        "learner",
        "removed",
        "restoring",
        "role",
        "supported_level",
        "term",
        "transfer",
        "upgrade_waits_for",
        "witness",
        "witness_mode",
    )

    def __init__(self, node: "Node") -> None:
        log = node.log
        leading = node.leading
        self.id = node.id
        self.role = node.role.name
        self.term = node.term
        self.leader = node.role.leader
        self.first_index = log.base_index + 1
        self.last_index = log.last_index
        self.commit_index = log.appliable_index
        self.applied_index = log.readable_index
        restoring = node.snapshots.restoring
        self.restoring = None if restoring is None else (restoring.taken_bytes, restoring.size_bytes)
        self.configuration = node.configuration
        self.learner = node.id in node.configuration.learners
        self.witness = node.identity.is_witness or node.id in node.configuration.witnesses
        self.witness_mode: "str | None" = None
        if leading is not None and node.configuration.witnesses:
            self.witness_mode = DEGRADED if leading.witness_mode.degraded else NORMAL
        self.removed = node.identity.removal.is_removed
        self.disk_full = node.disk_space.is_full
        self.feature_level = node.features.level
        self.supported_level = node.config.feature_level
        self.upgrade_waits_for = () if leading is None else leading.reconfiguration.upgrade.waits_for(node.now)
        self.transfer = None if node.transfer is None else node.transfer.target
        self.followers = () if leading is None else leading.follower_statuses()

    def __repr__(self) -> str:
        return (
            f"Status({self.id!r}, {self.role!r}, term={self.term}, leader={self.leader!r}, "
            f"last_index={self.last_index}, commit_index={self.commit_index}, applied_index={self.applied_index})"
        )


class Restoring:
    """The progress of restoring a state machine.

    Args:
        size_bytes: the size of the snapshot; None if unknown.

    Attributes:
        taken_bytes: how much of the content the state machine has consumed.
    """

    __slots__ = ("_size_bytes", "snapshot", "taken_bytes")

    def __init__(self, snapshot: "Snapshot", size_bytes: "int | None" = None) -> None:
        self.snapshot = snapshot
        self.taken_bytes = 0
        self._size_bytes = size_bytes or 0

    @property
    def size_bytes(self) -> int:
        """The snapshot's size if known, and always above `taken_bytes`, since the restore is unfinished."""
        return max(self._size_bytes, self.taken_bytes + 1)

    @property
    def tenths(self) -> int:
        """How many tenths of the content the state machine has consumed."""
        return 10 * self.taken_bytes // self.size_bytes
