"""How long a leader waits before it hands over to a member of higher priority."""

from . import const

MAX_BACK_OFF = const(64)  # election timeouts


class BackOff:
    """The pause before a leader hands over to a member of higher priority (contract E12).

    Each attempt doubles the pause. The node keeps it across its terms as leader: otherwise a member that takes over and
    soon fails again would make leadership change for ever.

    Attributes:
        due_ms: when the next attempt may begin.
    """

    def __init__(self, timeout_ms: int) -> None:
        self._timeout_ms = timeout_ms
        self._pause_ms = timeout_ms
        self.due_ms = 0

    def elected(self, now: int) -> None:
        """Wait before the first attempt of a new term as leader."""
        if now - self.due_ms > MAX_BACK_OFF * self._timeout_ms:
            self._pause_ms = self._timeout_ms
        self.due_ms = now + self._pause_ms

    def attempted(self, now: int) -> None:
        """Wait longer after this attempt."""
        self._pause_ms = min(2 * self._pause_ms, MAX_BACK_OFF * self._timeout_ms)
        self.due_ms = now + self._pause_ms
