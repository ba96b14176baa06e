"""How an embedded member's calls reach the cluster: through its own node, or over the peer connections (ADR 0021)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Protocol

from pykka import ActorDeadError

from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import attempt_timeout_s
from quorate.actors.errors import NotAppliedHere, Unavailable
from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.loop import PendingResult, TimedOut
from quorate.client.connections.node import CHECK_INTERVAL_S, About, NodeConnection
from quorate.client.connections.remote import RemoteLinks
from quorate.client.links import ANSWER_S
from quorate.client.read_attempts import report_overdue
from quorate.raft.changes import REMOVED
from quorate.raft.driver.requests import ChangeMembership, Propose, ProposeAll, Read, ReadAll, TransferLeadership
from quorate.raft.errors import NotLeader, OutcomeUnknown, RaftError, ReadFailed
from quorate.raft.machines.session_commands import StoreBytes
from quorate.runtime.forwarding import Forwarding, MemberConnections
from quorate.transport_zmq.errors import ClientClosed
from quorate.transport_zmq.server.translation import BATCHABLE_COMMAND, UNCHECKED_BYTES
from quorate.transport_zmq.wire.client_answers import error_in, of_error
from quorate.transport_zmq.wire.client_codec import HELLO

from .errors import MemberClosed
from .sharing.protocol import View

if TYPE_CHECKING:
    from quorate.actors.supervision.supervisor import Request

    from .sharing.delays import Delays

POLL_S = 0.1  # how often a refused request is retried while the leader stays the same, but may have become reachable

_FOR_LEADER = (Propose, ChangeMembership, TransferLeadership)
_DATA = attrgetter("data")
_QUERY = attrgetter("query")


class _OnApplied(Protocol):
    def __call__(self, *, is_applied: bool) -> None: ...


# A caller that waits for this replica: the index that it needs, when it stops waiting, and its callback. This is a
# plain tuple, since creating a named one would cost every write at a follower a call.
_Waiter = tuple[int, float, _OnApplied]


class MemberLinks(RemoteLinks):
    """An embedded member's links. They live on the background thread, like the member.

    Writes go to the leader that the node follows. Reads and watches are served by this replica if it can serve them.

    Attributes:
        is_closing: whether new calls are refused, while those already queued are still sent.
        has_failed: whether `failure` returns an error.
        delays: warns when another process that shares the member keeps this one waiting.
        silence: returns a description of the process that keeps calls from being answered, or ""; see `State.silence`.
        was_ready: whether the member has been ready, in this process or by the report of an owner.
    """

    def __init__(self, forwarding: MemberConnections, machine: Any, failure: Callable[[], Exception | None]) -> None:
        super().__init__(forwarding.network.loop, machine)
        self.is_closing = False
        self.has_failed = False
        self.delays: Delays | None = None
        self.silence: Callable[[], str] = lambda: ""
        self.was_ready = False
        self._failure = failure
        self._forwarding = forwarding
        self._own = forwarding.member
        self._batches: deque[_Batch] = deque()  # in the node's mailbox or log, oldest first
        self._unapplied: deque[_Waiter] = deque()  # see `when_applied`
        self._alarm = Alarm(CHECK_INTERVAL_S, self._expire, self.loop)
        self._now_s = self.loop.now_s
        self._leader: str | None = None
        self._leader_lost_s = self._now_s()
        self.move(forwarding)

    def move(self, forwarding: MemberConnections) -> None:
        """Send calls over other connections: those of this process's own node, or those to the owner."""
        # The new node must still apply the writes that were answered through the last one (contract H3).
        forwarding.answered_index = max(forwarding.answered_index, self._forwarding.answered_index)
        self._forwarding = forwarding
        self._actor = forwarding.actor
        self._set_leader(forwarding.actor.leader)
        # Only the owner has the node's mailbox and its client port.
        self._own_node = forwarding.actor if isinstance(forwarding, Forwarding) else None
        self._port = forwarding.port if isinstance(forwarding, Forwarding) else None
        self._actor.signals.role.add(self._follow_node)
        self._actor.signals.role.add(self._follow_owner)
        self._actor.signals.down.add(self._note_failure)
        if self._unapplied:
            self._actor.signals.batch.add(self._follow_node)
        self._wake()

    def forget_cluster(self) -> None:
        """Wait for no index of a cluster that has been replaced. This replica will never apply them."""
        self._forwarding.answered_index = 0
        self._forwarding.disconnect("the cluster was replaced")
        while self._unapplied:
            _, _, callback = self._unapplied.popleft()
            callback(is_applied=False)

    def _note_failure(self) -> None:
        self.has_failed = self._failure() is not None

    def check_open(self) -> None:
        if self.is_closing or self.closed or self.has_failed:
            raise self.why_closed()

    def why_closed(self) -> Exception:
        return self._failure() or MemberClosed(self._own)

    def members(self) -> tuple[str, ...]:
        """Return this member's id, then those of the others that have a state machine or lead."""
        configuration = self._actor.configuration
        others = [member for member in configuration.members if member not in configuration.witnesses]
        return tuple(dict.fromkeys([self._own, *others, self._actor.leader or self._own]))

    def leader(self) -> str | None:
        return self._actor.leader

    @property
    def leaderless_s(self) -> float:
        """For how long the member has been without a leader, across takeovers; 0 if it has one."""
        return self._now_s() - self._leader_lost_s if self._leader is None else 0.0

    async def until_leader(self, deadline: Deadline) -> None:
        """Wait for a leader. Raise `Unavailable` once the member has been without one for the deadline's timeout."""
        while self._leader is None:
            if self.closed:
                raise ClientClosed
            left_s = min(deadline.left_s, deadline.timeout_s - self.leaderless_s)
            if left_s <= 0:
                advice = [obstacle] if (obstacle := self.obstacle()) else []
                raise Unavailable("no leader was found", deadline.timeout_s, {}, *advice)
            await self.wait(self.version, left_s)

    def obstacle(self) -> str:
        obstacle = self.silence()
        if obstacle and self.delays is not None:
            self.delays.watch(is_urgent=True)
        return obstacle

    def first_reader(self) -> str | None:
        return self._own if self._actor.has_state else self._actor.leader

    async def find_reader(self, query: Any, node: str | int | None, deadline: Deadline) -> str | None:
        """Choose the member that answers a query.

        During a deploy, this release may have a query that the other members lack. Such a query stays at this member,
        however long it has to wait.
        """
        reader = await super().find_reader(query, node, deadline)
        if reader is None and type(query) is bytes and (own_queries := self._actor.own_queries):
            from quorate.typed.replica import name_in  # a program without a machine need not load that package

            return self._own if name_in(query) in own_queries else None
        return reader

    def submit(self, member: str, request: Request) -> PendingResult:
        future = self.loop.future()
        if self.closed:
            future.answer(ClientClosed(), None)
            return future
        message = request(future.answer)
        is_other_follower = member not in (self._own, self._actor.leader)
        if self._actor.is_removed and _only_removes(message, self._own):
            future.answer(None, None)  # the leader does not answer a former member
        elif isinstance(message, _FOR_LEADER) and is_other_follower and self._forwarding.is_connected(member):
            future.answer(NotLeader(self._actor.leader), None)  # no need to ask it
        else:
            self._forwarding.connection(member).ask(message)
        return future

    def start(self, messages: Sequence[Any]) -> bool:
        is_write = type(messages[0]) is Propose
        member = self._leader if is_write else self.first_reader()
        if member is None or self.closed:
            return False
        # Requests for this node skip the client protocol, unless they need the client port's checks or its copying.
        port = self._port
        if member == self._own and port is not None:
            batch = _Batch(messages, is_write=is_write, due_s=self._now_s() + ANSWER_S)
            requests = list(map(_DATA if is_write else _QUERY, messages))
            if is_write and port.tracing is None and all(map(BATCHABLE_COMMAND.fullmatch, requests)):
                return self._tell(ProposeAll(requests, batch.reply), batch)
            if not is_write and all(map(_is_small_and_immutable, requests)):
                reads = ReadAll(requests, messages[0].consistency, batch.reply, port.translator.encode)
                return self._tell(reads, batch)
        return self._forwarding.connection(member).start(messages)

    def connections(self, all_members: bool) -> list[NodeConnection]:
        members = dict.fromkeys([self._own, *self._actor.configuration.members]) if all_members else [self._own]
        return list(map(self._forwarding.connection, members))

    async def about(self, deadline: Deadline) -> About:
        """Describe the cluster's state machine. A witness has none, so it asks the other members."""
        while not self.closed:
            own = self._forwarding.hello()
            if own.get("machine"):
                return About.of(own)
            _, *others = self.members()
            for member in others:
                with suppress(RaftError, TimedOut):
                    hello = self._ask_local(self._forwarding.connection(member), HELLO, None)
                    answer = await self.loop.outcome(hello, attempt_timeout_s(deadline))
                    about = About.of(answer)
                    if about.machine is not None:
                        return about
            if not deadline.left_s:
                if obstacle := self.obstacle():
                    raise Unavailable("the member was not reached", deadline.timeout_s, {}, obstacle)
                raise Unavailable("no member with a state machine was reached", deadline.timeout_s, {})
            await self.wait(self.version, deadline.left_s)
        raise ClientClosed

    def connect_to(self, member: str) -> bool:
        return member in self._actor.configuration.members

    async def wait(self, seen: int, timeout: float) -> bool:
        return await super().wait(seen, min(timeout, POLL_S))

    def is_behind(self) -> bool:
        return self._actor.has_state and not self._actor.has_applied(self._forwarding.answered_index)

    def when_applied(self, deadline: Deadline, done: Callable[[Exception | None], object]) -> None:
        """Call `done` once this replica has applied every write that has been answered (contract H3)."""

        def callback(*, is_applied: bool) -> None:
            if is_applied:
                done(None)
            elif self.closed:
                done(NotAppliedHere(self._own, "before it was closed"))
            else:
                done(NotAppliedHere(self._own, f"within {deadline.timeout_s:g} s"))

        if not self.is_behind():
            done(None)
        elif self.closed:
            callback(is_applied=False)
        else:
            due_s = self._now_s() + deadline.left_s
            self._unapplied.append((self._forwarding.answered_index, due_s, callback))
            self._actor.signals.batch.add(self._follow_node)
            self._alarm.set()

    def _follow_node(self) -> None:
        """Follow the node when its leader changes, and after each batch while a caller waits for this replica."""
        actor = self._actor
        unapplied = self._unapplied
        while unapplied:
            index, _, callback = unapplied[0]
            if not actor.has_applied(index):
                break
            unapplied.popleft()
            callback(is_applied=True)
        if not self._unapplied:
            actor.signals.batch.discard(self._follow_node)
        if actor.leader != self._leader:
            self._set_leader(actor.leader)
            self._wake()

    def _follow_owner(self) -> None:
        """Learn what has happened before this process attached."""
        report = self._actor
        if isinstance(report, View):
            self._leader_lost_s = min(self._leader_lost_s, self._now_s() - report.leaderless_s)
            self.was_ready = self.was_ready or report.was_ready

    def _set_leader(self, leader: str | None) -> None:
        if self._leader is not None:
            self._leader_lost_s = self._now_s()
        self._leader = leader

    def end_session(self, session: int | None) -> None:
        leader = self._actor.leader
        if session is not None and leader is not None:
            self._forwarding.connection(leader).leave(session)

    def close(self, session: int | None = None) -> None:
        self.end_session(session)
        self.closed = True
        self._alarm.cancel()
        self._forwarding.disconnect()
        while self._batches:
            batch = self._batches.popleft()
            batch.fail("the member was closed meanwhile")
        while self._unapplied:
            _, _, callback = self._unapplied.popleft()
            callback(is_applied=False)
        self._wake()

    def _tell(self, message: ProposeAll | ReadAll, batch: _Batch) -> bool:
        """Put requests into the node's mailbox, and time them; return False if the node has stopped."""
        assert self._own_node is not None
        try:
            self._own_node.tell_all([message])
        except ActorDeadError:
            return False
        batches = self._batches
        if not batches:  # otherwise the timer is already set
            self._alarm.set()
        while batches and not batches[0].left:  # answered ones would otherwise pile up until the timer fires
            batches.popleft()
        batches.append(batch)
        return True

    def _expire(self) -> None:
        """Time out overdue requests. One timer serves them all."""
        now_s = self._now_s()
        batches = self._batches
        while batches and (not batches[0].left or batches[0].due_s < now_s):
            batch = batches.popleft()
            is_still_awaited = False
            if not batch.is_write:
                is_still_awaited = batch.report_overdue(self._own)
            if is_still_awaited:
                batch.due_s = now_s + ANSWER_S
                batches.append(batch)
            else:
                batch.fail(f"{self._own} did not answer in time")
        late = [callback for _, due_s, callback in self._unapplied if due_s < now_s]
        if late:
            # Replaced before the callbacks run, since they may add waiters.
            self._unapplied = deque((index, due_s, each) for index, due_s, each in self._unapplied if due_s >= now_s)
            for callback in late:
                callback(is_applied=False)
        if batches or self._unapplied:
            self._alarm.set()


def _is_small_and_immutable(query: Any) -> bool:
    """Whether a query may skip the client port, which would check its size and copy it."""
    return query is None or (type(query) in (bytes, StoreBytes) and len(query) <= UNCHECKED_BYTES)


def _only_removes(message: object, member: str) -> bool:
    """Whether a request asks for this member's removal, and for nothing else."""
    changes = message.changes if isinstance(message, ChangeMembership) else ()
    return [(change.member, change.part) for change in changes] == [(member, REMOVED)]


class _Batch:
    """Requests that entered the node's mailbox as one message. Each gets one final reply, even after a timeout."""

    __slots__ = ("due_s", "is_write", "left", "messages")

    def __init__(self, messages: Sequence[Propose | Read], *, is_write: bool, due_s: float) -> None:
        self.messages: list[Propose | Read | None] = list(messages)  # None once answered
        self.left = len(messages)
        self.is_write = is_write
        self.due_s = due_s

    def reply(
        self, error: Exception | None, results: Sequence[Any] | None, start: int = 0, stop: int | None = None
    ) -> None:
        """Implement `ProposeAll.reply` and `ReadAll.reply`."""
        if not self.left:
            return
        if error is not None and not self.is_write:
            error = error_in(of_error(0, error))  # a machine's exception must look the same from every member
        messages = self.messages[start:stop]
        nothing = [None] * len(messages)
        self.messages[start:stop] = nothing
        self.left -= len(messages)
        for message, result in zip(messages, results or nothing, strict=True):
            if message is not None:
                message.reply(error, result)

    def report_overdue(self, member: str) -> bool:
        """Report the remaining reads as overdue; return whether any caller still wants its answer."""
        awaited: list[Propose | Read | None] = [None] * len(self.messages)  # the node replies by position
        for position, message in enumerate(self.messages):
            if message is None:
                continue
            is_awaited = report_overdue(message.reply, member)
            if is_awaited:
                awaited[position] = message
        self.messages = awaited
        return any(awaited)

    def fail(self, reason: str) -> None:
        """Answer the remaining requests with an error."""
        error = OutcomeUnknown(reason) if self.is_write else ReadFailed(reason)
        self.reply(error, None)
        self.left = 0  # the node may still reply, and that is now ignored
