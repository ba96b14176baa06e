"""Heartbeat responses that need not wake the leader: they can wait for its next batch, at most one heartbeat away.

An idle leader thus wakes once per heartbeat round, and not again for each follower's response. Handling a message late
is equivalent to network delay, which every guarantee tolerates.

Boards omit this module.
"""

from ..messages import HeartbeatEcho

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


def can_defer(node: "Node", message: object) -> bool:
    """Whether a message only confirms that a follower is alive and caught up, and nothing is waiting for it."""
    leader = node.leading
    if type(message) is not HeartbeatEcho or leader is None or leader.wait:
        return False
    progress = leader.progress.get(message.sender)
    return (
        progress is not None
        and message.term == node.term
        and message.round == progress.echoed_round + 1 == leader.round
        and message.commit == progress.match_index == node.log.last_index
        and message.feature_level == progress.feature_level
        and node.transfer is None
    )
