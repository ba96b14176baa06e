"""The rules by which a follower takes entries and snapshots from its leader; see `rules.py`."""

from __future__ import annotations

from quorate.raft import messages as wire
from quorate.raft.entries import NOOP
from quorate.raft.snapshot import Snapshot

from .step import Step


class FollowerRules:
    """Checks one node's log against its leaders' messages. The `on_` methods run after it has handled the message."""

    def __init__(self, step: Step) -> None:
        self._step = step
        self._require = step.require
        self._node = step.node
        self._verified: dict[tuple[str, int], int] = {}  # by leader and term: the last index known to match
        self._hints: set[tuple[int, int, int]] = set()  # of the rejections that were due: term, previous index, hint
        self._paused_until_ms = 0  # after a failed download
        self._discarded: object = None  # that download

    def download_failed(self, snapshot: Snapshot) -> None:
        """Record that the storage has discarded a snapshot, before the node learns of it."""
        node = self._node
        download = node.snapshots.download
        if snapshot in (node.snapshots.installing, download and download.snapshot):
            self._paused_until_ms = node.now + node.config.election_timeout_ms
            self._discarded = download

    def prepare(self, message: wire.Message) -> None:
        """Record how much of a leader's message the node has already."""
        snapshots = self._node.snapshots
        self._installing, self._download = snapshots.installing, snapshots.download
        self._verified.setdefault((message.sender, message.term), 0)
        if type(message) is wire.Append:
            self._matches = self._holds(message.prev_index, message.prev_term)
            self._held_index = self._last_held(message)
            self._is_backed_up = self._has_full_backlog()
        elif type(message) is wire.SnapshotChunk:
            self._matches = self._holds(message.snapshot.index, message.snapshot.term)

    def _has_full_backlog(self) -> bool:
        log = self._node.log
        return log.is_slow and not log.is_held and log.unapplied_bytes > self._node.config.max_uncommitted_bytes

    def _holds(self, index: int, term: int) -> bool:
        return index < self._node.log.base_index or self._node.log.term_at(index) == term

    def _last_held(self, message: wire.Append) -> int:
        for entry in reversed(message.entries):
            if self._holds(entry.index, entry.term):
                return entry.index
        return message.prev_index

    def on_append(self, message: wire.Append) -> None:
        node, step, log = self._node, self._step, self._node.log
        if self._installing is not None:
            self._require(step.kept_log(), "N3", "changes its log while it installs a snapshot")
        elif self._is_backed_up:
            self._require(step.kept_log(), "R7", "takes more entries than it can apply")
        elif not self._matches:
            self._require(step.kept_log(), "S3", "accepts an append that does not match its log")
            hint = min(message.prev_index, log.last_index)
            while hint > log.base_index and log.entry(hint).term > message.prev_term:
                hint -= 1
            self._hints.add((message.term, message.prev_index, hint))
            step.owed[message.sender, wire.AppendRejected] = "R4"
        elif not node.identity.is_witness and any(entry.kind == NOOP and entry.data for entry in message.entries):
            self._require(step.kept_log(), "M8", "stores entries that were meant for a witness")
        else:
            index = self._last_held(message)
            is_kept = log.durable_index >= min(step.durable_index, self._held_index)
            is_kept = is_kept and (index > self._held_index or log.last_index == step.log_end[1])
            self._require(is_kept, "R1", "truncates its log without a conflict")
            is_whole = index == message.prev_index + len(message.entries)
            self._verify(message, index, min(message.commit, index), wire.AppendAccepted if is_whole else wire.NoRoom)

    def on_snapshot_chunk(self, message: wire.SnapshotChunk) -> None:
        snapshots, before = self._node.snapshots, self._download
        self._require(before is None or before is not self._discarded, "N2", "continues a download that has failed")
        is_taken = snapshots.download is not before or snapshots.installing is not self._installing
        if self._installing is not None:
            self._require(not is_taken and self._step.kept_log(), "N3", "takes a chunk while it installs a snapshot")
        elif self._matches:
            self._require(not is_taken, "N3", "downloads a snapshot whose last entry it has already")
            self._verify(message, message.snapshot.index, message.snapshot.index, wire.AppendAccepted)
        elif is_taken:
            self._require(self._node.now >= self._paused_until_ms, "N2", "repeats a failed download without a pause")
            offset = 0
            if before is not None and (before.snapshot, before.fingerprint) == (message.snapshot, message.fingerprint):
                offset = before.size_bytes
            self._require(message.offset == offset, "N2", "takes a chunk that does not start at byte {}", offset)
            self._require(snapshots.restoring is None, "N7", "downloads a snapshot while it restores another")
            if not message.last:
                self._step.owed[message.sender, wire.SnapshotReceived] = "N2"

    def _verify(self, message: wire.Message, index: int, commit: int, response: type[wire.Message]) -> None:
        """Check the effects of a message which shows that the log matches the leader's up to `index`."""
        key = (message.sender, message.term)
        self._verified[key] = max(self._verified[key], index)
        due, actual = max(self._step.commit_index, commit), self._node.log.commit_index
        self._require(actual == due, "R2", "commits up to entry {}, but its leader has verified {}", actual, due)
        self._step.owed[message.sender, response] = "R2"

    def sent(self, receiver: str, message: wire.AppendAccepted | wire.AppendRejected) -> None:
        verified = self._verified.get((receiver, message.term), -1)
        self._require(verified >= 0, "R2", "responds to {}, which did not lead term {}", receiver, message.term)
        if isinstance(message, wire.AppendRejected):
            is_due = (message.term, message.prev_index, message.hint_index) in self._hints
            self._require(is_due, "R4", "rejects a matching append, or hints at the wrong entry: {}", message)
        else:
            is_due = message.match_index <= max(verified, self._node.log.base_index)
            self._require(is_due, "R2", "acknowledges entry {}, which no append has verified", message.match_index)
