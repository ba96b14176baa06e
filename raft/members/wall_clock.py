"""How a leader puts its wall clock, and a random seed, into the log (contract T6).

One entry ties the wall clock to log time. The leader logs another only when the two have drifted apart, so commands pay
nothing for it. The first such entry of a term precedes the term's first command, which makes downtime count.
"""

from ..errors import ProposalRefused
from ..features import SCHEMA_LEVEL
from ..machines.session_commands import set_clock

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node

MAX_DRIFT_MS = 100


class WallClock:
    """Proposes `CLOCK` entries while this node leads.

    Args:
        source: has `wall_ms()`, the milliseconds since 1970, and `seed()`, which returns 16 random bytes.
        is_needed: whether the machine uses the clock. It is then logged at any level: older releases ignore the entry,
            and cannot run such a machine.
    """

    def __init__(self, node: "Node", source, is_needed: bool) -> None:
        self._node = node
        self._source = source
        self._level = 0 if is_needed else SCHEMA_LEVEL
        self._term = 0  # the term of the last entry
        self._offset_ms = 0  # the wall clock minus the node's clock, as of that entry
        self._retry_ms = 0

    def deadline(self, now: int) -> "int | None":
        """Return when to propose a term's first entry; None if it is not due."""
        node = self._node
        if self._term == node.term or node.leading is None or node.configuration.feature_level < self._level:
            return None
        return max(now, self._retry_ms)

    def repeat(self, now: int) -> None:
        """Propose an entry even if the log has the right clock."""
        self._term = 0
        self.settle(now)

    def settle(self, now: int) -> None:
        """Propose an entry if the log's clock is wrong. Call this before any other command is proposed."""
        node = self._node
        if node.leading is None or node.configuration.feature_level < self._level:
            return
        wall_ms = self._source.wall_ms()
        if self._term == node.term and abs(wall_ms - now - self._offset_ms) <= MAX_DRIFT_MS:
            return
        try:
            node.propose(set_clock(wall_ms, self._source.seed()), now)
        except ProposalRefused:
            self._retry_ms = now + node.config.heartbeat_interval_ms
        else:
            self._term, self._offset_ms = node.term, wall_ms - now
