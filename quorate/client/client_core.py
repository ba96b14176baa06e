"""The core of a network client: one set of connections and one session, on one event loop."""

from __future__ import annotations

import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Generic, TypeVar

from actors.client.blocking_query import Waiter
from actors.client.deadline import SOON_S, Deadline, Pause
from actors.client.requester import Requester, attempt_timeout_s
from actors.client.session_client import SessionClient, Startable, Started
from actors.client.stale_read import StaleRead
from actors.client.store_level import wait_for_store
from actors.errors import NodeStopped, ResultNotKept, UnknownNode
from actors.machine import declared_name, is_store
from actors.runtime.loop import Loop, TimedOut
from actors.tracing.client import ClientTracing
from raft.changes import Change
from raft.driver.requests import LINEARIZABLE, STALE, ChangeMembership, Propose, Read, TransferLeadership
from raft.errors import InvalidCommand, RaftError, ReadFailed, TransferRefused
from raft.machines import result_codec, session_commands
from raft.machines.kv import KeyValue
from raft.machines.session_commands import STORE_LEVEL, StoreBytes
from raft.machines.session_table import UNSUPPORTED, Reply, SessionLimits
from raft.machines.side_store import encode_query
from transport_zmq.errors import ClientClosed, NotAnswerable, WrongMachine, doubt_when_closed, in_doubt_when_closed
from transport_zmq.security.allow_list import AllowList
from transport_zmq.sockets.address import Address, Resolve
from transport_zmq.sockets.network import Network
from transport_zmq.sockets.security import Security
from transport_zmq.wire.client_codec import DUMP, LOG_LEVEL, STATUS

from .cluster_connections import ClusterConnections
from .dispatch import DaemonRequest
from .links import Links
from .member_list import Discovery
from .settings import Settings

if TYPE_CHECKING:
    from actors.storage.backup_file import BackupFile

    from .node_connection import About

L = TypeVar("L", bound=Links)

TARGET_S = 2.0  # how long a new leader may need to learn which voters could take over


@dataclass(frozen=True)
class EndpointAnswer:
    """One daemon's response to an administrative request.

    Attributes:
        endpoint: the daemon's client address.
        value: the response; None if the daemon was unreachable or refused the request.
        problem: why there is no response; None on success.
    """

    endpoint: str
    value: Any
    problem: str | None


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


class AnyMachine:
    """The `machine` of a client that works with any cluster. It returns the machine's results still encoded."""

    decode_result = bytes


class LinkedCore(Generic[L]):
    """Implements `dispatch.Core` over links to the members.

    Attributes:
        links: the connections to the members.
        decode: decodes a state machine result from bytes.
        decode_store: decodes a result of the key-value store.
    """

    def __init__(self, machine: Any, loop: Loop, links: L, tracing: ClientTracing | None = None) -> None:
        self.closed = False
        self._loop = loop
        self._tracing = tracing
        self._machine = machine
        self.decode: Callable[[bytes], Any] = getattr(self._machine, "decode_result", result_codec.decode)
        self.decode_store = self.decode if isinstance(self._machine, KeyValue) else KeyValue().decode_result
        self.links = links
        self._client = Requester(self.links.members, self.links.submit, self.links)
        self._backup_lock = loop.lock()
        self._session: SessionClient | None = None
        self._is_checked = False  # whether the cluster is known to run the client's state machine
        self._is_beside: bool | None = None  # whether the store is beside that machine; None until it is known to serve

    def __str__(self) -> str:
        return ", ".join(self.links.members()) + (", closed" if self.closed else "")

    def close(self) -> None:
        """Call `leave` and `end`, unless already closed."""
        if not self.closed:
            self.leave()
            self.end()

    def leave(self) -> None:
        """Close the session and all connections, and detach from the loop. Writes in flight get an unknown outcome.

        Closing the session is best effort: if the cluster misses the message, the session expires.
        """
        session = None if self._session is None else self._session.leave()
        if session is not None:
            self.links.leave(session)
        self.closed = True
        self.links.close()

    def end(self) -> None:
        """Release the remaining resources after `leave`. This may block briefly; any thread may call it."""

    def check_open(self) -> None:
        """Raise `ClientClosed` after `leave`."""
        if self.closed:
            raise ClientClosed

    # Data

    def propose(
        self, command: bytes, deadline: Deadline, session: bool, store: bool = False
    ) -> Coroutine[Any, Any, Any]:
        """Commit a command and return its result. A command for the store always uses the session."""
        call = self._propose_to_store(command, deadline) if store else self._propose(command, deadline, session)
        return call if self._tracing is None else self._tracing.follow(call)

    async def _propose_to_store(self, command: bytes, deadline: Deadline) -> Any:
        try:
            if self._is_beside is not False:
                command = await self._for_store(command, deadline)
            client = self._session or await self._open_session(deadline)
            return self.decode_store(await client.ask_encoded(command, deadline))
        except ClientClosed:
            raise doubt_when_closed() from None

    async def _propose(self, command: bytes, deadline: Deadline, session: bool) -> Any:
        if type(command) is not bytes:
            raise InvalidCommand(command)
        try:
            if not (session and self._is_checked):
                await self._check_machine(deadline)
            if session:
                client = self._session or await self._open_session(deadline)
                return self.decode(await client.ask_encoded(command, deadline))
            reply: Reply = await self._client.ask(partial(Propose, session_commands.plain(command)), deadline)
        except ClientClosed:
            raise doubt_when_closed() from None
        if reply.outcome == UNSUPPORTED:
            raise ResultNotKept(str(reply.value))
        assert type(reply.value) is bytes, reply
        return self.decode(reply.value)

    async def read(
        self, query: Any, deadline: Deadline, consistency: str, node: str | int | None, store: bool = False
    ) -> Any:
        """Serve a linearizable or lease read, trying the known leader first."""
        decode = self.decode_store if store else self.decode
        if not (self._is_beside is False if store else self._is_checked):
            query = await self._routed(query, deadline, store)
        if node is not None:
            return decode(await self._read(query, deadline, consistency, node))
        outcome = self._loop.future()
        was_sent = self.links.start([Read(query, consistency, outcome.answer)])
        if was_sent:
            with suppress(TimedOut, ReadFailed, NodeStopped):
                return decode(await self._loop.outcome(outcome, attempt_timeout_s(deadline)))
        return decode(await self._read(query, deadline, consistency, None, leader_last=was_sent))

    async def read_stale(
        self, query: Any, deadline: Deadline, node: str | int | None, store: bool = False
    ) -> StaleRead[Any]:
        """Serve a read from one member's local state."""
        decode = self.decode_store if store else self.decode
        query = await self._routed(query, deadline, store)
        value, staleness_ms = result_codec.decode(await self._read(query, deadline, STALE, node))
        return StaleRead(decode(value), None if staleness_ms is None else staleness_ms / 1000)

    async def waiter(self, deadline: Deadline, store: bool = False) -> Waiter:
        """Return a waiter for the store, or check the cluster's state machine and return `new_waiter()`."""
        if store:
            is_beside = await self._find_store(deadline)
            return Waiter(self.links.members, self.links.submit, self.links, self.decode_store, is_beside)
        await self._check_machine(deadline)
        return self.new_waiter()

    def new_waiter(self) -> Waiter:
        """Return a waiter, which sends blocking queries."""
        return Waiter(self.links.members, self.links.submit, self.links, self.decode)

    # For pipelines: these calls need no coroutine per request unless something goes wrong

    def start_proposals(self, commands: Sequence[Startable]) -> None:
        """Send commands in the session without waiting; each command's `done` callback receives its outcome.

        Their timeouts must be at least `ANSWER_S`, because no timer runs before a member has had that long to respond.
        """
        self._start(commands, self._is_checked, False)

    def start_store_commands(self, commands: Sequence[Startable]) -> None:
        """Like `start_proposals`, for the key-value store."""
        if self._is_beside:
            commands = [Started(StoreBytes(each.command), each.timeout, each.done) for each in commands]
        self._start(commands, self._is_beside is not None, True)

    def _start(self, commands: Sequence[Startable], is_routed: bool, store: bool) -> None:
        started_s = time.monotonic()
        session = self._session if is_routed and not self.closed else None
        sent = 0 if session is None else session.start_all(commands)
        for each in commands[sent:]:
            self._retry(partial(self._propose_encoded, store), each, started_s)

    def start_store_queries(self, queries: Sequence[Startable]) -> None:
        """Like `start_store_commands`, for linearizable reads."""
        if self._is_beside:
            queries = [Started(StoreBytes(each.command), each.timeout, each.done) for each in queries]
        started_s = time.monotonic()

        def answered(each: Startable, error: Exception | None, result: Any) -> None:
            if error is None:
                each.done(None, result)
            else:
                self._retry(self._read_encoded, each, started_s)

        messages = [Read(each.command, LINEARIZABLE, partial(answered, each)) for each in queries]
        if self.closed or self._is_beside is None or not self.links.start(messages):
            for each in queries:
                self._retry(self._read_encoded, each, started_s)

    def _retry(
        self, ask: Callable[[bytes, Deadline], Coroutine[Any, Any, bytes]], each: Startable, started_s: float
    ) -> None:
        """Retry a request that could not be sent or was not served, in a separate task."""
        if self.closed:
            each.done(ClientClosed(), None)
            return

        async def retry() -> None:
            try:
                result = await ask(each.command, Deadline(each.timeout, started_s))
            except Exception as problem:
                each.done(problem, None)
            else:
                each.done(None, result)

        self._loop.spawn(retry)

    # Administration

    async def status(self, deadline: Deadline, all_members: bool) -> list[EndpointStatus]:
        """Return the status of each endpoint, or of every member."""
        found = await self.ask_each("status", None, deadline, all_members)
        return [EndpointStatus(each.endpoint, each.value, each.problem) for each in found]

    async def ask_each(
        self, kind: DaemonRequest, argument: str | None, deadline: Deadline, all_members: bool
    ) -> list[EndpointAnswer]:
        """Send a request to each endpoint, or to every member."""
        if all_members:
            with suppress(RaftError):  # on failure, each endpoint's status shows the reason
                await self.links.find_others(Deadline(deadline.left_s / 2))
        await self.links.wait_connected(deadline, discovered=all_members)
        found = []
        code = {"status": STATUS, "log_level": LOG_LEVEL, "dump": DUMP}[kind]
        for connection, future in self.links.ask_each(code, argument, all_members):
            try:
                value = await self._loop.outcome(future, deadline.left_s)
                found.append(EndpointAnswer(str(connection.address), value, None))
            except (RaftError, TimedOut) as error:
                problem = connection.problem or ("no answer" if isinstance(error, TimedOut) else str(error))
                found.append(EndpointAnswer(str(connection.address), None, problem))
        return found

    async def backup(self, file: Path | BinaryIO, deadline: Deadline, force: bool) -> BackupFile:
        """Download a backup from an up-to-date member."""
        from .backup import back_up  # imported lazily: few clients need it

        return await back_up(file, deadline, self._client, self.links, self._loop, self._backup_lock, force=force)

    def member_id(self, member: str) -> str:
        """Return the id unchanged: only the leader knows who is a member."""
        return member

    async def change(self, changes: Sequence[Change], deadline: Deadline) -> None:
        """Commit a membership change."""
        with in_doubt_when_closed():
            await self._client.ask(partial(ChangeMembership, list(changes)), deadline, once=True)

    async def administer(self, entry: bytes, deadline: Deadline) -> Reply:
        """Commit an idempotent log entry that is not for the state machine."""
        with in_doubt_when_closed():
            reply: Reply = await self._client.ask(partial(Propose, entry), deadline, once=True)
        return reply

    async def transfer(self, target: str | None, deadline: Deadline) -> str:
        """Transfer leadership and return the new leader's id."""
        soon = Deadline(min(TARGET_S, deadline.left_s))
        moment = Pause(soon, SOON_S)
        while True:
            try:
                with in_doubt_when_closed():
                    leader: str = await self._client.ask(partial(TransferLeadership, target), deadline)
                return leader
            except TransferRefused:
                # A new leader can only pick a voter that it has heard from since its election.
                if target is not None or not soon.left_s:
                    raise
            await self._loop.sleep(moment.take_s())

    # Internals

    async def _propose_encoded(self, store: bool, command: bytes, deadline: Deadline) -> bytes:
        """Apply a command once, and return its encoded result."""
        try:
            command = await self._routed(command, deadline, store)
            return await (self._session or await self._open_session(deadline)).ask_encoded(command, deadline)
        except ClientClosed:
            raise doubt_when_closed() from None

    async def _open_session(self, deadline: Deadline) -> SessionClient:
        about = await self.links.about(deadline)
        if self._session is None:
            limits = SessionLimits(window=about.window, timeout_ms=about.timeout_ms)
            self._session = SessionClient(self._client, limits, self.decode, _in_doubt, self.links.start)
        return self._session

    async def _read_encoded(self, query: Any, deadline: Deadline) -> Any:
        return await self._read(await self._for_store(query, deadline), deadline, LINEARIZABLE, None)

    async def _read(
        self, query: Any, deadline: Deadline, consistency: str, node: str | int | None, *, leader_last: bool = False
    ) -> Any:
        encode_query(query)
        await self.links.about(deadline)  # raises if the client is refused, or the cluster was replaced
        member = None if node is None else await self._member(node, deadline)
        return await self._client.read(partial(Read, query, consistency), deadline, member, leader_last=leader_last)

    async def _member(self, node: str | int, deadline: Deadline) -> str:
        if node not in self.links.members():
            await self.links.wait_connected(deadline)
        if isinstance(node, str) and self.links.connect_to(node):
            if node not in self.links.members():
                await self.links.wait_connected(deadline, discovered=True)
            return node
        members = self.links.members()
        if type(node) is int and 0 <= node < len(members):
            return members[node]
        if isinstance(node, str) and node in members:
            return node
        raise UnknownNode(node, members)

    async def _routed(self, request: Any, deadline: Deadline, store: bool) -> Any:
        """Return a command or query as it must be sent, once the cluster is known to have its recipient."""
        if store:
            return await self._for_store(request, deadline)
        result_codec.encode(request)  # reject an invalid query without waiting for the cluster
        await self._check_machine(deadline)
        return request

    async def _for_store(self, request: bytes, deadline: Deadline) -> bytes:
        return StoreBytes(request) if await self._find_store(deadline) else request

    async def _find_store(self, deadline: Deadline) -> bool:
        """Wait until the cluster serves the store, and return whether it is beside the state machine."""
        if self._is_beside is None:
            about = await self.links.about(deadline)
            if not self._runs_store(about) and about.feature_level < STORE_LEVEL:
                await wait_for_store(self._client, deadline, (NotAnswerable,))
                about = await self.links.about(deadline)  # the member may have been upgraded meanwhile
            self._is_beside = not self._runs_store(about)
        return self._is_beside

    def _runs_store(self, about: About) -> bool:
        """Whether a member's state machine is the store. Release 0.1 does not say, so its names decide."""
        if about.is_store is not None:
            return about.is_store
        if self._machine is not None and self._runs_own_machine(about):
            return is_store(self._machine)
        return KeyValue.name in (about.machine_name, about.machine)

    def _runs_own_machine(self, about: About) -> bool:
        same_name = bool(about.machine_name) and about.machine_name == declared_name(self._machine)
        return same_name or about.machine == type(self._machine).__name__

    async def _check_machine(self, deadline: Deadline) -> None:
        about = await self.links.about(deadline)
        if not isinstance(self._machine, AnyMachine | None) and not self._runs_own_machine(about):
            raise WrongMachine(str(about.machine), type(self._machine).__name__)
        self._is_checked = True


class ClientCore(LinkedCore[ClusterConnections]):
    """The core of a client, which connects to the members' client ports."""

    def __init__(self, settings: Settings, loop: Loop, resolve: Resolve, discovery: Discovery) -> None:
        endpoints, machine, keys, server_keys, tracing, token = settings
        ways = [(Address.parse(each), server_keys[index : index + 1]) for index, each in enumerate(endpoints)]
        self.keys = keys
        self.token = token
        instance = None if machine is None else machine()  # first, because it may raise
        security = None if keys is None and token is None else Security(keys, AllowList(None), token=token)
        self._network = Network(security, resolve=resolve, loop=loop)
        super().__init__(instance, loop, ClusterConnections(self._network, ways, discovery), tracing)

    def leave(self) -> None:
        """Also detach the network from the loop."""
        super().leave()
        self._network.leave()

    def end(self) -> None:
        """Wait for ZeroMQ's I/O thread to exit."""
        self._network.end()


def _in_doubt(error: Exception) -> Exception:
    """Report a command that was in flight when the client closed as having an unknown outcome (contract C2)."""
    return doubt_when_closed() if isinstance(error, ClientClosed) else error
