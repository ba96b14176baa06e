"""Delays commit notices, which followers need before they can apply their entries.

The commit index can be piggybacked on the next append, whereas a separate notice costs each follower a message and a
wake-up per commit. The leader therefore waits briefly: under load, appends carry the commit index, and once they stop,
a separate notice soon follows. A heartbeat round flushes pending notices, so follower reads, which wait for a round
anyway, see no extra delay unless the follower's window is full.
"""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .node import Node


class CommitNotice:
    """Decides when to send followers the commit index in an empty append (see `Config.commit_delay_ms`).

    Attributes:
        due_ms: the deadline for sending the notice; None if no notice is pending.
    """

    def __init__(self, node: "Node") -> None:
        self._node = node
        self._is_kept = False  # whether a notice was delayed in this batch
        self.due_ms: "int | None" = None

    def is_due(self, now: int) -> bool:
        """Whether to send a commit notice now; if not, record that one is being delayed."""
        may_wait = self._node.config.commit_delay_ms > 0 and (self.due_ms is None or now < self.due_ms)
        self._is_kept = self._is_kept or may_wait
        return not may_wait

    def settle(self, now: int) -> None:
        """Set the deadline for delayed commit notices; called at the end of a batch."""
        if not self._is_kept:
            self.due_ms = None
        elif self.due_ms is None:
            self.due_ms = now + self._node.config.commit_delay_ms
        self._is_kept = False

    def hurry(self, now: int) -> None:
        """Make pending commit notices due immediately."""
        self.due_ms = now
