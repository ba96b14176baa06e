"""Exponential back-off for leadership transfers to a member of higher priority."""

from . import const

MAX_BACK_OFF = const(64)  # election timeouts


class BackOff:
    """The delay before a leader transfers leadership to a member of higher priority (contract E12).

    Each attempt doubles the delay. The delay persists across the node's terms as leader: otherwise a member that keeps
    failing soon after taking over would cause endless leader changes.

    Attributes:
        due_ms: when the next attempt may begin.
    """

    def __init__(self, timeout_ms: int) -> None:
        self._timeout_ms = timeout_ms
        self._pause_ms = timeout_ms
        self.due_ms = 0

    def elected(self, now: int) -> None:
        """Delay the first transfer attempt after this node is elected."""
        if now - self.due_ms > MAX_BACK_OFF * self._timeout_ms:
            self._pause_ms = self._timeout_ms
        self.due_ms = now + self._pause_ms

    def attempted(self, now: int) -> None:
        """Record a leadership transfer attempt, and double the delay before the next one."""
        self._pause_ms = min(2 * self._pause_ms, MAX_BACK_OFF * self._timeout_ms)
        self.due_ms = now + self._pause_ms
