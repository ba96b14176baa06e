"""The rules by which a leader probes, pipelines and retransmits; see `rules.py`.

A mistake here costs only time or bandwidth, so each decision is compared with the round trips that the link has shown.
"""

from __future__ import annotations

from collections import deque

from quorate.raft import messages as wire
from quorate.raft.progress import PROBE, REPLICATE, SNAPSHOT, Progress
from quorate.transport_sim.world.exemptions import Exemption

from .step import Step


class PacingRules:
    """Checks a leader's traffic to one follower, for as long as that has lost no acknowledged entries."""

    def __init__(self, step: Step, progress: Progress) -> None:
        self._node = step.node
        self._config = step.node.config
        self._require = step.require
        self._progress = progress
        self._pipeline: deque[tuple[int, int]] = deque()  # the last index of each append, and when it was sent
        self._probe_ms = 0  # when the wait for the reply to a probe began
        self._is_ambiguous = False  # whether that reply may be to an earlier copy
        self._repeats = 0  # since a probe was last timed
        self._latest_ms = self._slowest_ms = 0  # of the round trips
        self._sent_index = 0
        self._sample: tuple[int, int] | None = None  # the append that times the follower's disk, as in `_pipeline`

    def sent(self, message: wire.Append) -> None:
        now, last = self._node.now, message.prev_index + len(message.entries)
        if last > self._sent_index:
            self._sent_index = last
            self._sample = self._sample or (last, now)
        if self._progress.state == PROBE:
            self._probe_ms = now
        elif message.entries:
            self._pipeline.append((last, now))

    def _position(self) -> tuple[str, int, int, bool]:
        progress = self._progress
        return progress.state, progress.next_index, progress.snapshot_offset, progress.may_send(self._config)

    def prepare(self) -> None:
        """Record the leader's view before it handles a response."""
        progress = self._progress
        self._before = self._position()
        self._heard_ms, self._heard_since_ms = progress.heard_ms, progress.heard_since_ms
        self._match_index, self._snapshot, self._round = progress.match_index, progress.snapshot, progress.echoed_round

    def on_response(self, message: wire.Message) -> None:
        progress, state = self._progress, self._before[0]
        if Exemption.IRREGULAR_FOLLOWER.covers(progress.has_lost):
            return
        if type(message) is wire.AppendAccepted:
            self._on_accepted(message)
        elif type(message) is wire.HeartbeatEcho and progress.echoed_round > self._round:
            self._check_return()
            self._check_retransmission()
        elif type(message) is wire.AppendRejected and message.prev_index > self._match_index and state == REPLICATE:
            self._check_resumed(PROBE)
        elif type(message) is wire.AppendRejected and self._answers_probe(message):
            self._require(progress.may_send(self._config), "R4", "does not probe again after a rejection")
            self._probe_answered()
        elif type(message) is wire.NoRoom and message.prev_index >= self._match_index and state != SNAPSHOT:
            self._probe_ms, self._is_ambiguous = self._node.now, True
        elif type(message) is wire.SnapshotReceived and self._answers_chunk(message):
            self._require(self._position()[2:] == (message.size_bytes, True), "N2", "does not send the next chunk")
        else:
            self._require(self._position() == self._before, "R5", "changes course for a late response")
        if state == SNAPSHOT:  # a chunk's round trip includes a read from the disk, which the link does not show
            self._latest_ms, self._slowest_ms = 0, self._config.election_timeout_ms
            self._repeats, self._is_ambiguous = 0, False
        if state != REPLICATE or progress.state != REPLICATE:
            self._pipeline.clear()

    def _answers_probe(self, message: wire.AppendRejected) -> bool:
        return self._before[:2] == (PROBE, message.prev_index + 1) and message.prev_index > self._match_index

    def _answers_chunk(self, message: wire.SnapshotReceived) -> bool:
        return self._snapshot is not None and (self._snapshot.index, self._before[2]) == (message.index, message.offset)

    def _on_accepted(self, message: wire.AppendAccepted) -> None:
        progress, index, state = self._progress, message.match_index, self._before[0]
        if self._sample is not None and index >= self._sample[0]:
            took_ms = self._node.now - max(self._sample[1], progress.heard_since_ms)
            self._require(progress.standstill_ms == took_ms, "L3", "mistimes an append that took {} ms", took_ms)
            self._sample = None
        if state == REPLICATE:
            while self._pipeline and self._pipeline[0][0] <= index:
                self._time(self._pipeline.popleft()[1])
            is_kept = progress.state == REPLICATE and progress.next_index >= self._before[1]
            self._require(is_kept, "R5", "abandons the appends in flight")
        elif index >= (self._match_index if self._snapshot is None else self._snapshot.index):
            self._check_resumed(REPLICATE)
            self._require(not progress.no_room, "D2", "counts a disk as full that has accepted a probe")
            self._probe_answered()
        else:
            self._require(progress.state == state, "R5", "starts a pipeline on a late acknowledgement")

    def _check_resumed(self, due: str) -> None:
        state, next_index, _, may_send = self._position()
        is_resumed = may_send and state == due and next_index == self._progress.match_index + 1
        self._require(is_resumed, "R5", "does not {} from the last acknowledged entry", due)

    def _probe_answered(self) -> None:
        if not (self._before[3] or self._is_ambiguous):
            self._time(self._probe_ms)
            self._repeats = 0
        self._is_ambiguous = False

    def _time(self, sent_ms: int) -> None:
        self._latest_ms = self._node.now - sent_ms
        self._slowest_ms = max(self._slowest_ms, self._latest_ms)

    def _check_return(self) -> None:
        """A silence does not count against a follower's disk."""
        now, leader = self._node.now, self._node.leading
        was_silent = self._round and leader is not None and now - self._heard_ms > leader.grace_ms
        due_ms = now if was_silent else self._heard_since_ms
        self._require(self._progress.heard_since_ms == due_ms, "L3", "misjudges since when a follower is reachable")

    def _check_retransmission(self) -> None:
        """An append is lost after two round trips, and each repeat of a probe doubles the wait."""
        state, _, _, could_send = self._before
        if state == REPLICATE and self._pipeline:
            sent_ms, factor = self._pipeline[0][1], 1
        elif state == PROBE and not could_send:
            sent_ms, factor = self._probe_ms, 2 ** min(self._repeats, 8)
        else:
            return
        waited_ms = self._node.now - sent_ms
        if self._position() == self._before:
            is_early = waited_ms < self._timeout_ms(self._slowest_ms, factor)
            self._require(is_early, "R5", "does not resend an append after {} ms", waited_ms)
            return
        is_due = waited_ms >= self._timeout_ms(self._latest_ms, factor)
        self._require(is_due, "R5", "resends after {} ms, but a round trip takes {} ms", waited_ms, self._latest_ms)
        if state == PROBE:
            self._repeats += 1
            self._is_ambiguous = True
        else:
            self._check_resumed(PROBE)

    def _timeout_ms(self, round_trip_ms: int, factor: int) -> int:
        least_ms = self._config.retry_ms
        return max(least_ms, min(factor * max(least_ms, 2 * round_trip_ms), self._config.election_timeout_ms))
