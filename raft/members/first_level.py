"""How a new cluster avoids serving under the rules of the base level (contract M10).

Every log begins at the base level, because the first leader learns the members' levels only from their heartbeat
responses. Until it has logged the level that they share, it holds commands back, and no member is ready. Both waits
have a timeout, since a member may fail right after the bootstrap. Log time starts at 0, so it tells the cluster's age.
"""

from ..features import BASE_LEVEL

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node

MAX_WAIT = 3  # in election timeouts


def expects_level(node: "Node", age_ms: int) -> bool:
    """Whether this member should wait for the first feature level, in a cluster of this age."""
    is_new = max(age_ms, node.log.last_stamp_ms) < MAX_WAIT * node.config.election_timeout_ms
    return is_new and node.features.level == BASE_LEVEL < node.features.offered


def holds_commands(node: "Node", now: int) -> bool:
    """Whether a node whose log is at the base level leads a new cluster, and expects to log a higher level."""
    leader = node.leading
    if leader is None:
        return False
    is_expected = expects_level(node, leader.log_time_ms(now))
    return is_expected and leader.reconfiguration.upgrade.shared_level(now) != BASE_LEVEL
