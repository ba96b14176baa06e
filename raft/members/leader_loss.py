"""What a follower does when its leader's process has ended: it waits no election timeout (contract E13).

When a process ends, its host refuses connections, which the transport sees long before a timeout is over. That is a
hint, no proof. So heartbeats that still come count more, the pre-vote goes first, and promises to the leader are kept.

Boards do without this module: their datagrams are refused by nobody.
"""

from ..follower import Follower

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


class MemberDown:
    """From the transport: the process of a member seems to have ended."""

    __slots__ = ("member",)

    def __init__(self, member: str) -> None:
        self.member = member


class FastFailover:
    """Shortens the wait for the next leader, at one node.

    Args:
        node: the node.

    Attributes:
        handlers: the actor's messages that this object handles, by class.
    """

    def __init__(self, node: "Node") -> None:
        self.handlers = {MemberDown: self.on_member_down}
        self._node = node
        self._set_back_ms: "int | None" = None  # what `heard_ms` of the role was set to last

    def on_member_down(self, message: MemberDown, now: int) -> None:
        """Treat the leader as down after two missed heartbeats instead of an election timeout.

        All followers get this report at the same time, so each campaigns in its own slot.
        """
        node, role = self._node, self._node.role
        if (
            not isinstance(role, Follower)
            or role.leader != message.member
            or role.heard_ms in (None, self._set_back_ms)
        ):
            return
        role.wake(now)  # a quiescent leader is asked for a sign of life
        interval_ms = node.config.heartbeat_interval_ms
        if node.eligibility.may_campaign and role.deadline is not None:
            silent_ms = max(now, role.heard_ms + 2 * interval_ms)
            role.deadline = min(role.deadline, node.eligibility.slot_after(silent_ms))
        self._set_back_ms = role.heard_ms = role.heard_ms + 2 * interval_ms - node.config.election_timeout_ms
