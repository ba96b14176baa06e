"""How an embedded member's calls reach the cluster: through its own node, or over the peer connections (ADR 67)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from pykka import ActorDeadError

from actors.client.deadline import Deadline
from actors.errors import Unavailable
from actors.runtime.loop import PendingResult, TimedOut
from quorate.client.links import Links
from quorate.client.node_connection import ANSWER_S, CHECK_INTERVAL_S, About, NodeConnection
from quorate.daemon.forwarding import Forwarding
from raft.changes import REMOVED
from raft.driver.requests import ChangeMembership, Propose, ProposeAll, TransferLeadership
from raft.errors import NotLeader, OutcomeUnknown, RaftError
from raft.machines.session_commands import CLOSING_LEVEL
from transport_zmq.errors import ClientClosed
from transport_zmq.server.translation import BATCHABLE_COMMAND
from transport_zmq.sockets.alarm import Alarm
from transport_zmq.wire.client_codec import HELLO

if TYPE_CHECKING:
    from actors.supervision.supervisor import Request

POLL_S = 0.1  # how often a refused request is retried while the leader stays the same, but may have become reachable

_FOR_LEADER = (Propose, ChangeMembership, TransferLeadership)
_DATA = attrgetter("data")


class MemberLinks(Links):
    """An embedded member's links. They live on the background thread, like the member.

    Writes go to the leader that the node follows. Reads and watches are served by this replica if it can serve them.
    """

    def __init__(self, forwarding: Forwarding) -> None:
        super().__init__(forwarding.network.loop)
        self._forwarding = forwarding
        assert forwarding.actor is not None, "the node has started"
        actor = self._actor = forwarding.actor
        self._own = forwarding.member
        self._has_state = actor.session_limits is not None  # a witness has none
        self._leader = actor.leader
        self._closed = False
        self._batches: deque[_Batch] = deque()  # in the node's mailbox or log, oldest first
        self._unapplied: deque[tuple[int, float, Callable[[bool], object]]] = deque()  # see `when_applied`
        self._alarm = Alarm(CHECK_INTERVAL_S, self._expire, forwarding.network.loop)
        self._now_s = self.loop.now_s

    def members(self) -> tuple[str, ...]:
        """Return this member's id, then those of the others that have a state machine or lead."""
        configuration = self._actor.configuration
        others = [member for member in configuration.members if member not in configuration.witnesses]
        return tuple(dict.fromkeys([self._own, *others, self._actor.leader or self._own]))

    def leader(self) -> str | None:
        return self._actor.leader

    def first_reader(self) -> str | None:
        return self._own if self._has_state else self._actor.leader

    def submit(self, member: str, request: Request) -> PendingResult:
        future = self.loop.future()
        if self._closed or self._forwarding.is_closed:
            future.answer(ClientClosed(), None)
            return future
        message = request(future.answer)
        is_other_follower = member not in (self._own, self._actor.leader)
        if self._actor.is_removed and _only_removes(message, self._own):
            future.answer(None, None)  # the leader does not answer a former member
        elif (
            isinstance(message, _FOR_LEADER) and is_other_follower and self._forwarding.transport.connected.get(member)
        ):
            future.answer(NotLeader(self._actor.leader), None)  # no need to ask it
        else:
            self._forwarding.connection(member).ask(message)
        return future

    def start(self, messages: Sequence[Any]) -> bool:
        is_write = type(messages[0]) is Propose
        member = self._actor.leader if is_write else self.first_reader()
        if member is None or self._closed:
            return False
        if is_write and member == self._own and self._forwarding.port.tracing is None:
            commands = list(map(_DATA, messages))
            if all(map(BATCHABLE_COMMAND.fullmatch, commands)):  # all others need the client port's checks
                return self._propose(commands, _Batch(messages, self._now_s() + ANSWER_S))
        return self._forwarding.connection(member).start(messages)

    def leave(self, session: int) -> None:
        leader = self._actor.leader
        if leader is not None and self._actor.feature_level >= CLOSING_LEVEL:
            self._forwarding.connection(leader).leave(session)

    def ask_each(self, kind: int, argument: str | None, cluster: bool) -> list[tuple[NodeConnection, PendingResult]]:
        members = dict.fromkeys([self._own, *self._actor.configuration.members]) if cluster else [self._own]
        return [self._ask_local(member, kind, argument) for member in members]

    async def about(self, deadline: Deadline) -> About:
        while not self._closed:
            if self._has_state:
                return About.of(self._forwarding.port.hello())
            for member in self.members()[1:]:
                with suppress(RaftError, TimedOut):
                    about = About.of(await self.loop.outcome(self._ask_local(member, HELLO, None)[1], deadline.left_s))
                    if about.machine is not None:
                        return about
            if not deadline.left_s:
                raise Unavailable("no member with a state machine was reached", deadline.timeout_s, {})
            await self.wait(self.version, deadline.left_s)
        raise ClientClosed

    def connect_to(self, member: str) -> bool:
        return member in self._actor.configuration.members

    async def wait(self, seen: int, timeout: float) -> bool:
        return await super().wait(seen, min(timeout, POLL_S))

    @property
    def is_caught_up(self) -> bool:
        """Whether this replica has applied every command that another member has answered."""
        return self._actor.has_applied(self._forwarding.answered_index) or not self._has_state

    def when_applied(self, timeout_s: float, callback: Callable[[bool], object]) -> None:
        """Call back with True once this replica has applied all commands answered so far, or with False on timeout."""
        if self._closed:
            callback(False)
        else:
            self._unapplied.append((self._forwarding.answered_index, self._now_s() + timeout_s, callback))
            self._alarm.set()

    def after_turn(self) -> None:
        """Follow the node after each of its batches."""
        actor, unapplied = self._actor, self._unapplied
        while unapplied and actor.has_applied(unapplied[0][0]):
            unapplied.popleft()[2](True)
        if actor.leader != self._leader:
            self._leader = actor.leader
            self._wake()

    def close(self) -> None:
        self._closed = True
        self._alarm.cancel()
        self._forwarding.disconnect()
        while self._batches:
            self._batches.popleft().fail(OutcomeUnknown("the member was closed meanwhile"))
        while self._unapplied:
            self._unapplied.popleft()[2](False)
        self._wake()

    def _ask_local(self, member: str, kind: int, argument: str | None) -> tuple[NodeConnection, PendingResult]:
        connection, future = self._forwarding.connection(member), self.loop.future()
        connection.ask_local(kind, argument, future.answer)
        return connection, future

    def _propose(self, commands: list[bytes], batch: _Batch) -> bool:
        try:
            self._actor.tell_all([ProposeAll(commands, batch.reply)])
        except ActorDeadError:
            return False
        batches = self._batches
        while batches and not batches[0].left:
            batches.popleft()
        batches.append(batch)
        self._alarm.set()
        return True

    def _expire(self) -> None:
        """Time out overdue commands. One timer serves them all."""
        now_s, batches = self._now_s(), self._batches
        while batches and (not batches[0].left or batches[0].due_s < now_s):
            batches.popleft().fail(OutcomeUnknown(f"{self._own} did not answer in time"))
        late = [each for each in self._unapplied if each[1] < now_s]
        if late:
            self._unapplied = deque(each for each in self._unapplied if each[1] >= now_s)
            for _, _, callback in late:
                callback(False)
        if batches or self._unapplied:
            self._alarm.set()


def _only_removes(message: object, member: str) -> bool:
    changes = message.changes if isinstance(message, ChangeMembership) else ()
    return [(change.member, change.part) for change in changes] == [(member, REMOVED)]


class _Batch:
    """Proposals that entered the node's mailbox as one message. Each gets exactly one reply, even after a timeout."""

    __slots__ = ("due_s", "left", "messages")

    def __init__(self, messages: Sequence[Propose], due_s: float) -> None:
        self.messages: list[Propose | None] = list(messages)  # None once answered
        self.left = len(messages)
        self.due_s = due_s

    def reply(
        self, error: Exception | None, results: Sequence[Any] | None, start: int = 0, stop: int | None = None
    ) -> None:
        """Implement `ProposeAll.reply`."""
        if not self.left:
            return
        messages = self.messages[start:stop]
        nothing = [None] * len(messages)
        self.messages[start:stop] = nothing
        self.left -= len(messages)
        for message, result in zip(messages, results or nothing, strict=True):
            if message is not None:
                message.reply(error, result)

    def fail(self, error: Exception) -> None:
        """Answer the remaining proposals with an error."""
        self.reply(error, None)
        self.left = 0
