"""How a guest differs from other attached processes: it accepts any member, and explains why it has reached none."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.runtime.loop import PendingResult
from quorate.client.connections.node import About
from quorate.member.links import MemberLinks
from quorate.member.sharing.attachment import Attachment
from quorate.member.sharing.process import Process
from quorate.raft.errors import ReadFailed
from quorate.transport_zmq.errors import ClientClosed, NotConnected

from .search import Search

if TYPE_CHECKING:
    from quorate.actors.supervision.node import NodeActor
    from quorate.actors.supervision.supervisor import Request
    from quorate.member.sharing.copies import Copy

NOBODY_S = 1.0  # how long a call waits if no member answers at all; one may be in the middle of a takeover

_NO_MEMBER = "this guest has reached no member"


class _GuestAttachment(Attachment):
    def on_welcome(self, version: int, name: str, schema: bytes, *others: Any) -> None:
        self.member = name
        super().on_welcome(version, name, schema, *others)


class GuestLinks(MemberLinks):
    """The links of a guest, whose calls wait until it has reached a member."""

    search: Search

    @property
    def is_attached(self) -> bool:
        return bool(self._forwarding.hello())

    @property
    def advice(self) -> str:
        if self.search.has_addresses:
            return "check that the replicas run, and that this guest has their settings and their secret"
        return "give it the replicas' settings: discover or peers, and the secret"

    @property
    def attempts(self) -> str:
        return "; ".join(f"{address}: {why}" for address, why in sorted(self.search.attempts.items())) or "connecting"

    async def until_attached(self, deadline: Deadline) -> None:
        """Wait for a member. Raise `Unavailable` at the deadline, or sooner if there seems to be no cluster."""
        began_s = self._now_s()
        while not self.is_attached:
            if self.closed:
                raise ClientClosed
            if not deadline.left_s:
                raise Unavailable(_NO_MEMBER, deadline.timeout_s, self.search.attempts, self.obstacle() or self.advice)
            waited_s = self._now_s() - began_s
            if self.search.finds_nobody and waited_s >= NOBODY_S:
                raise Unavailable(_NO_MEMBER, round(waited_s, 1), self.search.attempts, self.advice)
            await self.wait(self.version, deadline.left_s)

    async def until_leader(self, deadline: Deadline) -> None:
        since_loss = Deadline(deadline.timeout_s, self._now_s() - self.leaderless_s, self._now_s)
        await self.until_attached(since_loss)
        await super().until_leader(deadline)

    async def about(self, deadline: Deadline) -> About:
        await self.until_attached(deadline)
        return await super().about(deadline)

    async def wait_connected(self, deadline: Deadline, *, discovered: bool = False) -> None:
        await self.until_attached(deadline)

    def members(self) -> tuple[str, ...]:
        return super().members() if self.is_attached else (self._own,)

    def submit(self, member: str, request: Request) -> PendingResult:
        if self.is_attached or self.closed:
            return super().submit(member, request)
        refusal = NotConnected(member, self.attempts)
        refusal.advice = self.advice
        future = self.loop.future()
        future.answer(refusal, None)
        return future

    def _follow_node(self) -> None:
        self._own = self._forwarding.member
        super()._follow_node()


class GuestProcess(Process):
    """The `Process` of a guest, whose rendezvous is a `Search`."""

    attachment_type = _GuestAttachment
    links_type = GuestLinks
    rendezvous: Search
    _links: GuestLinks

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        super().__init__(*arguments, **keywords)
        self._links.search = self.rendezvous
        self.rendezvous.on_found = self.wake

    def why_not_ready(self) -> str:
        if self._links.is_attached:
            return super().why_not_ready()
        return f"{_NO_MEMBER} ({self._links.attempts}); {self.state.silence() or self._links.advice}"

    def replica(self) -> NodeActor | Copy | None:
        if self.has_caught_up or self._links.is_attached or self.attachment.readable is not None:
            return super().replica()
        raise ReadFailed(self.why_not_ready())

    async def find_replica(self, deadline: Deadline) -> NodeActor | Copy | None:
        if self.replica() is None:
            try:
                await self._links.until_attached(deadline)
            except Unavailable as error:
                self.has_caught_up = False  # later reads fail at once, until a member reports
                raise ReadFailed(str(error)) from None
        return await super().find_replica(deadline)

    def _follow_owner(self) -> None:
        self.rendezvous.remember(self.attachment.node)
        super()._follow_owner()
