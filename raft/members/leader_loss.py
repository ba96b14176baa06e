"""Fast failover: a follower does not wait a full election timeout once its leader's process has exited (contract E13).

When a process exits, its host refuses connections, which the transport sees long before any timeout. That is only a
hint, so any further heartbeat overrides it, the pre-vote still runs, and lease promises are honoured.

Boards omit this module: UDP has no connections to refuse.
"""

from ..follower import Follower

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


class MemberDown:
    """Message from the transport: a member's process appears to have exited."""

    __slots__ = ("member",)

    def __init__(self, member: str) -> None:
        self.member = member


class FastFailover:
    """Shortens a follower's election timeout when its leader's process exits.

    Attributes:
        handlers: maps each mailbox message class that this object handles to its handler.
    """

    def __init__(self, node: "Node") -> None:
        self.handlers = {MemberDown: self.on_member_down}
        self._node = node
        self._set_back_ms: "int | None" = None  # the value last assigned to the role's `heard_ms`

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
        role.wake(node.pass_time(now))  # prompt a quiescent leader to send a heartbeat
        interval_ms = node.config.heartbeat_interval_ms
        if node.eligibility.may_campaign and role.deadline is not None:
            silent_ms = max(now, role.heard_ms + 2 * interval_ms)
            role.deadline = min(role.deadline, node.eligibility.slot_after(silent_ms))
        self._set_back_ms = role.heard_ms = role.heard_ms + 2 * interval_ms - node.config.election_timeout_ms
