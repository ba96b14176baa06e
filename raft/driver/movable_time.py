"""How a cluster of one follows a wall clock that a test stops and moves, as with freezegun (contract J2).

A TTL ends by log time or by the wall clock, whichever comes first (see `machines/kv_deadlines.py`). So log time follows
the wall clock for as long as that runs no faster than real time, and stands still with it. Any other move is a *jump*,
which goes into a `TIME` entry. A jump ends TTLs and delays, but no lease that somebody is keeping alive.

A jump is logged only when a request needs it, or somebody watches the store. So a test that merely visits another date
loses no keys.
"""

from ..errors import ProposalRefused, ReadFailed
from ..machines.session_commands import STORE_KINDS, set_time
from ..members.timekeeper import AWAITED, Timekeeper
from .blocking_queries import WaitFor
from .requests import STALE, Read, ReadAll

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node

SLACK_MS = 2  # how far two clocks that run alike may seem to differ, since each is rounded


class MovableTimekeeper(Timekeeper):
    """The `Timekeeper` of a sole voter in a test. It asks nobody, and tolerates no error."""

    def __init__(self, node: "Node", machine, clock, wall) -> None:
        super().__init__(node, machine, clock, wall)
        self._machine = machine
        self._is_watched = False
        self._read_ms = clock.now_ms()  # the node's clock, as of the last message
        self._read_wall_ms = self._wall_ms()  # the wall clock then
        self._log_ms = 0  # and log time
        self._entry = (0, 0, 0)  # the term, the wall clock less log time, and the log time of the last `TIME` entry

    def wrap(self, handle):
        """Return a handler of the actor's messages that follows the wall clock first."""

        def handle_on_time(message, now: int) -> None:
            self._follow(now)
            self._is_watched = self._is_watched or isinstance(message, WaitFor)
            if isinstance(message, (Read, ReadAll)) and message.consistency != STALE and not self._may_read(now):
                message.reply(ReadFailed(AWAITED), None)  # the client tries again
            else:
                handle(message, now)

        return handle_on_time

    def prepare(self, commands, now: int) -> bool:
        """Log the time if these commands need it, or raise `ProposalRefused`."""
        if self._leads() and (self._uses_store() or any(each[:1] in STORE_KINDS for each in commands)):
            self._log(now)
        return True

    def deadline(self, now: int) -> "int | None":
        """Return when to call `settle`: for a term's first entry, and for the watchers."""
        if not (self._leads() and self._uses_store()):
            return None
        if self._entry[0] != self._node.term or (self._is_watched and self._has_jumped()):
            return max(now, self._retry_ms)
        return self._read_ms + self._node.config.heartbeat_interval_ms if self._is_watched else None

    def settle(self, now: int) -> None:
        """Log the time if `deadline` has come."""
        due_ms = self.deadline(now)
        if due_ms is not None and due_ms <= now:
            self._try_to_log(now)

    def _follow(self, now: int) -> None:
        """Advance log time by what the wall clock has gained since the last message, but no faster than real time."""
        read_ms = self._clock.now_ms()
        wall_ms = self._wall_ms()
        gain_ms = min(wall_ms - self._read_wall_ms, read_ms - self._read_ms + SLACK_MS)
        self._read_ms = read_ms
        self._read_wall_ms = wall_ms
        self._log_ms = max(self._log_ms + max(gain_ms, 0), self._node.log.last_stamp_ms)
        if self._node.leading is not None:
            self._node.leading.stamp_offset_ms = self._log_ms - now

    def _may_read(self, now: int) -> bool:
        """Log the time if a read needs it, and return whether the store has it."""
        try:
            self.prepare((), now)
        except ProposalRefused:
            return False
        return self._node.log.applied_index >= self.logged_index

    def _has_jumped(self) -> bool:
        return self._entry[:2] != (self._node.term, self._read_wall_ms - self._log_ms)

    def _log(self, now: int) -> None:
        """Propose the time if it has jumped, or if a TTL ends at this very moment.

        A key lasts through the final millisecond of its TTL, which on a frozen clock never passes. But a test expects
        it to be gone when exactly its TTL is over. So one entry is a millisecond ahead, and the next takes that back.
        """
        due = self._machine.due()
        is_due = due is not None and due[0] <= self._log_ms + 1 and self._entry[2] != self._log_ms
        if not (is_due or self._has_jumped()):
            return
        lead_ms = self._read_wall_ms - self._log_ms
        self._node.propose(set_time(lead_ms + 1, lead_ms + 1), now)
        self._node.propose(set_time(lead_ms, lead_ms), now)
        self._entry = (self._node.term, lead_ms, self._log_ms)
        self.logged_index = self._node.log.last_index
