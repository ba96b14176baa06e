"""Detects rare situations in events, messages and replies, without affecting the run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from quorate.raft.driver.requests import LEASE, STALE
from quorate.raft.entries import CONFIGURATION
from quorate.raft.errors import (
    ChangeInProgress,
    NoSpace,
    NotCaughtUp,
    Overloaded,
    ReadFailed,
    TermNotCommitted,
    TransferInProgress,
)
from quorate.raft.events.observer import (
    CampaignBegun,
    CampaignWon,
    CaughtUp,
    ChangeEnded,
    Committed,
    DownloadBegun,
    Event,
    FollowerHealth,
    LeadershipLost,
    MessageDropped,
    SnapshotOffered,
    SnapshotTaken,
    TransferBegun,
    TransferEnded,
    Truncated,
    VoteAnswered,
)
from quorate.raft.machines.session_table import AHEAD, EXPIRED, FULL, NOT_KEPT, Reply
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, HigherTerm, Message, NoRoom, PreVoteReply, SnapshotChunk
from quorate.raft.reads import UNCONFIRMED
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.stored_disk import StoredDisk

from .quorums import is_quorum, voter_sets_of
from .situations import Situations

FAR_BEHIND = 20  # committed entries that are not applied yet

_SESSION = b"\x02"  # first byte of a session's command; the session and the sequence number follow
_CLOSE = b"\x05"
_WHICH_COMMAND = slice(1, 17)

_REASONS = {
    "no quorum is heard": "leader-unheard",
    "the own disk stands still": "leader-disk-stalled",
    "it is no voter any more": "removed-leader-stepped-down",
}
_DROPPED = {
    "leader is heard": "vote-request-beside-leader",
    "wrong incarnation": "wrong-incarnation",
}
_ERRORS: dict[type[Exception], str] = {
    NoSpace: "command-without-space",
    Overloaded: "back-pressure",
    TransferInProgress: "proposal-during-transfer",
    TermNotCommitted: "change-refused",
    ChangeInProgress: "change-refused",
    NotCaughtUp: "voter-too-slow",
}
_OUTCOMES = {EXPIRED: "session-expired", AHEAD: "session-full", FULL: "session-full"}


class Coverage:
    """Observes a cluster's hosts and counts, in `found`, the rare situations that they reach."""

    def __init__(self, hosts: Sequence[Host], found: Situations, timeout_ms: int) -> None:
        self._hosts = hosts
        self._reach = found.reach
        self._timeout_ms = timeout_ms
        self._leaders: dict[int, str] = {}  # by term
        self._candidates: dict[int, set[str]] = {}  # by term
        self._crashed_quiescent: dict[int, Host] = {}  # quiescent leaders that crashed, by term
        self._started: dict[str, tuple[int, str | None, int]] = {}  # term, vote and time at each node's last start
        self._refused: dict[str, tuple[int, int]] = {}  # by follower: term and time of the first refused connection
        self._committed = 0
        self._commands: set[bytes] = set()  # session and sequence number of every committed command
        self._joint_term = 0  # term of the last joint configuration that was committed
        self._promoting: set[str] = set()  # leaders whose new voters have caught up
        self._removed: dict[str, bool] = {}  # by transferring leader: whether it is being removed
        self._offers: dict[tuple[str, str], int] = {}  # (leader, follower) -> index of the snapshot in flight
        self._chunks: dict[str, int] = {}  # by follower: arrival time of the last snapshot chunk
        self._by_event: dict[type[Event], Callable[[Host, Any], None]] = {
            CampaignBegun: self._campaign_begun,
            CampaignWon: self._campaign_won,
            LeadershipLost: self._leadership_lost,
            VoteAnswered: self._vote_answered,
            MessageDropped: self._message_dropped,
            FollowerHealth: self._follower_health,
            Committed: self._commit_advanced,
            Truncated: self._truncated,
            SnapshotOffered: self._snapshot_offered,
            SnapshotTaken: self._snapshot_taken,
            DownloadBegun: self._download_begun,
            CaughtUp: self._caught_up,
            ChangeEnded: self._change_ended,
            TransferBegun: self._transfer_begun,
            TransferEnded: self._transfer_ended,
        }
        self._by_message: dict[type[Message], Callable[[Host, Any], None]] = {
            Append: self._append,
            SnapshotChunk: self._chunk,
            PreVoteReply: self._pre_vote_reply,
            HigherTerm: self._higher_term,
            NoRoom: self._no_room,
        }

    # Observed events

    def observe(self, host: Host, event: Event) -> None:
        look = self._by_event.get(type(event))
        if look is not None:
            look(host, event)

    def received(self, host: Host, message: Message) -> None:
        look = self._by_message.get(type(message))
        if look is not None:
            look(host, message)

    def started(self, host: Host) -> None:
        node = host.node
        self._started[host.id] = (node.term, node.vote, node.now)
        if node.log.base_index == node.log.last_index > 0:
            self._reach("restart-from-snapshot-alone")

    def crashed(self, host: Host, is_clean: bool) -> None:
        """Observe a crash. Must be called just before the node goes down."""
        self._reach_if_resting(host, "stop-between-slices" if is_clean else "crash-between-slices")
        leading = host.node.leading
        if leading is not None and leading.deadline is not None and self._is_quiet(leading.deadline, host):
            self._crashed_quiescent[host.node.term] = host
        if leading is not None and host.node.configuration.joint:
            self._reach("leader-lost-when-joint")
        if host.disk.is_overtaken:
            self._reach("crash-behind-overtaken")
        if isinstance(host.disk, StoredDisk) and host.disk.has_unsynced:
            self._reach("real-storage-crashed-unsynced")
        if host.node.role.leader not in (None, host.id) and host.now_ms < host.node.eligibility.promised_until_ms:
            self._reach("crash-with-open-promise")

    def reported_down(self, host: Host, member: str) -> None:
        """Observe a report that `member` refuses connections."""
        if any(other.id == member and other.actor is not None for other in self._hosts):
            self._reach("live-leader-reported-down")
        elif self._refused.get(host.id, (0, 0))[0] != host.node.term:
            self._refused[host.id] = (host.node.term, host.now_ms)

    def installed(self, host: Host) -> None:
        """Observe a durable write that installs a snapshot, which the node will restore in its next batch."""
        self._reach_if_resting(host, "install-between-slices")

    def _reach_if_resting(self, host: Host, name: str) -> None:
        if host.slicer.is_resting:
            self._reach(name)

    def _is_quiet(self, deadline: int, host: Host) -> bool:
        return deadline - host.node.now > self._timeout_ms

    def asked_to_read(self, host: Host, consistency: str) -> None:
        self._reach_if_resting(host, "read-between-slices")
        leading = host.node.leading
        if leading is not None and consistency != STALE and host.node.configuration.joint:
            self._reach("read-when-joint")
        if consistency != LEASE or leading is None or not leading.has_committed:
            return
        if not host.node.config.lease_promise_ms:
            return
        if not leading.lease_holds(host.now_ms):
            self._reach("lease-ended-by-transfer" if leading.transfers.sent_timeout_now else "lease-refused")
            if host.is_paused and leading.lease_holds(host.node.now):
                self._reach("lease-ended-in-pause")
        elif not leading.lease_holds(host.now_ms + self._timeout_ms // 100):
            self._reach("lease-at-its-end")

    def answered(self, error: Exception | None, result: object) -> None:
        if error is None:
            name = _OUTCOMES.get(result.outcome) if isinstance(result, Reply) else None
            if isinstance(result, Reply) and result.value == NOT_KEPT:
                name = "reply-dropped"
        elif isinstance(error, ReadFailed):
            name = "read-unconfirmed" if UNCONFIRMED in str(error) else None
        else:
            name = _ERRORS.get(type(error))
        if name is not None:
            self._reach(name)

    # Elections

    def _campaign_begun(self, host: Host, event: CampaignBegun) -> None:
        if event.kind == "pre-vote":
            leader = self._crashed_quiescent.pop(event.term - 1, None)
            if leader is not None and leader.actor is None:
                self._reach("quiet-leader-found-dead")
            return
        self._candidates.setdefault(event.term, set()).add(host.id)
        rivals = self._candidates.get(event.term - 1, ())
        if len(rivals) > 1 and event.term - 1 not in self._leaders:
            del self._candidates[event.term - 1]
            self._reach("split-vote")

    def _campaign_won(self, host: Host, event: CampaignWon) -> None:
        self._reach_if_resting(host, "elected-between-slices")
        self._leaders[event.term] = host.id
        term, refused_ms = self._refused.get(host.id, (-1, 0))
        if term == event.term - 1 and host.now_ms - refused_ms < self._timeout_ms // 2:
            self._reach("fast-failover")
        if host.had_another_disk and self._committed - host.node.log.applied_index >= FAR_BEHIND:
            self._reach("replacement-elected-behind")
        configuration = host.node.configuration
        if configuration.joint:
            self._reach("elected-when-joint")
        if configuration.witnesses:
            full = [voter for voter in event.voters if voter not in configuration.witnesses]
            if not is_quorum(full, voter_sets_of(configuration)):
                self._reach("witness-decided-election")
        for other in self._hosts:
            if other is not host and other.actor is not None and other.node.leading is not None:
                self._reach("two-leaders")

    def _leadership_lost(self, host: Host, event: LeadershipLost) -> None:
        self._reach_if_resting(host, "deposed-between-slices")
        name = _REASONS.get(event.reason)
        if name is not None:
            self._reach(name)
        if host.node.configuration.joint:
            self._reach("leader-lost-when-joint")

    def _vote_answered(self, host: Host, event: VoteAnswered) -> None:
        if event.granted:
            self._reach_if_resting(host, "vote-between-slices")
            return
        if event.reason == "leader is heard":
            self._reach("pre-vote-beside-leader")
        elif event.reason == "promised to elect nobody":
            self._promised(host)
        elif event.reason == "voted for another":
            term, vote, _ = self._started[host.id]
            if term == event.term and vote is not None:
                self._reach("vote-remembered")

    def _message_dropped(self, host: Host, event: MessageDropped) -> None:
        name = _DROPPED.get(event.reason)
        if name is not None:
            self._reach(name)
        elif event.reason == "promised to elect nobody":
            self._promised(host)

    def _promised(self, host: Host) -> None:
        """Count a vote refusal caused by the lease that a restarted node assumes it may have granted."""
        node = host.node
        _, _, started_ms = self._started[host.id]
        if node.eligibility.promised_until_ms == started_ms + node.config.lease_promise_ms:
            self._reach("promise-outlives-restart")

    def _pre_vote_reply(self, host: Host, message: PreVoteReply) -> None:
        asks = host.node.role.name == "pre-candidate"
        if asks and not message.granted and message.term > host.node.term:
            self._reach("term-learned-by-rejection")

    def _higher_term(self, host: Host, message: HigherTerm) -> None:
        if host.node.leading is not None and message.term > host.node.term:
            self._reach("leader-freed-returning-node")

    # The log

    def _no_room(self, host: Host, message: NoRoom) -> None:
        self._reach("follower-without-space")

    def _commit_advanced(self, host: Host, event: Committed) -> None:
        log = host.node.log
        leads = host.node.leading is not None
        if event.index <= self._committed:
            return
        for index in range(max(self._committed, log.base_index) + 1, event.index + 1):
            entry = log.entry(index)
            if leads and entry.term < host.node.term and index == self._committed + 1:
                self._reach("successor-committed-entry")
            if entry.kind == CONFIGURATION:
                self._configuration_committed(log.configurations.at(index), entry.term)
            elif entry.data[:1] == _SESSION:
                command = entry.data[_WHICH_COMMAND]
                if command in self._commands:
                    self._reach("command-repeated")
                self._commands.add(command)
            elif entry.data[:1] == _CLOSE:
                self._reach("session-closed")
        self._committed = event.index
        if leads:
            self._reach_if_resting(host, "commit-between-slices")
            self._look_who_holds(host, event.index)

    def _configuration_committed(self, configuration: Configuration, term: int) -> None:
        if configuration.joint:
            self._joint_term = term
        else:
            if 0 < self._joint_term < term:
                self._reach("joint-change-inherited")
            self._joint_term = 0

    def _look_who_holds(self, host: Host, index: int) -> None:
        node = host.node
        if node.log.durable_index < index:
            self._reach("committed-before-own-disk")
        configuration = node.configuration
        if configuration.witnesses and node.leading is not None:
            match_of = node.leading.match_of
            full = [one for one in configuration.members if one not in configuration.witnesses]
            if not is_quorum([one for one in full if match_of(one) >= index], voter_sets_of(configuration)):
                self._reach("witness-decided-commit")

    def _truncated(self, host: Host, event: Truncated) -> None:
        disk = host.disk  # the disk still holds any truncated entries that were already written
        lost = disk.entries[event.first - 1 - disk.base[0] :]
        if not lost:
            return
        if len(lost) > 1:
            self._reach("truncation-of-several")
        if any(self._leaders.get(entry.term) == host.id for entry in lost):
            self._reach("leader-lost-entries")
        if any(entry.kind == CONFIGURATION and Configuration.decode(entry.data).joint for entry in lost):
            self._reach("joint-change-truncated")
        first = lost[0]
        holders = [other.id for other in self._hosts if other.disk.term_at(first.index) == first.term]
        if is_quorum(holders, voter_sets_of(host.node.configuration)):
            self._reach("majority-lost-entry")

    def _append(self, host: Host, message: Append) -> None:
        if message.prev_index < host.node.log.base_index and message.entries:
            self._reach("append-before-base")
        if host.node.snapshots.installing is not None:
            self._reach("append-during-install")

    def _follower_health(self, host: Host, event: FollowerHealth) -> None:
        if event.stuck:
            self._reach("follower-stuck")

    # Snapshots

    def _snapshot_offered(self, host: Host, event: SnapshotOffered) -> None:
        transfer = (host.id, event.follower)
        before = self._offers.get(transfer)
        self._offers[transfer] = event.index
        if before is None or before >= event.index:
            return
        for follower in self._hosts:
            if follower.id == event.follower and follower.actor is not None:
                download = follower.node.snapshots.download
                follows = follower.node.role.leader == host.id
                if follows and download is not None and download.snapshot.index == before:
                    self._reach("snapshot-superseded")

    def _snapshot_taken(self, host: Host, event: SnapshotTaken) -> None:
        log = host.node.log
        if host.node.configuration.joint or log.configurations.newest_index > log.commit_index:
            self._reach("snapshot-during-change")

    def _download_begun(self, host: Host, event: DownloadBegun) -> None:
        if event.size_bytes:
            self._reach("snapshot-continued")

    def _chunk(self, host: Host, message: SnapshotChunk) -> None:
        node = host.node
        snapshot = message.snapshot
        download = node.snapshots.download
        before_ms = self._chunks.get(host.id)
        self._chunks[host.id] = host.now_ms
        if download is not None and download.is_of(snapshot, message.fingerprint) and before_ms is not None:
            goes_on = message.offset == download.size_bytes > 0
            if goes_on and host.now_ms - before_ms > self._timeout_ms:
                self._reach("snapshot-resumed")
        log = node.log
        conflict = log.commit_index < snapshot.index <= log.last_index and log.term_at(snapshot.index) != snapshot.term
        if message.last and conflict:
            self._reach("snapshot-over-conflict")

    # Members and transfers

    def _caught_up(self, host: Host, event: CaughtUp) -> None:
        self._promoting.add(host.id)

    def _change_ended(self, host: Host, event: ChangeEnded) -> None:
        if host.id in self._promoting:
            self._promoting.discard(host.id)
            if event.index:
                self._reach("voter-promoted")

    def _transfer_begun(self, host: Host, event: TransferBegun) -> None:
        self._removed[host.id] = host.id not in host.node.configuration.voters

    def _transfer_ended(self, host: Host, event: TransferEnded) -> None:
        was_removed = self._removed.pop(host.id, False)
        if not event.succeeded:
            self._reach("transfer-failed")
        elif was_removed:
            self._reach("removed-leader-handed-over")
        elif host.node.disk_space.is_full:
            self._reach("full-leader-gave-way")
