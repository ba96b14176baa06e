"""The interface through which a client core reaches the members of a cluster."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from actors.client.deadline import Deadline
from actors.client.requester import LeaderTracker
from actors.runtime.loop import PendingResult

from .node_connection import About, NodeConnection

if TYPE_CHECKING:
    from actors.supervision.supervisor import Request


class Links(LeaderTracker):
    """Connections to the members: a client's go to their client ports, and an embedded member's to its peers."""

    @abstractmethod
    def members(self) -> tuple[str, ...]:
        """Return the ids of the members that can be asked, at least one."""

    @abstractmethod
    def submit(self, member: str, request: Request) -> PendingResult:
        """Send a request to a member; the future receives the result or the error."""

    @abstractmethod
    def start(self, messages: Sequence[Any]) -> bool:
        """Send messages as `NodeConnection.start` does, to the member that should serve them, without retries."""

    @abstractmethod
    def leave(self, session: int) -> None:
        """Tell the leader that a session will not be used again. Only `close` may follow."""

    @abstractmethod
    def ask_each(self, kind: int, argument: str | None, cluster: bool) -> list[tuple[NodeConnection, PendingResult]]:
        """Call `NodeConnection.ask_local` on each endpoint, or on every member if `cluster` is true."""

    @abstractmethod
    async def about(self, deadline: Deadline) -> About:
        """Wait for a member that has a state machine, and return what it reports about itself."""

    @abstractmethod
    def connect_to(self, member: str) -> bool:
        """Connect to a member if necessary; return whether there is such a member."""

    async def find_others(self, deadline: Deadline) -> None:
        """Connect to all members, if that is not done anyway."""

    async def wait_connected(self, deadline: Deadline, *, discovered: bool = False) -> None:
        """Give new connections a moment to become ready."""

    @abstractmethod
    def close(self) -> None:
        """Fail the pending requests, and wake all waiting callers."""
