"""Responses that need not wake the leader: they can wait for its next batch, at most one heartbeat away.

An idle leader thus wakes once per heartbeat round, and a write wakes it only for the acknowledgement that commits it.
Handling a message late is equivalent to network delay, which every guarantee tolerates.

Boards omit this module.
"""

from ..messages import AppendAccepted, HeartbeatEcho
from ..progress import REPLICATE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


def can_defer(node: "Node", message: object) -> bool:
    """Whether a message can wait for the node's next batch."""
    leader = node.leading
    if leader is None:
        return False
    if type(message) is not AppendAccepted:
        return is_idle_echo(node, message)
    progress = leader.progress.get(message.sender)
    return (
        progress is not None
        and message.term == node.term
        and type(message.match_index) is int  # it has not been validated yet
        and message.match_index <= node.log.commit_index
        and progress.next_index > node.log.last_index  # no entry waits for its window
        # The commit notice or the next acknowledgement will soon cause a batch.
        and (leader.commit_notice.due_ms is not None or node.log.commit_index < node.log.last_index)
        and not node.configuration.witnesses
        and progress.state == REPLICATE
        and node.transfer is None
    )


def is_idle_echo(node: "Node", message: object) -> bool:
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
        and not leader.reconfiguration.ticket  # a membership change waits to hear from its voters
        and node.transfer is None
    )
