"""The core of every client: one session, and the retries of its requests, on one event loop.

A request is for the state machine, unless it is `StoreBytes`. Then it is for the key-value store, whether the store is
the cluster's state machine or runs beside it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar

from quorate.actors.arguments import checked_timeout
from quorate.actors.client.blocking_query import Waiter
from quorate.actors.client.deadline import SOON_S, Deadline, Pause
from quorate.actors.client.requester import Requester, attempt_timeout_s
from quorate.actors.client.session_client import SessionClient
from quorate.actors.client.stale_read import StaleRead
from quorate.actors.errors import Compacted, NodeStopped, ResultNotKept, TookEffect
from quorate.actors.runtime.loop import Stop, TimedOut
from quorate.raft.changes import Change
from quorate.raft.driver.requests import LINEARIZABLE, STALE, ChangeMembership, Propose, Read, TransferLeadership
from quorate.raft.errors import ReadFailed, TransferRefused
from quorate.raft.machines import result_codec
from quorate.raft.machines.session_commands import StoreBytes, plain
from quorate.raft.machines.session_table import APPLIED, UNSUPPORTED, Reply
from quorate.transport_zmq.errors import ClientClosed, doubt_when_closed, in_doubt_when_closed

from .links import ANSWER_S, Links, Recipient
from .read_attempts import Overdue, ReadAttempts

L = TypeVar("L", bound=Links, covariant=True)


@dataclass(frozen=True)
class EndpointStatus:
    """The status of one daemon.

    Attributes:
        endpoint: the daemon's client address.
        node: its id, role, term, configuration and so on; None if it was unreachable.
        problem: why there is no status; None on success.
    """

    endpoint: str
    node: dict[str, Any] | None
    problem: str | None


class Era:
    """A core's time with one cluster. Only that of an embedded member ends, when a command replaces its cluster.

    The next cluster may have an older state, and may issue the same ids again. So no lease, claim or revision carries
    over. Any thread may use this.

    Attributes:
        listeners: called on the core's loop when it ends. They must not block.
    """

    def __init__(self) -> None:
        self.is_over = False
        self.listeners: dict[Callable[[], object], None] = {}


class Core(Generic[L]):  # noqa: UP046 (a type parameter cannot be declared covariant)
    """The primitive requests that every call is built on. Use it only on the event loop of its links.

    Attributes:
        session: None until the first command needs it.
        era: its time with the present cluster.
    """

    def __init__(self, links: L) -> None:
        self.links = links
        self.check_open = links.check_open
        self.loop = links.leadership.loop
        self.now_s = self.loop.now_s
        self.requester = Requester(links.members, links.submit, links.leadership)
        self.session: SessionClient | None = None
        self.era = Era()
        self._machine: Recipient | None = None
        self._store: Recipient | None = None

    def __str__(self) -> str:
        return ", ".join(self.links.members()) + (", closed" if self.closed else "")

    @property
    def closed(self) -> bool:
        return self.links.closed

    def close(self) -> None:
        """Call `leave`, and release the links."""
        self.leave()
        self.links.release()

    def leave(self) -> None:
        """Close the session and the links. Writes in flight get an unknown outcome.

        Closing the session is best effort: if the cluster misses the message, the session expires.
        """
        self.links.close(None if self.session is None else self.session.leave())

    def forget_cluster(self) -> None:
        """Begin a new `Era`. Call this before any request can reach the cluster that has replaced the last one."""
        if self.session is not None:
            self.session.abandon()
        self.session = None
        self._machine = None
        self._store = None
        ended = self.era
        self.era = Era()
        ended.is_over = True
        for listener in ended.listeners.copy():
            listener()

    # Data

    async def propose(self, command: bytes, deadline: Deadline, session: bool = True) -> Any:
        """Commit a command, wait until the caller's own replica has applied it, if any, and return its result."""
        try:
            if session:
                command, recipient = self._routed(command) or await self.route(command, deadline)
                client = self.session or await self._open_session(deadline)
                result = recipient.decode_result(await client.ask_encoded(command, deadline))
            else:
                result = await self._propose_without_session(command, deadline)
        except ClientClosed:
            raise doubt_when_closed() from None
        except TookEffect:
            await self._catch_up(deadline)
            raise
        if self.links.is_behind():
            await self._catch_up(deadline)
        return result

    async def read(
        self,
        query: Any,
        deadline: Deadline,
        consistency: str,
        node: str | int | None = None,
        attempts: ReadAttempts | None = None,
    ) -> Any:
        """Serve a read, or continue the one that has made `attempts`. A stale read returns a `StaleRead`."""
        routed = self._routed(query)
        if routed is None:
            await self.links.find_reader(query, None, deadline)  # rejects an invalid query without the cluster
            routed = await self.route(query, deadline)
        query, recipient = routed
        links, was_sent = self.links, attempts is not None
        attempts = attempts or ReadAttempts(links)
        takes_late_answers = deadline.timeout_s > ANSWER_S
        try:
            if node is None and consistency != STALE and not was_sent:
                outcome = self.loop.future()
                reply = attempts.begin(links.leadership.first_reader() or "", outcome.answer)
                if was_sent := links.start([Read(query, consistency, reply if takes_late_answers else outcome.answer)]):
                    try:
                        return recipient.decode_answer(await self.loop.outcome(outcome, attempt_timeout_s(deadline)))
                    except (TimedOut, ReadFailed, NodeStopped) as failure:
                        failure.__traceback__ = None  # see `Requester.read`
                else:
                    attempts.unanswered = {}
            member = await links.find_reader(query, node, deadline)
            submit = partial(attempts.submit, deadline)
            requester = Requester(links.members, submit, links.leadership) if takes_late_answers else self.requester
            answer = await requester.read(partial(Read, query, consistency), deadline, member, leader_last=was_sent)
        finally:
            attempts.unanswered = {}
        if consistency != STALE:
            return recipient.decode_answer(answer)
        value, staleness_ms = result_codec.decode(answer) if type(answer) is bytes else answer
        return StaleRead(recipient.decode_answer(value), None if staleness_ms is None else staleness_ms / 1000)

    def start(self, calls: Sequence[Call]) -> None:
        """Start many calls at once. A call needs neither a task nor a timer, unless its first attempt fails."""
        commands: list[Call] = []
        queries: list[Call] = []
        for call in calls:
            routed = self._routed(call.request)
            # Without a task, nothing would notice a timeout shorter than `ANSWER_S`.
            if routed is None or call.timeout < ANSWER_S or self.links.closed:
                call.spawn()
            elif call.begin():
                call.command, call.recipient = routed
                (queries if call.is_read else commands).append(call)
        size = self.links.batch_size or 1
        for first in range(0, len(commands), size):
            batch = commands[first : first + size]
            for call in batch if self.session is None else batch[self.session.start_all(batch) :]:
                call.spawn()
        if queries and not self.links.start([Read(call.command, LINEARIZABLE, call.done) for call in queries]):
            for call in queries:
                call.spawn()

    async def machine_waiter(self, deadline: Deadline) -> Waiter:
        """Return a waiter, which sends blocking queries to the state machine."""
        self.links.check_watchable()
        return self.new_waiter(await self.links.find_machine(deadline))

    async def store_waiter(self, deadline: Deadline) -> Waiter:
        """Return a waiter, which sends blocking queries to the store. It raises `Compacted` once this `Era` is over."""
        _, store = await self.route(StoreBytes(), deadline)
        return self.new_waiter(store, partial(self._submit_in, self.era))

    def new_waiter(self, recipient: Recipient | None = None, submit: Callable[[str, Any], Any] | None = None) -> Waiter:
        """Return a waiter for a recipient, or one that will `take_over` from another waiter."""
        links, (_, decode, is_machine) = self.links, recipient or Recipient(bytes, bytes)
        return Waiter(links.members, submit or links.submit, links.leadership, decode, not is_machine)

    async def route(self, request: Any, deadline: Deadline) -> tuple[Any, Recipient]:
        """Wait until the cluster is known to have a request's recipient. Return what to send, and that recipient."""
        while (routed := self._routed(request)) is None:
            if type(request) is StoreBytes:
                self._store = await self.links.find_store(self.requester, deadline)
            else:
                self._machine = await self.links.find_machine(deadline)
        return routed

    # Administration

    async def status(self, deadline: Deadline, all_members: bool) -> list[EndpointStatus]:
        """Return the status of each endpoint, or of every member."""
        found = await self.links.ask_each("status", None, deadline, all_members)
        return [EndpointStatus(each.endpoint, each.value, each.problem) for each in found]

    async def change(self, changes: Sequence[Change], deadline: Deadline) -> None:
        """Commit a membership change."""
        with in_doubt_when_closed(), self.links.changing(changes) as prepared:
            await self.requester.ask(partial(ChangeMembership, prepared), deadline, once=True)

    async def administer(self, entry: bytes, deadline: Deadline) -> Reply:
        """Commit an idempotent log entry that is not for the state machine."""
        with in_doubt_when_closed():
            reply: Reply = await self.requester.ask(partial(Propose, entry), deadline, once=True)
        return reply

    async def transfer(self, target: str | None, deadline: Deadline) -> str:
        """Transfer leadership and return the new leader's id."""
        id = None if target is None else self.links.member_id(target)
        pause, begun_s = Pause(deadline, SOON_S), self.now_s()
        while True:
            try:
                with in_doubt_when_closed():
                    leader: str = await self.requester.ask(partial(TransferLeadership, id), deadline)
                return leader
            except TransferRefused:
                # A new leader can only pick a voter that it has heard from since its election.
                if id is not None or not deadline.left_s or not self.links.may_find_successor(self.now_s() - begun_s):
                    raise
            await self.loop.sleep(pause.take_s())

    # Internals

    def _submit_in(self, era: Era, member: str, request: Any) -> Any:
        if era.is_over:
            raise Compacted.received("the cluster was replaced", {"revision": 0, "first": 0})
        return self.links.submit(member, request)

    def _routed(self, request: Any) -> tuple[Any, Recipient] | None:
        """Return the result of `route`, or None if that would have to ask the cluster."""
        if type(request) is not StoreBytes:
            return None if self._machine is None else (request, self._machine)
        store = self._store
        return None if store is None else (bytes(request) if store.is_machine else request, store)

    async def _propose_without_session(self, command: bytes, deadline: Deadline) -> Any:
        recipient = await self.links.find_machine(deadline)
        reply: Reply = await self.requester.ask(partial(Propose, plain(command)), deadline)
        if reply.outcome == UNSUPPORTED:
            raise ResultNotKept(str(reply.value))
        assert reply.outcome == APPLIED, reply
        return recipient.decode_answer(reply.value)

    async def _open_session(self, deadline: Deadline) -> SessionClient:
        limits = await self.links.session_limits(deadline)
        if self.session is None:
            start = self.links.start if self.links.batch_size else None
            self.session = SessionClient(self.requester, limits, bytes, _in_doubt, start)
        return self.session

    async def _catch_up(self, deadline: Deadline) -> None:
        outcome = self.loop.future()
        self.links.when_applied(deadline, lambda error: outcome.answer(error, None))
        await self.loop.outcome(outcome, None)


class Call:
    """A command or a linearizable read for `Core.start`, and a `Startable`. Subclasses pass on its outcome.

    Attributes:
        command, recipient: the result of `Core.route` for the request.
        begun_s: when the timeout began to run.
        cancel: stops the call's task; None if it has none.
    """

    command: bytes
    recipient: Recipient
    _first_reader: str
    cancel: Stop | None = None
    _attempts: ReadAttempts | None = None  # once the first attempt of a read is overdue

    def __init__(self, core: Core[Links], request: bytes, timeout: float, is_read: bool) -> None:
        self.core = core
        self.request = request
        self.timeout = checked_timeout(timeout)
        self.is_read = is_read
        self.begun_s = core.now_s()

    @property
    def deadline(self) -> Deadline:
        return Deadline(self.timeout, self.begun_s, self.core.now_s)

    def begin(self) -> bool:
        """Return whether the caller still wants the request to be sent."""
        return True

    def finish(self, error: Exception | None, result: Any) -> None:
        """Pass the outcome to the caller. Called at most once, on the core's loop."""
        raise NotImplementedError

    def done(self, error: Exception | None, encoded: Any) -> None:
        """Take the answer to a request that was sent without a task."""
        if self._attempts is not None:
            self._attempts.receive(self._first_reader, error, encoded)
            return
        if self.is_read and error is not None:
            if isinstance(overdue := error.__cause__, Overdue) and self.timeout > ANSWER_S:
                overdue.is_awaited = True
                self._attempts, self._first_reader = ReadAttempts(self.core.links), overdue.member
                self._attempts.unanswered[overdue.member] = self.begun_s
            self.spawn()
            return
        result = None
        took_effect = not self.is_read and (error is None or isinstance(error, TookEffect))
        if error is None:
            try:
                result = (self.recipient.decode_answer if self.is_read else self.recipient.decode_result)(encoded)
            except Exception as problem:  # a user's `decode_result` may raise anything
                error = problem
        if took_effect and self.core.links.is_behind():
            self.core.links.when_applied(self.deadline, lambda behind: self.finish(behind or error, result))
        else:
            self.finish(error, result)

    def spawn(self) -> None:
        """Continue in a task, which retries until the deadline."""
        if self.core.closed:
            self.finish(self.core.links.why_closed(), None)
        else:
            self.cancel = self.core.loop.spawn(self._run)

    async def _run(self) -> None:
        if not self.begin():
            return
        try:
            if self.is_read:
                result = await self.core.read(self.request, self.deadline, LINEARIZABLE, None, self._attempts)
            else:
                result = await self.core.propose(self.request, self.deadline)
        except ClientClosed:
            self.finish(self.core.links.why_closed(), None)
        except Exception as error:
            self.finish(error, None)
        else:
            self.finish(None, result)


def _in_doubt(error: Exception) -> Exception:
    """Report a command that was in flight when the client closed as having an unknown outcome (contract C2)."""
    return doubt_when_closed() if isinstance(error, ClientClosed) else error
