"""Echoes that need not wake their leader: it handles them in its next turn, with the next heartbeat at the latest.

So an idle leader wakes once for each round of heartbeats, and not for each follower, too. A message that is handled
late is like one that has arrived late, which every promise allows.

Boards do without this module.
"""

from ..messages import HeartbeatEcho

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


def can_defer(node: "Node", message: object) -> bool:
    """Whether a message only tells a leader that a follower is still there and has everything, and nobody waits."""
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
