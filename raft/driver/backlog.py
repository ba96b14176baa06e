"""Bounds the entries that wait to be applied (contract R7), and those that a start would replay (N14), by their time.

Limits in entries and bytes are not enough: a command of a few bytes may take a second.

An entry cannot be taken back, and nobody knows how long it takes until it is applied. So a burst gets a *slow start*:
the leader appends a few commands, and more for each that it applies. It holds the rest, until it knows the pace.
"""

from ..errors import Overloaded
from ..machines.session_commands import STORE_KINDS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node
    from .snapshot_schedule import SnapshotScheduler

# Clients wait 3 s for an answer. A lower limit would starve callers that could be served in time, since one that backs
# off loses its turn to those that call again at once.
MAX_WAIT_S = 2.5
MIN_ENTRIES = 4  # may always wait, so that replicating and applying overlap
REVIEW_S = 0.25  # of applying; long enough that one hiccup does not make all commands look slow
FIRST_WINDOW = 32  # the entries with which a slow start begins
PACE_LIFETIME_S = 1  # a burst that comes later may consist of other commands
MIN_REPLAY_S = 2
REPLAY_BYTES_PER_S = 20 << 20  # a large state allows a longer replay, or snapshots would cost more than the commands

TOO_SLOW = "send fewer at once, or make them faster"  # clients recognise the refusal by this


class Backlog:
    """Knows how long one node takes to apply entries.

    Attributes:
        seconds: reads the clock to time them with.
        spent_s, entries: the time and the entries since the last `review`. The actor adds to them.
        held_index: the applied index when a slow start last held commands. The actor resets it to None.
    """

    def __init__(self, node: "Node", scheduler: "SnapshotScheduler", clock) -> None:
        self.seconds = getattr(clock, "seconds", lambda: clock.now_ms() / 1000)
        self.spent_s = 0.0
        self.entries = 0
        self._node = node
        self._scheduler = scheduler
        self._reviewed_s = 0.0
        self._reviewed_entries = 0
        self.held_index: "int | None" = None
        self._period_s = self._known_until_s = self.seconds()
        self._window_index = node.log.applied_index  # each entry that is applied after it widens the window
        self._period_index = node.log.applied_index

    def review(self) -> None:
        """Forget older timings, and ask for a snapshot if a replay would take too long. Call it every `REVIEW_S`."""
        node = self._node
        scheduler = self._scheduler
        node.log.is_slow = node.log.is_slow or self._is_full
        scheduler.replay_s += self.spent_s
        self._reviewed_s = self.spent_s
        self._reviewed_entries = self.entries
        self._known_until_s = self.seconds() + PACE_LIFETIME_S
        self.spent_s = 0.0
        self.entries = 0
        if scheduler.replay_s < max(MIN_REPLAY_S, scheduler.size_bytes / REPLAY_BYTES_PER_S):
            return
        has_default_thresholds = node.config.snapshot_growth_percent > 0
        if has_default_thresholds and scheduler.is_unobtrusive() and not node.snapshots.is_awaited:
            node.snapshots.goal = max(node.snapshots.goal, node.log.applied_index)

    @property
    def _is_full(self) -> bool:
        """Whether the committed entries that wait have reached their limit in bytes."""
        return self._node.log.unapplied_bytes > self._node.config.max_uncommitted_bytes

    def admit(self, commands) -> "tuple[int, Exception | None]":
        """Return how many of these commands the leader should append, and its refusal of the others, if any."""
        log = self._node.log
        if self._is_full:
            problem = f"{log.unapplied_bytes} bytes of committed commands wait to be applied"
            return 0, Overloaded(log.unapplied_bytes, self._node.config.max_uncommitted_bytes, problem)
        if not self._reviewed_entries:
            return len(commands), None
        entry_s = (self._reviewed_s + self.spent_s) / (self._reviewed_entries + self.entries)
        limit = max(MIN_ENTRIES, int(MAX_WAIT_S / entry_s))
        waiting = log.last_index - log.applied_index
        room = max(0, limit - waiting)
        if room >= len(commands):
            return len(commands), None
        text = (
            f"{waiting + room} commands of about {1000 * entry_s:.2f} ms each wait to be applied, and the limit is "
            f"{MAX_WAIT_S} s of them; {TOO_SLOW}"
        )
        size_bytes = log.pending_bytes + log.unapplied_bytes
        return room, Overloaded.received(text, {"pending_bytes": size_bytes, "limit_bytes": size_bytes})

    def start_slowly(self, count: int) -> int:
        """Return how many of `count` admitted commands to append now. The others must be held."""
        log = self._node.log
        now_s = self.seconds()
        if now_s < self._known_until_s:
            return count
        if self.held_index is None and now_s - self._period_s >= REVIEW_S:
            per_s = (log.applied_index - self._period_index) / (now_s - self._period_s)
            self._window_index = log.applied_index - int(per_s * REVIEW_S)
            self._period_index = log.applied_index
            self._period_s = now_s
        window = FIRST_WINDOW + 2 * (log.applied_index - self._window_index)
        room = max(0, window - (log.last_index - log.applied_index))
        if room >= count:
            return count
        if self.held_index is None:
            self._forget_pace(now_s)
        self.held_index = log.applied_index
        return room

    def _forget_pace(self, now_s: float) -> None:
        """Have the next `review` time only the entries from now on."""
        self.review()
        self._reviewed_entries = 0
        self._known_until_s = now_s

    def is_exempt(self, command: object) -> bool:
        """Whether to append a command that `admit` has refused: a slow machine must not make leases expire."""
        return type(command) is bytes and command[:1] in STORE_KINDS and not self._is_full
