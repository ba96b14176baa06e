"""Creates events for the node's observer, if any: one method per event, so that each call site stays short.

Callers pass only the values they have at hand. Everything else is looked up here, after the level check, so a disabled
event costs one call and one comparison. Messages are too frequent even for that, so their call sites check `traces`
first.
"""

from ..errors import InvalidConfig
from ..messages import PreVoteRequest
from .observer import (
    DEBUG,
    ESSENTIAL,
    INFO,
    NOTHING,
    TRACE,
    AcknowledgedLost,
    Applied,
    CampaignBegun,
    CampaignLost,
    CampaignWon,
    CaughtUp,
    ChangeBegun,
    ChangeEnded,
    Committed,
    ConfigurationChanged,
    DownloadBegun,
    DownloadRefused,
    FeatureLevelRaised,
    FollowerHealth,
    LeadershipLost,
    MessageDropped,
    MessageReceived,
    MessageSent,
    ReadServed,
    RefusalEnded,
    Refused,
    Removed,
    RestoreProgress,
    RoleChanged,
    SnapshotFailed,
    SnapshotInstalled,
    SnapshotOffered,
    SnapshotTaken,
    SpaceChanged,
    StorageFault,
    TransferBegun,
    TransferEnded,
    Truncated,
    VoteAnswered,
    WriteBegun,
    WriteCompleted,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..leadership_transfer import Transfer
    from ..membership import Configuration
    from ..messages import Message, VoteRequest
    from ..node import Node
    from ..ready import Write
    from ..snapshot import Download, Snapshot
    from ..status import Restoring
    from .observer import Event


class Tracer:
    """Creates and buffers the events of one node.

    Attributes:
        level: events up to this level are created; `NOTHING` at first.
        traces: whether an event is created for each message.
        events: buffered events, oldest first.
    """

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.level = NOTHING
        self.traces = False
        self.events: "list[Event]" = []
        self._refused_for = -1  # the incarnation named in the last refusal that was reported

    def listen(self, level: "int | None") -> None:
        """Create events up to a level from now on, or none if it is None.

        Raises:
            InvalidConfig: the level is invalid.
        """
        if level is not None and (type(level) is not int or not ESSENTIAL <= level <= TRACE):
            raise InvalidConfig("level", level, "ESSENTIAL, INFO, DEBUG or TRACE, or None for no events")
        self.level = NOTHING if level is None else level
        self.traces = self.level >= TRACE

    def take(self) -> "list[Event]":
        """Drain the events created so far."""
        events = self.events
        self.events = []
        return events

    # Essential

    def role_changed(self) -> None:
        if self.level >= ESSENTIAL:
            node = self._node
            self.events.append(RoleChanged(node.id, node.term, node.role.name, node.role.leader))

    def configuration_changed(self, index: int, configuration: "Configuration") -> None:
        self._refused_for = -1
        if self.level >= ESSENTIAL:
            self.events.append(ConfigurationChanged(self._node.id, index, configuration))

    def refused(self, by: str, bound: int) -> None:
        """Report, once, that a member refuses this node's incarnation."""
        if self.level >= ESSENTIAL and bound != self._refused_for:
            self._refused_for = bound
            self.events.append(Refused(self._node.id, by, bound))

    def refusal_ended(self) -> None:
        self._refused_for = -1
        if self.level >= ESSENTIAL:
            self.events.append(RefusalEnded(self._node.id))

    def removed(self, by: str) -> None:
        if self.level >= ESSENTIAL:
            self.events.append(Removed(self._node.id, by))

    def follower_health(self, follower: str, stuck: bool) -> None:
        if self.level >= ESSENTIAL:
            self.events.append(FollowerHealth(self._node.id, follower, stuck))

    def space_changed(self, full: bool) -> None:
        if self.level >= ESSENTIAL:
            self.events.append(SpaceChanged(self._node.id, full))

    def acknowledged_lost(self, follower: str, acknowledged: int, kept: int, replace: bool) -> None:
        if self.level >= ESSENTIAL:
            self.events.append(AcknowledgedLost(self._node.id, follower, acknowledged, kept, replace))

    def storage_failed(self, reason: str) -> None:
        if self.level >= ESSENTIAL:
            self.events.append(StorageFault(self._node.id, reason))

    def snapshot_failed(self, reason: str, retry_ms: int) -> None:
        if self.level >= ESSENTIAL:
            self.events.append(SnapshotFailed(self._node.id, reason, retry_ms))

    # Info: elections

    def campaign_begun(self, term: int, kind: str) -> None:
        if self.level >= INFO:
            self.events.append(CampaignBegun(self._node.id, term, kind))

    def campaign_won(self, voted: "dict[str, int]") -> None:
        if self.level >= INFO:
            self.events.append(CampaignWon(self._node.id, self._node.term, tuple(sorted(voted))))

    def gave_up(self, reason: str) -> None:
        """Report why the node is about to give up a campaign or leadership; does nothing for a follower."""
        if self.level >= INFO:
            node = self._node
            name = node.role.name
            if name == "leader":
                self.events.append(LeadershipLost(node.id, node.term, reason))
            elif name != "follower":
                term = node.term + 1 if name == "pre-candidate" else node.term
                self.events.append(CampaignLost(node.id, term, reason))

    # Info: transfers, snapshots, members, upgrades

    def transfer_begun(self, target: str) -> None:
        if self.level >= INFO:
            self.events.append(TransferBegun(self._node.id, self._node.term, target))

    def transfer_ended(self, transfer: "Transfer", succeeded: bool) -> None:
        if self.level >= INFO:
            self.events.append(TransferEnded(self._node.id, transfer.target, self._node.role.leader, succeeded))

    def snapshot_taken(self, snapshot: "Snapshot") -> None:
        if self.level >= INFO:
            self.events.append(SnapshotTaken(self._node.id, snapshot.index, snapshot.term))

    def snapshot_offered(self, follower: str, snapshot: "Snapshot") -> None:
        if self.level >= INFO:
            self.events.append(SnapshotOffered(self._node.id, follower, snapshot.index))

    def download_begun(self, leader: str, download: "Download") -> None:
        if self.level >= INFO:
            self.events.append(DownloadBegun(self._node.id, leader, download.snapshot.index, download.size_bytes))

    def download_refused(self, snapshot: "Snapshot") -> None:
        if self.level >= INFO:
            self.events.append(DownloadRefused(self._node.id, snapshot.index))

    def snapshot_installed(self, snapshot: "Snapshot") -> None:
        if self.level >= INFO:
            self.events.append(SnapshotInstalled(self._node.id, snapshot.index, snapshot.term))

    def restore_progress(self, restoring: "Restoring", size_bytes: int) -> None:
        if self.level >= INFO:
            index = restoring.snapshot.index
            self.events.append(RestoreProgress(self._node.id, index, restoring.taken_bytes, size_bytes))

    def change_begun(self, target: "Configuration") -> None:
        if self.level >= INFO:
            self.events.append(ChangeBegun(self._node.id, target))

    def caught_up(self, member: str, match_index: int) -> None:
        if self.level >= INFO:
            self.events.append(CaughtUp(self._node.id, member, match_index))

    def change_ended(self, index: int, error: "Exception | None") -> None:
        if self.level >= INFO:
            self.events.append(ChangeEnded(self._node.id, index, "" if error is None else str(error)))

    def feature_level_raised(self, level: int) -> None:
        if self.level >= INFO:
            self.events.append(FeatureLevelRaised(self._node.id, level))

    # Debug

    def dropped(self, reason: str, detail: "tuple[object, ...]") -> None:
        """Report a dropped message; the items of `detail` are joined with spaces."""
        if self.level >= DEBUG:
            text = " ".join([str(part) for part in detail])
            self.events.append(MessageDropped(self._node.id, reason, text))

    def vote_answered(self, request: "PreVoteRequest | VoteRequest", granted: bool, now: int) -> None:
        """Report the answer to a vote request or pre-vote request; must be called before the vote is cast."""
        if self.level >= DEBUG:
            is_pre_vote = isinstance(request, PreVoteRequest)
            reason = "" if granted else self._refusal(is_pre_vote, request, now)
            answered = VoteAnswered(self._node.id, request.sender, request.term, is_pre_vote, granted, reason)
            self.events.append(answered)

    def _refusal(self, is_pre_vote: bool, request: "PreVoteRequest | VoteRequest", now: int) -> str:
        """Return the first applicable reason for refusing the vote."""
        node = self._node
        if is_pre_vote and request.term <= node.term:
            return "the term is not higher"
        if is_pre_vote and node.role.hears_leader(now):
            return "leader is heard"
        if is_pre_vote and now < node.eligibility.promised_until_ms:
            return "promised to elect nobody"
        if is_pre_vote and node.eligibility.abstains(request):
            return "own disk may be new"
        if not is_pre_vote and node.vote is not None:
            return "voted for another"
        if not is_pre_vote and node.role.leader is not None:
            return "the term has a leader"
        return "its log is behind"

    def committed(self) -> None:
        if self.level >= DEBUG:
            self.events.append(Committed(self._node.id, self._node.log.commit_index))

    def applied(self, index: int) -> None:
        """Report newly applied entries up to `index`, if any; must be called before `Log.applied_to`."""
        if self.level >= DEBUG and index > self._node.log.applied_index:
            self.events.append(Applied(self._node.id, self._node.log.applied_index + 1, index))

    def read_served(self, ticket: int, index: int, by_lease: bool) -> None:
        if self.level >= DEBUG:
            self.events.append(ReadServed(self._node.id, ticket, index, by_lease))

    def write_begun(self, write: "Write") -> None:
        if self.level >= DEBUG:
            ballot = write.term is not None
            self.events.append(WriteBegun(self._node.id, write.number, len(write.entries), ballot))

    def write_completed(self, done: int) -> None:
        if self.level >= DEBUG:
            self.events.append(WriteCompleted(self._node.id, done))

    def truncated(self, first: int, leader: str) -> None:
        if self.level >= DEBUG:
            self.events.append(Truncated(self._node.id, first, leader))

    # Trace

    def received(self, message: object) -> None:
        """Report a received message. Call only if `traces` is set."""
        self.events.append(MessageReceived(self._node.id, message))

    def sent(self, receiver: str, message: "Message") -> None:
        """Report a sent message. Call only if `traces` is set."""
        self.events.append(MessageSent(self._node.id, receiver, message))
