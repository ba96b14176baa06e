"""The leader's view of one follower: how far its log matches, and what is in flight to it.

The states are those of etcd. *Probe*: the leader sends one append at a time from `next_index`, and backtracks by whole
terms on rejection, until one succeeds. *Replicate*: it pipelines appends within a window of messages and bytes (thesis
section 10.2.2); a rejection or a timeout returns it to probing after the match index. *Snapshot*: the follower needs
entries that the leader has compacted, so the leader sends a snapshot, one chunk at a time, and then replicates.

Only this file assigns the fields of `Progress`.
"""

from . import const
from .features import BASE_LEVEL

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .config import Config
    from .log import Log
    from .snapshot import Snapshot

PROBE = "probe"
REPLICATE = "replicate"
SNAPSHOT = "snapshot"
# A restore counts as finished after this many heartbeat responses without a progress report.
_SILENT_ECHOES = const(2)
PRESUMED = (0, 1)  # placeholder restore progress between receiving a snapshot and the first report


class Progress:
    """The leader's view of one follower.

    Args:
        next_index: the first index to probe: the one after the leader's last entry.
        now: the time of the election, in milliseconds.

    Attributes:
        state: `PROBE`, `REPLICATE` or `SNAPSHOT`.
        match_index: the follower's durable log is known to match up to here. Only replies to appends raise it (contract
            R2), and only proof that the follower has lost entries lowers it (D6). Always 0 <= match_index < next_index.
        matched_round: the leader's latest heartbeat round when match_index last advanced.
        trusted_round: acknowledgements sent before the follower received this round are ignored, because it may have
            lost those entries since.
        has_lost: whether the follower has lost entries that it had acknowledged to this leader.
        next_index: the next entry to send.
        sent_commit: the commit index last sent.
        sent_commit_round: the leader's latest heartbeat round when `sent_commit` was first sent.
        echoed_round: the newest heartbeat round that the follower has acknowledged.
        feature_level: the highest level that the follower supports, from its latest heartbeat response; 0 before the
            first.
        heard_ms: when `echoed_round` was *sent*; initially the time of the election.
        promised_until_ms: a lower bound, by the leader's clock, on when the follower's lease promise expires (contract
            L2).
        no_room: whether the follower's last append reply reported a full disk (contract D2).
        advanced_ms: when the follower last made progress (a higher match index or new snapshot bytes), or was last
            fully caught up.
        heard_since_ms: when the follower last became reachable again, by the leader's clock.
        standstill_ms: how long the follower took to acknowledge a recent entry, excluding time when it was
            unreachable.
        snapshot: the snapshot being sent, or None.
        snapshot_offset: how many bytes of that snapshot the follower has received.
        restoring: (bytes consumed, total bytes) while the follower is known to be restoring its state machine from a
            snapshot, else None.
        restored_ms: when the restore last made progress.
    """

    __slots__ = (
        "_flights",
        "_flying_bytes",
        "_latency_ms",
        "_echoes_since",
        "_max_bytes",
        "_max_restored",
        "_probe_is_repeat",
        "_probe_repeats",
        "_probe_sent_ms",
        "_sent_index",
        "_timed",
        "advanced_ms",
        "echoed_round",
        "feature_level",
        "has_lost",
        "heard_ms",
        "heard_since_ms",
        "match_index",
        "matched_round",
        "next_index",
        "no_room",
        "promised_until_ms",
        "restored_ms",
        "restoring",
        "snapshot",
        "snapshot_offset",
        "standstill_ms",
        "state",
        "sent_commit",
        "sent_commit_round",
        "trusted_round",
    )

    def __init__(self, next_index: int, now: int) -> None:
        self.state = PROBE
        self.match_index = 0
        self.matched_round = 0
        self.trusted_round = 0
        self.has_lost = False
        self.next_index = next_index
        self.sent_commit = 0
        self.sent_commit_round = 0
        self.echoed_round = 0
        self.feature_level = 0
        self.heard_ms = now
        self.heard_since_ms = now
        self.promised_until_ms = 0
        self.no_room = False
        self.advanced_ms = now
        self.standstill_ms = 0
        self.snapshot: "Snapshot | None" = None
        self.snapshot_offset = 0
        self.restoring: "tuple[int, int] | None" = None
        self.restored_ms = now
        self._max_restored = (0, 0)  # high-water mark of restore progress: (snapshot index, bytes)
        self._echoes_since = 0  # heartbeat responses since the last restore report
        self._max_bytes = 0  # high-water mark of the current snapshot's received bytes
        self._probe_sent_ms: "int | None" = None  # when the one outstanding probe, or chunk, was last sent
        self._probe_is_repeat = False  # whether it was resent, so that its reply cannot measure latency
        self._probe_repeats = 0  # retransmissions since the last latency sample
        self._sent_index = 0  # the highest index ever sent
        self._timed: "tuple[int, int] | None" = None  # the entry that will set `standstill_ms`: (index, first sent at)
        self._latency_ms = 0  # recent reply latency: a slowly decaying maximum
        self._flights: "list[tuple[int, int, int]]" = []  # in-flight appends: (last index, bytes, sent at)
        self._flying_bytes = 0

    def was_sent_all(self, last_index: int, log: "Log") -> bool:
        """Whether the follower has been sent all entries up to `last_index` and the latest commit index."""
        first = self.next_index
        is_sent = self.state == REPLICATE and first > last_index and first > log.base_index
        return is_sent and self.sent_commit >= log.commit_index

    def may_send(self, config: "Config") -> bool:
        """Whether the window allows another append. An oversized append is allowed if nothing is in flight."""
        if self.state != REPLICATE:
            return self._probe_sent_ms is None
        return len(self._flights) < config.window_messages and (
            not self._flights or self._flying_bytes < config.window_bytes
        )

    def sent(self, last_index: int, size_bytes: int, commit: int, now: int, leader_round: int) -> None:
        """Record an append whose last entry is `last_index` (the previous index if it has no entries)."""
        if commit > self.sent_commit:
            self.sent_commit_round = leader_round
        self.sent_commit = commit
        if last_index > self._sent_index:
            self._sent_index = last_index
            self._timed = self._timed or (last_index, now)
        if self.state == PROBE:
            self._probe_sent_ms = now
        elif last_index >= self.next_index:
            self._flights.append((last_index, size_bytes, now))
            self._flying_bytes += size_bytes
            self.next_index = last_index + 1

    @property
    def says_restoring(self) -> bool:
        """Whether the follower itself has reported that its state machine is being restored."""
        return self.restoring is not None and self.restoring is not PRESUMED

    def accepted(self, match_index: int, now: int, leader_round: int) -> bool:
        """Record that the follower's log is durable up to `match_index`; return whether the match index rose."""
        landed = 0
        while landed < len(self._flights) and self._flights[landed][0] <= match_index:
            self._flying_bytes -= self._flights[landed][1]
            self._measure(now - self._flights[landed][2])
            landed += 1
        if landed:
            self._flights = self._flights[landed:]
        if self._timed and match_index >= self._timed[0]:
            self.standstill_ms = now - max(self._timed[1], self.heard_since_ms)
            self._timed = None
        rose = match_index > self.match_index
        if rose:
            self.match_index = match_index
            self.matched_round = leader_round
            self.next_index = max(self.next_index, match_index + 1)
            self.advanced_ms = now
            self.no_room = False
        # A late reply from before this leader returned to probing does not show where to continue.
        probed = self.state == PROBE and match_index >= self.match_index
        installed = self.snapshot is not None and match_index >= self.snapshot.index
        if probed or installed:
            if self.snapshot is not None and self._max_restored[0] < self.snapshot.index:
                # The follower may now be restoring its state machine, with its first progress report still in flight.
                self.restoring = PRESUMED
                self.restored_ms = now
                self._echoes_since = 0
            self.no_room = False
            self._probe_is_answered(now)
            self._replicate()
        return rose

    def begin_snapshot(self, snapshot: "Snapshot") -> None:
        """Switch the follower to snapshot replication, starting at offset 0."""
        self.state = SNAPSHOT
        self.snapshot = snapshot
        self.snapshot_offset = self._max_bytes = 0
        self._begin_probing()
        self._flights = []
        self._flying_bytes = 0

    def chunk_sent(self, now: int) -> None:
        """Record that the chunk at `snapshot_offset` is in flight."""
        self._probe_sent_ms = now

    def chunk_received(self, index: int, offset: int, size_bytes: int, now: int) -> None:
        """Record the follower's reply to the chunk at `offset`: it now has `size_bytes` of the snapshot.

        Only the reply to the chunk in flight counts: a repeated reply must not send the next chunk twice.
        """
        if self.snapshot is None or self.snapshot.index != index or self.snapshot_offset != offset:
            if offset >= size_bytes:
                self._restore_reported(index, size_bytes, offset, now)
            return
        if size_bytes > self._max_bytes:
            # Chunks that are resent repeatedly because the disk is full are not progress.
            self._max_bytes = size_bytes
            self.advanced_ms = now
        self.snapshot_offset = size_bytes
        self._probe_is_answered(now)

    def _restore_reported(self, index: int, taken_bytes: int, size_bytes: int, now: int) -> None:
        """Record the follower's restore progress; `taken_bytes` equals `size_bytes` once it has finished.

        A late reply to a chunk can be mistaken for a progress report. The next heartbeat responses correct that.
        """
        self.restoring = (taken_bytes, size_bytes) if taken_bytes < size_bytes else None
        self._echoes_since = 0
        if (index, taken_bytes) > self._max_restored:
            # A restore that keeps crashing halfway and starting over is not progress.
            self._max_restored = (index, taken_bytes)
            self.restored_ms = now

    def rejected(self, prev_index: int, next_index: int, now: int) -> None:
        """Record that the append after `prev_index` was rejected, and probe at `next_index` next."""
        if self.state == PROBE:
            if prev_index != self.next_index - 1 or prev_index <= self.match_index:
                return  # a reply to an earlier probe, or one that a later reply contradicts
            self.next_index = max(self.match_index + 1, min(next_index, prev_index))
            self._probe_is_answered(now)
        elif self.state == REPLICATE and prev_index > self.match_index:
            self._probe_again()

    def refused_for_space(self, prev_index: int, now: int) -> None:
        """Record that the follower had no space for entries after `prev_index`; retry later, as for a lost append."""
        if prev_index < self.match_index or self.state == SNAPSHOT:
            return  # stale, or a snapshot is being sent
        if self.state == REPLICATE:
            self._probe_again()
        self.no_room = True
        self._probe_sent_ms = now
        self._probe_is_repeat = True

    def disproves(self, prev_index: int, round: int) -> bool:
        """Whether a rejection at `prev_index` proves that the follower has lost acknowledged entries.

        A leader never makes a follower truncate entries that the follower has acknowledged to it, so a rejection sent
        after the acknowledgement proves a loss. The rejection is known to be later if its heartbeat round began after
        the acknowledgement arrived.
        """
        return prev_index <= self.match_index and round > self.matched_round

    def lost(self, next_index: int, trusted_round: int, now: int) -> None:
        """Record that the follower has lost entries which it had acknowledged, and continue at `next_index`.

        The follower's durable index is unknown until it sends an acknowledgement that carries `trusted_round` or later,
        which no acknowledgement from before the loss can do.
        """
        self.has_lost = True
        self.match_index = 0
        self.trusted_round = trusted_round
        self.advanced_ms = now
        self.snapshot = None
        self._probe_again()
        self.next_index = next_index

    def disqualified(self) -> None:
        """Discard the follower's heartbeat acknowledgements and lease promise, so that neither counts any more."""
        self.echoed_round = 0
        self.heard_ms = 0
        self.promised_until_ms = 0

    def echoed(self, round: int, sent_ms: int, promised_until_ms: int = 0, feature_level: int = BASE_LEVEL) -> bool:
        """Record a heartbeat response; return whether it is the newest so far.

        An older response is ignored, including its lease promise (contract L2) and feature level.
        """
        if round <= self.echoed_round:
            return False
        self.promised_until_ms = promised_until_ms
        self.feature_level = feature_level
        self._echoes_since += 1
        if self._echoes_since >= _SILENT_ECHOES:
            self.restoring = None  # nothing had to be restored, or the final report was lost
        self.echoed_round = round
        self.heard_ms = sent_ms
        return True

    def returned(self, now: int) -> None:
        """Record that the follower is reachable again after a silence; the silence does not count against its disk."""
        self.heard_since_ms = now

    def missed_commit(self, commit: int, round: int) -> None:
        """Resend the commit index if the follower's response to `round` shows that it missed a commit notice."""
        if round > self.sent_commit_round:
            self.sent_commit = min(self.sent_commit, commit)

    def retry_lost(self, now: int, least_ms: int, max_ms: int) -> None:
        """Retry after a timeout: resend a lost probe or chunk, or return to probing after a lost append.

        Args:
            least_ms: lower bound of the retry timeout. The timeout is twice the recent latency, because a follower with
                a slow disk replies late although nothing was lost.
            max_ms: upper bound of the retry timeout.
        """
        grace_ms = max(least_ms, min(2 * self._latency_ms, max_ms))
        if self.state != REPLICATE:
            # Each retransmission doubles the timeout, until a reply gives a new latency sample.
            grace_ms = max(least_ms, min(grace_ms << min(self._probe_repeats, 8), max_ms))
            if self._probe_sent_ms is not None and now - self._probe_sent_ms >= grace_ms:
                self._probe_sent_ms = None
                self._probe_is_repeat = True
                self._probe_repeats += 1
        elif self._flights and now - self._flights[0][2] >= grace_ms:
            self._probe_again()

    def _probe_is_answered(self, now: int) -> None:
        # A reply does not say which of two identical probes it answers. A wrong guess would persist: a slow follower
        # would look fast and be sent everything twice, or loss would look like latency (Karn's algorithm).
        if self._probe_sent_ms is not None and not self._probe_is_repeat:
            self._measure(now - self._probe_sent_ms)
            self._probe_repeats = 0
        self._begin_probing()

    def _begin_probing(self) -> None:
        self._probe_sent_ms = None
        self._probe_is_repeat = False

    def _measure(self, latency_ms: int) -> None:
        self._latency_ms = max(latency_ms, self._latency_ms * 7 // 8)

    def note_if_current(self, last_index: int, now: int) -> None:
        """Reset the `is_stuck` timer if the follower has every entry up to `last_index`."""
        if self.match_index >= last_index:
            self.advanced_ms = now

    def is_stuck(self, now: int, grace_ms: int) -> bool:
        """Whether the follower lacks entries and has received none for `grace_ms` (contract R8)."""
        return now - self.advanced_ms >= grace_ms

    def _replicate(self) -> None:
        self.state = REPLICATE
        self.next_index = self.match_index + 1
        self.snapshot = None
        self._begin_probing()

    def _probe_again(self) -> None:
        self.state = PROBE
        self.next_index = self.match_index + 1
        self._begin_probing()
        self._flights = []
        self._flying_bytes = 0

    def check(self) -> None:
        """Assert the invariants of this class; the simulator checks them after every event."""
        assert 0 <= self.match_index < self.next_index, "R2: match_index < next_index is broken"
        assert self._flying_bytes == sum([flight[1] for flight in self._flights]), "R5: in-flight bytes leak"
