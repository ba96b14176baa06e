"""Events: what a node reports to its observer. They are values, returned with `Ready`; the core makes no callbacks.

The observer chooses a level: `ESSENTIAL`, `INFO`, `DEBUG` or `TRACE`, each of which includes those before it, or None
for no events. Events above that level are never created; see `tracer.py`. This file defines all events, grouped by
level.
"""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..membership import Configuration
    from ..messages import Message

NOTHING = 0
ESSENTIAL = 1  # leader and membership changes, and anything that needs an operator
INFO = 2  # elections, transfers, snapshots, membership changes
DEBUG = 3  # each step: votes, commits, applies, reads, writes, truncations, dropped messages
TRACE = 4  # every message


class Event:
    """Base class of the events that a node reports. Treat events as read-only: observers share them.

    Each class lists its fields in `FIELDS`, in the order of the constructor's arguments.

    Attributes:
        level: the lowest level at which events of this class are created.
        node: id of the node; the first field of every event.
    """

    __slots__ = ()
    FIELDS: "tuple[str, ...]" = ()
    level = ESSENTIAL
    node: str

    def __init__(self, *values: object) -> None:
        fields = self.FIELDS
        if len(values) != len(fields):
            raise TypeError(f"{type(self).__name__} takes {len(fields)} arguments: {', '.join(fields)}")
        for index, field in enumerate(fields):
            setattr(self, field, values[index])

    def __repr__(self) -> str:
        return f"{type(self).__name__}({', '.join([repr(getattr(self, field)) for field in self.FIELDS])})"


# Essential


class RoleChanged(Event):
    """The node's role or term has changed, or it has learned who the leader is.

    Attributes:
        term: the node's current term.
        role: "follower", "pre-candidate", "candidate" or "leader".
        leader: id of the leader, or None if the node knows of none.
    """

    __slots__ = FIELDS = ("node", "term", "role", "leader")
    term: int
    role: str
    leader: "str | None"


class ConfigurationChanged(Event):
    """A new configuration has taken effect at the node, whether or not it is committed (contract M3).

    Attributes:
        index: the log index of the configuration entry.
        configuration: the `Configuration`.
    """

    __slots__ = FIELDS = ("node", "index", "configuration")
    index: int
    configuration: "Configuration"


class Refused(Event):
    """Another member reports that this node's id is bound to another incarnation (contract M6).

    The node's storage was recreated, or is a copy. It must join under a new id, or be removed and added again.

    Attributes:
        by: the member that rejected this node.
        bound: the incarnation allowed to use the id; 0 if no member has the id and the node's storage is empty.
    """

    __slots__ = FIELDS = ("node", "by", "bound")
    by: str
    bound: int

    def __repr__(self) -> str:
        return f"Refused({self.node!r}, {self.by!r}, {self.bound:x})"


class RefusalEnded(Event):
    """No peer rejects the node any more, so it takes part in bootstrapping the cluster (contract M12)."""

    __slots__ = FIELDS = ("node",)


class Removed(Event):
    """The node was removed from the cluster. It stops campaigning, but keeps listening in case it is re-added (M13).

    Attributes:
        by: the member that reported the removal.
    """

    __slots__ = FIELDS = ("node", "by")
    by: str


class FollowerHealth(Event):
    """A lagging follower has stopped making progress, or has resumed (contract R8).

    Attributes:
        node: id of the leader.
        follower: id of the follower.
        stuck: True if the follower has stalled, False if it has recovered.
    """

    __slots__ = FIELDS = ("node", "follower", "stuck")
    follower: str
    stuck: bool


class AcknowledgedLost(Event):
    """A follower has lost entries that it had acknowledged to this leader (contract D6).

    Attributes:
        node: id of the leader.
        follower: id of the follower.
        acknowledged: the last index that the follower had acknowledged.
        kept: the highest index up to which the follower's log may still match the leader's.
        replace: True if the follower's messages no longer count: remove it, and add it again with new storage. False if
            its sync policy permits the loss, in which case it catches up.
    """

    __slots__ = FIELDS = ("node", "follower", "acknowledged", "kept", "replace")
    follower: str
    acknowledged: int
    kept: int
    replace: bool


class StorageFault(Event):
    """The node's storage has failed. The node stops, and this is its last event.

    Attributes:
        reason: the error reported by the storage.
    """

    __slots__ = FIELDS = ("node", "reason")
    reason: str


class SnapshotFailed(Event):
    """The state machine raised an exception while taking a snapshot. The log grows until a later attempt succeeds.

    Attributes:
        reason: the exception.
        retry_ms: milliseconds until the next attempt.
    """

    __slots__ = FIELDS = ("node", "reason", "retry_ms")
    reason: str
    retry_ms: int


class SpaceChanged(Event):
    """The node's disk has filled up, or has free space again. While it is full, commands are refused (contract D2).

    Attributes:
        full: whether the disk is full.
    """

    __slots__ = FIELDS = ("node", "full")
    full: bool


# Info


class CampaignBegun(Event):
    """The node starts a pre-vote or an election.

    Attributes:
        term: the term that the node is campaigning for.
        kind: "pre-vote", "vote", or "transfer" for an election that the previous leader asked for.
    """

    __slots__ = FIELDS = ("node", "term", "kind")
    level = INFO
    term: int
    kind: str


class CampaignWon(Event):
    """The node has been elected leader.

    Attributes:
        term: the term that the node now leads.
        voters: the members that voted for the node, including itself, sorted.
    """

    __slots__ = FIELDS = ("node", "term", "voters")
    level = INFO
    term: int
    voters: "tuple[str, ...]"


class CampaignLost(Event):
    """The node abandons a campaign; it may start another.

    Attributes:
        term: the term that the node campaigned for.
        reason: the cause, as a short fixed string.
    """

    __slots__ = FIELDS = ("node", "term", "reason")
    level = INFO
    term: int
    reason: str


class LeadershipLost(Event):
    """The node has stopped leading.

    Attributes:
        term: the term that the node led.
        reason: the cause, as a short fixed string.
    """

    __slots__ = FIELDS = ("node", "term", "reason")
    level = INFO
    term: int
    reason: str


class TransferBegun(Event):
    """The leader begins a leadership transfer, on request or on its own initiative (contract L3).

    Attributes:
        term: the leader's term.
        target: the intended leader.
    """

    __slots__ = FIELDS = ("node", "term", "target")
    level = INFO
    term: int
    target: str


class TransferEnded(Event):
    """A leadership transfer has succeeded or failed.

    Attributes:
        node: id of the node that started the transfer.
        target: the intended leader.
        leader: the current leader, as far as the node knows.
        succeeded: whether the target became leader in a later term.
    """

    __slots__ = FIELDS = ("node", "target", "leader", "succeeded")
    level = INFO
    target: str
    leader: "str | None"
    succeeded: bool


class SnapshotTaken(Event):
    """A snapshot of the node's state machine is durable.

    Attributes:
        index: the index of the last entry that the snapshot covers.
        term: the term of that entry.
    """

    __slots__ = FIELDS = ("node", "index", "term")
    level = INFO
    index: int
    term: int


class SnapshotOffered(Event):
    """The leader begins to send a snapshot, because its log lacks entries that a member needs (contract N2).

    Attributes:
        follower: id of the member.
        index: the index of the last entry that the snapshot covers.
    """

    __slots__ = FIELDS = ("node", "follower", "index")
    level = INFO
    follower: str
    index: int


class DownloadBegun(Event):
    """The node starts or resumes a snapshot download from a leader that has not sent it any chunks yet (contract N2).

    Attributes:
        leader: id of the leader that sends the snapshot.
        index: the index of the last entry that the snapshot covers.
        size_bytes: how many bytes the node already has, from another leader or from before a restart.
    """

    __slots__ = FIELDS = ("node", "leader", "index", "size_bytes")
    level = INFO
    leader: str
    index: int
    size_bytes: int


class DownloadRefused(Event):
    """The node has discarded a snapshot download; the leader must resend the snapshot.

    The content did not match its fingerprint, or the disk has no space for it.

    Attributes:
        index: the index of the last entry that the snapshot covers.
    """

    __slots__ = FIELDS = ("node", "index")
    level = INFO
    index: int


class SnapshotInstalled(Event):
    """The leader's snapshot has replaced the node's log and state machine.

    Attributes:
        index: the index of the last entry that the snapshot covers.
        term: the term of that entry.
    """

    __slots__ = FIELDS = ("node", "index", "term")
    level = INFO
    index: int
    term: int


class RestoreProgress(Event):
    """Progress of a background restore of the state machine; reported every 10%, and at the end.

    Attributes:
        index: the index of the last entry that the snapshot covers.
        taken_bytes: how much of the snapshot the state machine has consumed.
        size_bytes: the size of the snapshot.
    """

    __slots__ = FIELDS = ("node", "index", "taken_bytes", "size_bytes")
    level = INFO
    index: int
    taken_bytes: int
    size_bytes: int


class ChangeBegun(Event):
    """The leader begins a membership change. Each step appended to the log is reported as `ConfigurationChanged`.

    Attributes:
        target: the final `Configuration`.
    """

    __slots__ = FIELDS = ("node", "target")
    level = INFO
    target: "Configuration"


class CaughtUp(Event):
    """A new voter has caught up closely enough with the leader's log to be promoted (contract M4).

    Attributes:
        member: id of the new voter.
        match_index: the highest index at which its log is known to match the leader's.
    """

    __slots__ = FIELDS = ("node", "member", "match_index")
    level = INFO
    member: str
    match_index: int


class ChangeEnded(Event):
    """A membership change has succeeded or failed, from the viewpoint of the leader that started it.

    Attributes:
        index: the index of the committed entry that completed the change; 0 on failure.
        reason: why the change failed; empty on success.
    """

    __slots__ = FIELDS = ("node", "index", "reason")
    level = INFO
    index: int
    reason: str


class FeatureLevelRaised(Event):
    """The node has learned that the cluster's feature level was raised (contract M10).

    Attributes:
        feature_level: the new feature level.
    """

    __slots__ = FIELDS = ("node", "feature_level")
    level = INFO
    feature_level: int


# Debug


class MessageDropped(Event):
    """The node dropped a message without acting on it.

    Attributes:
        reason: a short fixed string, also the key of the counter in `Node.dropped`.
        detail: what exactly was wrong.
    """

    __slots__ = FIELDS = ("node", "reason", "detail")
    level = DEBUG
    reason: str
    detail: str


class VoteAnswered(Event):
    """The node has answered a vote request or a pre-vote request.

    Attributes:
        candidate: id of the candidate.
        term: the term that the candidate is campaigning for.
        is_pre_vote: whether it was a pre-vote request.
        granted: whether the node granted the request.
        reason: why the request was refused, as a short fixed string; empty if it was granted.
    """

    __slots__ = FIELDS = ("node", "candidate", "term", "is_pre_vote", "granted", "reason")
    level = DEBUG
    candidate: str
    term: int
    is_pre_vote: bool
    granted: bool
    reason: str


class Committed(Event):
    """The node's commit index has advanced.

    Attributes:
        index: the commit index.
    """

    __slots__ = FIELDS = ("node", "index")
    level = DEBUG
    index: int


class Applied(Event):
    """The state machine has applied a batch of entries.

    Attributes:
        first: index of the first entry.
        last: index of the last entry.
    """

    __slots__ = FIELDS = ("node", "first", "last")
    level = DEBUG
    first: int
    last: int


class ReadServed(Event):
    """A read may now be served from the state machine (contract L1, L2).

    Attributes:
        ticket: the ticket that the node returned for the read.
        index: the applied index.
        by_lease: whether a lease sufficed, so that no quorum was asked.
    """

    __slots__ = FIELDS = ("node", "ticket", "index", "by_lease")
    level = DEBUG
    ticket: int
    index: int
    by_lease: bool


class WriteBegun(Event):
    """The node has begun a write to stable storage (see `Write`).

    Attributes:
        number: the write's sequence number.
        entries: the number of entries in the write.
        ballot: whether the write includes the hard state (term and vote).
    """

    __slots__ = FIELDS = ("node", "number", "entries", "ballot")
    level = DEBUG
    number: int
    entries: int
    ballot: bool


class WriteCompleted(Event):
    """Writes have become durable.

    Attributes:
        number: every write up to this one is durable.
    """

    __slots__ = FIELDS = ("node", "number")
    level = DEBUG
    number: int


class Truncated(Event):
    """A follower has truncated its log, because it conflicts with its leader's (paper section 5.3).

    Attributes:
        first: index of the first entry removed.
        leader: the leader.
    """

    __slots__ = FIELDS = ("node", "first", "leader")
    level = DEBUG
    first: int
    leader: str


# Trace


class MessageReceived(Event):
    """A message has arrived and has not been validated yet.

    Attributes:
        message: the message, whatever its type.
    """

    __slots__ = FIELDS = ("node", "message")
    level = TRACE
    message: object


class MessageSent(Event):
    """A message is ready to send: all state that it depends on is durable.

    Attributes:
        receiver: id of the receiver.
        message: the message.
    """

    __slots__ = FIELDS = ("node", "receiver", "message")
    level = TRACE
    receiver: str
    message: "Message"


EVENTS = (
    RoleChanged,
    ConfigurationChanged,
    Refused,
    RefusalEnded,
    Removed,
    FollowerHealth,
    AcknowledgedLost,
    StorageFault,
    SnapshotFailed,
    SpaceChanged,
    CampaignBegun,
    CampaignWon,
    CampaignLost,
    LeadershipLost,
    TransferBegun,
    TransferEnded,
    SnapshotTaken,
    SnapshotOffered,
    DownloadBegun,
    DownloadRefused,
    SnapshotInstalled,
    RestoreProgress,
    ChangeBegun,
    CaughtUp,
    ChangeEnded,
    FeatureLevelRaised,
    MessageDropped,
    VoteAnswered,
    Committed,
    Applied,
    ReadServed,
    WriteBegun,
    WriteCompleted,
    Truncated,
    MessageReceived,
    MessageSent,
)
