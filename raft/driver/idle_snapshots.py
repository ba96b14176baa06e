"""Snapshots a typed machine once its writes pause, so that a stop need not be clean (contract T5).

Whatever follows the last snapshot is replayed by the next release, and any program may be killed.
"""

from ..machines.state_digest import PROMPT_LEVEL

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node
    from .snapshot_schedule import SnapshotScheduler

IDLE_MS = 500  # without a command or an alarm
SLOT_MS = 50  # between two members, on top of twice the time for which a snapshot stalls one
MIN_REST_MS = 5000  # between two snapshots of this kind
REST_FACTOR = 50  # times the duration of the last one, so that they take at most 2 % of the time
URGENT_REST_MS = 20  # the least, while the member expects to be killed
BYTES_PER_MS = 256  # the most that they write, on average


class IdleSnapshots:
    """A duty; see `log_timer.py`.

    Args:
        typed: the `TypedMachine`, whose `checksums.has_run` this duty resets.
    """

    is_enabled = True  # tests of replays switch it off

    def __init__(self, node: "Node", scheduler: "SnapshotScheduler", typed) -> None:
        self._node = node
        self._scheduler = scheduler
        self._typed = typed
        self._checksums = typed.checksums
        # The last entry that ran the user's code. A restart without a snapshot has also computed the initial state.
        self._changed_index = node.log.last_index if node.snapshots.newest is None else 0
        self._idle_ms = node.now + IDLE_MS
        self._began_ms: "int | None" = None  # while a snapshot of this kind is being saved
        self._rested_ms = 0
        self._is_urgent = False

    def set_urgent(self, is_urgent: bool) -> None:
        """Whether to save each change without waiting for a pause, in up to half of the time."""
        self._is_urgent = is_urgent
        self._idle_ms = self._rested_ms = 0

    @property
    def has_unsaved(self) -> bool:
        """Whether a restart would run commands or alarms again."""
        return min(self._changed_index, self._node.log.applied_index) > self._scheduler.covered

    def deadline(self, now: int) -> "int | None":
        """Return when a snapshot may be due; None if none is needed or possible."""
        scheduler = self._scheduler
        if self._began_ms is not None and not scheduler.is_busy:
            lasted_ms = now - self._began_ms
            self._rested_ms = now + max(MIN_REST_MS, REST_FACTOR * lasted_ms, scheduler.size_bytes // BYTES_PER_MS)
            if self._is_urgent:
                self._rested_ms = now + max(URGENT_REST_MS, lasted_ms)
            self._began_ms = None
        if self._checksums.has_run:
            self._checksums.has_run = False
            self._changed_index = self._node.log.applied_index
            self._idle_ms = 0 if self._is_urgent else now + IDLE_MS
        if now < self._idle_ms:  # the common case under load
            return self._idle_ms
        if not (self.has_unsaved and self._is_possible() and self._is_harmless()):
            return None
        if self._is_urgent:
            return max(now, self._rested_ms)
        slot = self._node.configuration.members.index(self._node.id)
        return max(self._idle_ms, self._rested_ms) + slot * (SLOT_MS + 2 * scheduler.stall_ms)

    def settle(self, now: int) -> None:
        """Have the snapshot taken at the end of this batch, if it is due."""
        due_ms = self.deadline(now)
        if due_ms is not None and due_ms <= now:
            self._began_ms = now
            self._scheduler.hurry(self._node.log.applied_index)

    def _is_possible(self) -> bool:
        node = self._node
        scheduler = self._scheduler
        if not self.is_enabled or scheduler.is_busy or scheduler.is_last or scheduler.failure is not None:
            return False
        if node.log.is_paused:
            return False
        if self._typed.schema.schema is None and "" in self._checksums.results:
            return False  # it has skipped a command that other classes may know; a replay can still repair that
        # Snapshots below `PROMPT_LEVEL` lose shared references.
        is_member = node.id in node.configuration.members
        return is_member and node.features.level >= PROMPT_LEVEL and scheduler.is_allowed(True)

    def _is_harmless(self) -> bool:
        """Whether a snapshot now would cost neither a download nor the last space on the disk."""
        node = self._node
        return node.snapshots.installing is None and not (node.snapshots.is_awaited or node.disk_space.is_full)
