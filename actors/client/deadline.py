"""Call deadlines and retry backoff."""

from __future__ import annotations

from collections.abc import Callable

from quorate.actors.arguments import checked_timeout
from quorate.actors.runtime.loop import VIRTUAL_CLOCK
from quorate.raft.errors import OutcomeUnknown
from quorate.system import clocks

BACK_OFF_S = 0.01  # first pause after a transient refusal; it doubles each time
MAX_BACK_OFF_S = 0.5  # maximum pause while a node may be overloaded
SOON_S = 0.05  # maximum pause while the leader is only briefly busy


class Deadline:
    """The time at which a caller gives up.

    Args:
        timeout: seconds, 0 or more.
        begun_s: the start time on the `now_s` clock; defaults to the current time.
        now_s: the clock, which must match the caller's event loop; by default `clocks.monotonic_s` or `VIRTUAL_CLOCK`.

    Raises:
        InvalidConfig: the timeout is not a number of seconds.

    Attributes:
        in_doubt: the error of an earlier attempt whose outcome is still unknown; None if there is none.
        pending_switch: the switch of code for which the latest refusal was given, with its cause; else "".
    """

    def __init__(self, timeout: float, begun_s: float | None = None, now_s: Callable[[], float] | None = None) -> None:
        self.timeout_s = checked_timeout(timeout)
        self.in_doubt: OutcomeUnknown | None = None
        self.pending_switch = ""
        self._now_s = now_s or VIRTUAL_CLOCK.get() or clocks.monotonic_s
        self._at = (self._now_s() if begun_s is None else begun_s) + self.timeout_s

    @property
    def left_s(self) -> float:
        """The remaining time in seconds; 0 after the deadline."""
        return max(0.0, self._at - self._now_s())

    def overdue_in_s(self, grace_s: float) -> float:
        """Return the time until `grace_s` after the deadline; 0 after that."""
        return max(0.0, self._at + grace_s - self._now_s())


class Pause:
    """Exponential backoff between retries, capped at `longest_s` seconds and at the deadline."""

    def __init__(self, deadline: Deadline, longest_s: float = MAX_BACK_OFF_S) -> None:
        self._deadline = deadline
        self._longest_s = longest_s
        self._next_s = BACK_OFF_S

    def take_s(self) -> float:
        """Return the length of the next pause, in seconds."""
        now_s = self._next_s
        self._next_s = min(2 * now_s, self._longest_s)
        return min(now_s, self._deadline.left_s)
