"""Scheduling for snapshots that may fail, be slow or be large (contract N8 to N10).

If a snapshot fails, the node continues and retries later.

Rewriting a large state too often would cost more than the commands do, so the log must first grow to a fraction of the
state's size. Each member then waits for its own *slot*, so that a majority is always free to serve commands.

A typed machine's state is captured in slices. Any other machine's `snapshot` method blocks the node. If it is slow, the
node looks dead: followers depose a blocked leader, and a leader with too many blocked followers steps down. Members
therefore stagger such snapshots, in slots derived from the log index, which they all know. A leader transfers
leadership first, and takes its snapshot as a follower.

Boards omit this module to save memory, so a failed snapshot stops the node there.
"""

from ..back_off import BackOff
from ..errors import TransferRefused
from ..machines.state_digest import PROMPT_LEVEL
from ..quorum import reached
from ..snapshots import PATIENCE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..leader import Leader
    from ..node import Node
    from ..snapshot import Snapshot
    from .sliced_work import SlicedWork

SHORT_STALL_DIVISOR = 4  # a stall shorter than election timeout / SHORT_STALL_DIVISOR goes unnoticed
TAIL_DIVISOR = 4  # the tail of the log holds at most `snapshot_bytes` / TAIL_DIVISOR
LARGE_CHUNKS = 4  # a smaller state costs less to capture again than to write
MAX_THRESHOLD_MULTIPLE = 5  # threshold multiple that ends deferral; slots add up to 50%, which stays below `PATIENCE`


class SnapshotAborted:
    """Message from the storage: reading a new snapshot's content failed. Earlier snapshots are intact.

    Args:
        error: the exception that the state machine raised.
    """

    __slots__ = ("error",)

    def __init__(self, error: Exception) -> None:
        self.error = error


class SnapshotScheduler:
    """Decides when to snapshot a state machine, and retries after a failure.

    Attributes:
        size_bytes: the size of the newest snapshot's content; 0 if unknown.
        duration_ms: how long this node took for its last snapshot, until it was durable.
        replay_s: the time spent applying entries since the last snapshot began; see `backlog.py`.
        failure: the exception that made the last attempt fail, or None.
        is_last: whether the node is about to stop, so that a snapshot must not wait for its slot.
        work: captures the state in slices; None if the machine cannot do that.
        handlers: maps each mailbox message class that this object handles to its handler.
    """

    def __init__(self, node: "Node", machine, storage, clock, work: "SlicedWork | None" = None) -> None:
        self.size_bytes = 0
        self.is_last = False
        self.duration_ms = 0
        self.replay_s = 0.0
        self._began_ms: "int | None" = None  # while a snapshot of this node's own state is in progress
        self.failure: "Exception | None" = None
        self.work = work
        self.handlers = {SnapshotAborted: self._on_failed}
        self._node = node
        self._machine = machine
        self._storage = storage
        self._clock = clock
        self.is_busy = False  # whether a snapshot is being captured or saved
        self._covered_bytes = 0  # the size of the entries that this snapshot will replace
        self._content_bytes = 0  # how much of the content the storage has read
        self._urgent_index = 0  # see `hurry`
        self._looks_at = 0  # the log index at which to re-evaluate the deferral
        self._retries = BackOff(node.config.election_timeout_ms)
        self._expected_ms = 0  # estimated duration of the first snapshot
        self._lasted_ms = 0  # duration of recent snapshots
        self._has_handed_over = False  # whether a leadership transfer was tried for the due snapshot
        self._goal = (0, 0)  # (index that the next snapshot must cover, time of that request)
        self._led_ms = -node.config.election_timeout_ms  # when the node was last the leader while a snapshot was due

    def is_allowed(self, is_extra: bool) -> bool:
        """Whether a snapshot may be taken, given whether it is an extra one below the thresholds."""
        return not hasattr(self._machine, "allows_snapshot") or bool(self._machine.allows_snapshot(is_extra))

    def begin(self, now: int) -> None:
        """Start saving a snapshot that is due, unless it should be deferred."""
        if self.is_busy or self._node.log.is_paused or now < self._retries.due_ms:
            return
        if not self.is_allowed(not self.has_grown(1)):
            return
        is_urgent = self.is_last or self.covered < self._urgent_index
        if not is_urgent and (self._is_early() if self.is_unobtrusive() else self._should_wait(now)):
            return  # each case has its own slots
        self._has_handed_over = False
        if self.work is None:
            self._take()
        else:
            self.work.begin(self._take)

    def _take(self) -> None:
        self.is_busy = True
        self._covered_bytes = self._node.log.applied_bytes
        snapshot = self._node.snapshots.describe()
        began_ms = self._clock.now_ms()
        try:
            content = self._machine.snapshot()
        except Exception as error:
            self._failed(error, self._node.now)
            return
        finally:
            self.is_busy = False
            # A typed machine may have had its capture at hand, which says nothing about the next one.
            earlier_ms = self._lasted_ms if self.work is None else self.stall_ms
            self._lasted_ms = max(self._clock.now_ms() - began_ms, earlier_ms // 2)
            self._expected_ms = 0
        # Between two slices, a newer one may have arrived, or the state have turned out to be wrong.
        if self._node.snapshots.installing is None and self.is_allowed(False):
            self.save(snapshot, content)
            self._began_ms = began_ms

    def save(self, snapshot: "Snapshot", content) -> None:
        """Hand a snapshot to the storage, which must not be busy."""
        self.is_busy = True
        self.replay_s = 0.0
        self._began_ms = None
        self._storage.save_snapshot(snapshot, self._counted(content))

    def can_save(self) -> bool:
        """Whether a snapshot that was asked for now would be attempted."""
        node = self._node
        return self.is_allowed(True) and node.now >= self._retries.due_ms and not node.disk_space.is_full

    def hurry(self, index: int) -> None:
        """Take a snapshot as soon as an entry is applied, without waiting for a slot or transferring leadership."""
        snapshots = self._node.snapshots
        snapshots.goal = max(snapshots.goal, index)
        self._urgent_index = max(self._urgent_index, index)

    def _counted(self, content):
        self._content_bytes = 0
        for chunk in content:
            self._content_bytes += len(chunk)
            yield chunk

    def on_saved(self, snapshot: "Snapshot | None", now: int) -> None:
        assert snapshot is not None, "only boards drop snapshots"
        self.is_busy = False
        self.size_bytes = self._content_bytes
        if self._began_ms is not None:
            self.duration_ms = max(0, now - self._began_ms)
        self.failure = None
        self._retries = BackOff(self._node.config.election_timeout_ms)
        self._node.snapshots.saved(snapshot)
        self._shorten_tail()

    def _shorten_tail(self) -> None:
        """Bound the entries that stay in the log before the snapshot in bytes, too (contract N1)."""
        log = self._node.log
        left_bytes = self._node.config.snapshot_bytes // TAIL_DIVISOR
        for index in range(min(self.covered, log.applied_index), log.base_index, -1):
            left_bytes -= log.entry(index).size_bytes
            if left_bytes < 0:
                log.compact(index)
                return

    # Failures

    def _on_failed(self, message: SnapshotAborted, now: int) -> None:
        self.is_busy = False
        self._failed(message.error, now)

    def _failed(self, error: Exception, now: int) -> None:
        """Schedule a retry of a failed snapshot, with exponential back-off."""
        node = self._node
        self.failure = error
        node.log.applied_bytes += self._covered_bytes
        self._retries.attempted(now)
        node.tracer.snapshot_failed(_format_error(error), self._retries.due_ms - now)

    # Large snapshots

    def is_worth_sharing(self) -> bool:
        """Whether the capture for a comparison should become the next snapshot too (contract N12)."""
        node = self._node
        is_large = self.size_bytes > LARGE_CHUNKS * node.config.snapshot_chunk_bytes
        return is_large and node.config.snapshot_growth_percent > 0 and node.features.level >= PROMPT_LEVEL

    def take_along(self) -> None:
        """Take a snapshot, if one is possible, within the work that has just captured the state."""
        snapshots = self._node.snapshots
        if self.is_busy or snapshots.is_awaited or not self.can_save():
            return
        snapshots.goal = max(snapshots.goal, self._node.log.applied_index)
        if snapshots.is_due:
            self._take()

    def _is_early(self) -> bool:
        """Whether a snapshot is premature: the log is small relative to the state, or it is another member's slot."""
        node = self._node
        index = node.log.applied_index
        covered = self.covered
        if covered < node.snapshots.goal or not node.config.snapshot_growth_percent:
            return False
        if node.disk_space.is_full or self.has_grown(PATIENCE):  # on a full disk the log would never grow
            return False
        if index >= self._looks_at:
            if self._may_begin(index - covered):
                return False
            self._looks_at = index + (index - covered) // 64 + 1  # most batches return here
        return True

    def _may_begin(self, entries: int) -> bool:
        """Whether a snapshot may start: the log has grown enough, and it is this member's snapshot slot.

        Args:
            entries: the number of entries applied since the last snapshot.
        """
        node = self._node
        log = node.log
        is_small = 100 * log.applied_bytes < node.config.snapshot_growth_percent * self.size_bytes
        if is_small and not self.has_grown(MAX_THRESHOLD_MULTIPLE):
            return False
        members = node.configuration.members
        if node.id not in members:
            return True
        turn = 1  # slot length in entries; all slots together span a quarter to half of `entries`
        while 4 * len(members) * turn <= entries:
            turn *= 2
        return members[log.applied_index // turn % len(members)] == node.id

    @property
    def covered(self) -> int:
        """The last entry that the newest snapshot covers."""
        newest = self._node.snapshots.newest
        return 0 if newest is None else newest.index

    def has_grown(self, times: int) -> bool:
        """Whether the log has grown to this multiple of the snapshot threshold."""
        node = self._node
        config = node.config
        return (
            node.log.applied_index - self.covered >= times * config.snapshot_entries
            or node.log.applied_bytes >= times * config.snapshot_bytes
        )

    # Long snapshots

    def expect(self, milliseconds: int) -> None:
        """Record the restore time as the estimated duration of the first snapshot."""
        self._expected_ms = milliseconds

    @property
    def stall_ms(self) -> int:
        """How long a snapshot is expected to keep the node from applying entries."""
        return max(self._lasted_ms, self._expected_ms)

    def is_unobtrusive(self) -> bool:
        """Whether the node keeps answering its peers in time while it takes a snapshot."""
        return self.work is not None or self.is_short()

    def is_short(self) -> bool:
        """Whether `stall_ms` is only a small part of an election timeout."""
        return SHORT_STALL_DIVISOR * max(self._lasted_ms, self._expected_ms) < self._node.config.election_timeout_ms

    def _should_wait(self, now: int) -> bool:
        """Whether to defer a snapshot: it is another member's slot, or this node should transfer leadership first."""
        node = self._node
        configuration = node.configuration
        members = [voter for voter in configuration.voters if configuration.may_lead(voter)]
        if node.id not in members or len(members) == 1:
            return False
        if node.snapshots.goal != self._goal[0]:
            self._goal = (node.snapshots.goal, now)
        if not self._has_turn(members, now - self._goal[1]):
            return True
        leading = node.leading
        if leading is None:
            self._has_handed_over = False
            return now - self._led_ms < node.config.election_timeout_ms  # let clients find the new leader
        self._led_ms = now
        if node.transfer is not None:
            return True
        if self._has_handed_over or not self._can_be_spared(leading, now):
            return False
        self._has_handed_over = True
        try:
            leading.transfers.begin(0, None, now)
        except TransferRefused:
            return False
        return True

    def _has_turn(self, members: "list[str]", waited_ms: int) -> bool:
        """Whether the log is in the first half of this member's slot, and the slot has no snapshot yet.

        All slots together span slightly less than the maximum log growth. Beyond that maximum, nobody waits for a slot.
        """
        node = self._node
        config = node.config
        index = node.log.applied_index
        covered = self.covered
        if covered < node.snapshots.goal:
            # All members need a snapshot at this index, and no more entries may come, so stagger them by time.
            return waited_ms >= 2 * members.index(node.id) * self.stall_ms
        if self.has_grown(PATIENCE):
            return True
        entries = max(1, (PATIENCE - 1) * config.snapshot_entries // len(members))
        turn = index // entries
        is_own = members[turn % len(members)] == node.id
        return is_own and 2 * (index % entries) < entries and (not covered or covered // entries < turn)

    def _can_be_spared(self, leading: "Leader", now: int) -> bool:
        """Whether the members that this leader can reach form a quorum without the leader."""
        heard = {}
        for half in self._node.configuration.voter_sets:
            for voter in half:
                heard[voter] = int(voter != self._node.id and leading.hears(voter, now))
        return reached(heard, self._node.configuration.voter_sets) > 0


def _format_error(error: Exception) -> str:
    name = type(error).__name__
    try:
        return f"{name}: {error}"
    except Exception:  # the exception's `__str__` raised
        return name
