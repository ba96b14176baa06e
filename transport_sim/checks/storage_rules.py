"""The rules by which a node schedules its snapshots and times its disk (contract N1, N6, N8 to N10, D4)."""

from __future__ import annotations

from typing import cast

from quorate.raft.driver.actor import SnapshotSaved
from quorate.raft.driver.restoring import MachineRestored
from quorate.raft.driver.snapshot_schedule import SnapshotAborted, SnapshotScheduler
from quorate.raft.events.observer import SnapshotFailed
from quorate.raft.members.state_transfer import StateChunk, StateFetch
from quorate.transport_sim.world.host import Host

from .step import Step

REPORTS = frozenset((SnapshotSaved, SnapshotAborted, MachineRestored))

# The limits that the contract names.
MAX_BACKOFF_TIMEOUTS = 64  # N8
MAX_THRESHOLDS = 8  # N6, N9, N10: a snapshot waits for nothing once the log is this long
AMORTIZED_THRESHOLDS = 5  # N10


class StorageRules:
    """The rules for one node that takes snapshots on a server, from its start until it stops; see `rules.py`."""

    def __init__(self, host: Host, scheduler: SnapshotScheduler) -> None:
        self._host, self._node, self._scheduler = host, host.node, scheduler
        self._require = Step(host.node).require
        self._covered = self._applied = host.snapshot_index
        self._log_bytes = self._saved_bytes = 0  # of the entries applied after and before the last snapshot began
        self._begun = host.disk.snapshots_begun
        self._is_saving = self._is_long = False
        self._is_capturing = False  # whether a snapshot has begun, but the storage does not have it yet
        self._may_drop = False  # whether the node has had a reason to drop that capture
        self._failure: Exception | None = None
        self._aborted: Exception | None = None  # in this batch
        self._done = 0
        self._backoff_ms = 0  # after the last attempt, if that has failed
        self._announced: list[int] = []  # the backoffs reported in this batch
        self._retry_ms = (0, 0)  # earliest and latest: after a jump, the node's time is ahead of its clock
        self._fetch = cast("StateFetch | None", host.node.extensions.get(StateChunk))
        self._fetches_stored = self._fetches_completed = 0
        self._waiting_since_ms: int | None = None
        self._was_allowed = False
        self._was_provisional = False
        host.disk.on_saving = self._note_saving

    def _note_saving(self) -> None:
        self._was_allowed = self._is_allowed()  # a later entry of the batch may make the state provisional
        self._was_provisional = self._host.machine.gave_provisional  # a copy may get such a state later in the batch

    def reported(self, message: object) -> None:
        """Check a node that has handled one of `REPORTS`."""
        self._is_long = self._blocks_node()
        if isinstance(message, SnapshotAborted):
            self._aborted = message.error
        elif isinstance(message, SnapshotSaved) and message.snapshot is not None:
            self._is_saving = False
            self._failure = None
            self._backoff_ms = 0
            self._retry_ms = (0, 0)
            self._covered = max(self._covered, message.snapshot.index)
            compactable = min(self._applied, self._covered - self._node.config.snapshot_tail_entries)
            is_compacted = self._node.log.base_index >= compactable
            self._require(is_compacted and self._host.snapshot_index == self._covered, "N1", "ignores its snapshot")

    def _failed(self, error: Exception | None) -> None:
        self._is_saving, self._failure, self._aborted = False, error, None
        self._log_bytes += self._saved_bytes
        self._require(self._announced, "N8", "does not report that its snapshot has failed")
        backoff_ms = self._announced.pop(0)
        self._retry_ms = (self._host.now_ms + backoff_ms, self._node.now + backoff_ms)

    def announced(self, event: SnapshotFailed) -> None:
        """Check the report of a failure. The node is then held to the backoff that it names."""
        timeout_ms = self._node.config.election_timeout_ms
        doubled_ms = min(2 * self._backoff_ms, MAX_BACKOFF_TIMEOUTS * timeout_ms)
        is_apt = event.retry_ms == doubled_ms if doubled_ms else 0 < event.retry_ms <= 2 * timeout_ms
        self._require(is_apt, "N8", "backs off for {} ms after {} ms", event.retry_ms, self._backoff_ms)
        self._require(": " in (event.reason or ""), "N8", "does not name the exception in {}", event)
        self._backoff_ms = event.retry_ms
        self._announced.append(event.retry_ms)

    def batch_ended(self) -> None:
        node, scheduler, log = self._node, self._scheduler, self._node.log
        if self._aborted is not None:
            self._failed(self._aborted)
        if log.writes.issued != self._done:
            self._check_disk_times()
        if self._is_capturing:
            self._follow_capture()
        if log.base_index > self._applied:  # a snapshot was installed
            self._covered = self._applied = log.base_index
            self._log_bytes = 0
        if self._fetch is not None:
            self._follow_fetch(self._fetch)
        has_failed = scheduler.failure is not self._failure
        has_begun = has_failed or self._host.disk.snapshots_begun != self._begun
        if scheduler.is_busy and not (has_begun or self._is_saving):
            has_begun = self._is_capturing = True
        if log.applied_index == self._applied and not has_begun:
            return
        # A snapshot that shares a comparison's capture begins before the batch's other entries are applied.
        disk = self._host.disk
        self._count_up_to(log.applied_index if disk.snapshots_begun == self._begun else disk.saving_index)
        config = node.config
        multiple = max(
            (self._applied - self._covered) // config.snapshot_entries, self._log_bytes // config.snapshot_bytes
        )
        if has_begun:
            self._check_not_early(multiple)
            self._begun, self._is_saving = self._host.disk.snapshots_begun, True
            self._is_long = self._blocks_node()
            self._saved_bytes, self._log_bytes = self._log_bytes, 0
            if has_failed:
                self._failed(scheduler.failure)
        elif multiple and not (self._is_saving or log.is_paused):
            self._check_not_late(multiple)
        self._count_up_to(log.applied_index)

    def _count_up_to(self, index: int) -> None:
        while self._applied < index:
            self._applied += 1
            self._log_bytes += self._node.log.entry(self._applied).size_bytes

    def _follow_capture(self) -> None:
        """Account for the end of a capture that has taken several slices."""
        is_outdated = self._node.snapshots.installing is not None or self._host.snapshot_index >= self._applied
        self._may_drop |= is_outdated or not self._is_allowed()
        has_moved_on = self._may_drop and self._node.log.applied_index > self._applied  # perhaps to another capture
        if self._scheduler.failure is not self._failure:
            self._failed(self._scheduler.failure)
        elif self._host.disk.snapshots_begun != self._begun and self._host.disk.saving_index == self._applied:
            self._require(self._may_drop or not self._was_provisional, "T5", "saves a provisional state")
            self._begun += 1
        elif self._scheduler.is_busy and (is_outdated or not has_moved_on):
            return
        else:
            self._require(self._may_drop, "N1", "drops the snapshot that it was capturing")
            self._is_saving = False
        self._is_capturing = self._may_drop = False

    def _follow_fetch(self, fetch: StateFetch) -> None:
        """Account for another member's snapshot, which the node stores, and then skips to."""
        if fetch.stored > self._fetches_stored:
            self._require(not self._is_saving, "N8", "stores a fetched snapshot during another one")
            self._fetches_stored = fetch.stored
            self._begun += 1
            self._is_saving = True
        if fetch.completed > self._fetches_completed:
            self._fetches_completed = fetch.completed
            self._applied = self._covered
            self._log_bytes = 0

    def _check_not_early(self, multiple: int) -> None:
        """Check a snapshot that has just begun, at this multiple of the threshold."""
        node, config = self._node, self._node.config
        is_free = not self._is_saving and node.now >= self._retry_ms[0] and node.snapshots.installing is None
        self._require(is_free, "N8", "begins a snapshot during another one, or during its backoff")
        is_allowed = self._is_allowed() if self._host.disk.snapshots_begun == self._begun else self._was_allowed
        self._require(is_allowed, "T5", "takes a snapshot with a class that may yet be refused")
        is_saved = self._host.disk.snapshots_begun != self._begun
        self._require(not (is_saved and self._was_provisional), "T5", "saves a provisional state")
        is_requested = self._covered < node.snapshots.goal
        self._require(multiple or is_requested, "N1", "takes a snapshot before the threshold")
        if is_requested or multiple >= MAX_THRESHOLDS or self._scheduler.is_last:
            return
        self._require(not self._is_sending(), "N6", "replaces a snapshot that a follower is downloading")
        if not self._is_long and multiple < AMORTIZED_THRESHOLDS and not node.disk_space.is_full:
            has_grown = 100 * self._log_bytes >= config.snapshot_growth_percent * self._scheduler.size_bytes
            self._require(has_grown, "N10", "takes a snapshot while its log is small beside its state")

    def _check_not_late(self, multiple: int) -> None:
        node = self._node
        is_deferred = node.config.snapshot_growth_percent and not node.disk_space.is_full
        if (
            self._is_long
            or self._host.now_ms < self._retry_ms[1]
            or (multiple < MAX_THRESHOLDS and (is_deferred or self._is_sending()))
        ):
            return
        is_possible = self._is_allowed() and node.log.configurations.at(self._applied).members
        self._require(not is_possible or node.snapshots.installing, "N1", "does not take the snapshot that is due")

    def _blocks_node(self) -> bool:
        """Whether a snapshot may wait for a slot or a transfer. That of a typed machine never does (N11)."""
        return self._host.replay is None and not self._scheduler.is_short()

    def _is_allowed(self) -> bool:
        return self._host.replay is None or self._host.replay.allows_snapshot(False)

    def _is_sending(self) -> bool:
        node = self._node
        followers = () if node.leading is None else node.leading.progress.values()
        return any(
            each.snapshot and node.now - each.advanced_ms < node.config.election_timeout_ms for each in followers
        )

    def _check_disk_times(self) -> None:
        writes, now, since = self._node.log.writes, self._node.now, self._waiting_since_ms
        if since is not None and writes.done == self._done + 1:
            self._require(writes.slowest_ms >= now - since, "D4", "overlooks a slow write")
        if since is None or writes.done > self._done:
            self._done, self._waiting_since_ms = writes.done, now if writes.done < writes.issued else None
        self._require(writes.waiting_since_ms == self._waiting_since_ms, "D4", "mistimes its oldest pending write")
