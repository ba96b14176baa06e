"""The port on which a node serves clients.

A daemon creates it beside the transport between members, on the same network and loop:

    port = ClientPort(network, "n1", "127.0.0.1:7201", ClientLimits.of(config), session_limits, addresses)
    port.listen()
    port.open(actor, machine)  # after each start of the node; until then clients see it as down
    port.drain(5.0)  # before a clean shutdown of the node
    port.close()  # the node is down; the port stays open
    port.release()

All requests in a frame enter the node's mailbox together, so the node handles them in one batch. All answers from a
batch leave together, in one frame per client.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, Any

import zmq
from pykka import ActorDeadError

from quorate.actors.errors import NodeStopped, TakesNoSnapshots
from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.loop import run
from quorate.actors.supervision.node import NodeActor
from quorate.actors.text import text_of
from quorate.actors.tracing.context import TraceContext
from quorate.raft.driver.requests import ProposeAll, ReadAll
from quorate.raft.errors import MemberRemoved, NotLeader, OutcomeUnknown, RaftError, ReadFailed
from quorate.raft.machines import result_codec
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.side_store import is_store_query
from quorate.transport_zmq.errors import AnotherCluster, NotAnswerable, NotUnderstood
from quorate.transport_zmq.refusal import (
    CLUSTER,
    DEAF,
    MALFORMED,
    MESSAGE_KIND,
    TOO_LARGE,
    TOO_MANY_CLIENTS,
    Refusal,
)
from quorate.transport_zmq.security.allow_list import READER, Grant
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.client_listener import ClientListener
from quorate.transport_zmq.sockets.inbound import descriptor_of
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.security import source_of
from quorate.transport_zmq.statistics import SLOW_CLIENT, TOO_LATE
from quorate.transport_zmq.wire.client_answers import DONE, of_error, of_reply
from quorate.transport_zmq.wire.client_codec import (
    BACKUP,
    CONTEXT,
    DUMP,
    FORWARD,
    HELLO,
    LEAVE,
    LOG_LEVEL,
    MANAGE,
    PIECE,
    PREFACES,
    PROPOSE,
    READ,
    READ_LEASE,
    REQUESTS,
    STATUS,
    UNWATCH,
    WATCH,
    Answer,
    Request,
    RowPacker,
    RowReader,
    split,
)
from quorate.transport_zmq.wire.limits import REQUEST_VALUES, ClientLimits

from .admission import AdmissionControl, SessionShares
from .backups import Backups
from .client_session import Caller, ConnectionId, Encode, Pending, Send
from .management import Manage, Management
from .node_info import greeting, standing, status_of, ways
from .permissions import LEADER_KINDS, Permissions, may_batch, screen_revoked
from .relaying import Forward, Relay, describe, pass_on, take_grant, take_preface
from .translation import (
    BATCHABLE_COMMAND,
    CONSISTENCIES,
    Translator,
    farewell,
    message_of,
    of_encoded,
    queries_in,
    screen_outsider,
)
from .unread import RETRY_S, Unread
from .watches import Watches

if TYPE_CHECKING:
    from quorate.actors.tracing.member import MemberTracing

MAX_WATCH_MS = 90_000  # expires disconnected clients' watches; live clients renew after a minute
SWEEP_S = 1.0  # interval between checks for requests whose clients have timed out
LATE_SWEEP_S = 5.0  # the interval when all pending requests are watches
UNREAD = "earlier answers were not read yet"

_IMMEDIATE_KINDS = (HELLO, STATUS, UNWATCH, LEAVE, CONTEXT)
_OF_DAEMON = (LOG_LEVEL, DUMP)
_OF_BACKUP = (BACKUP, PIECE)
_OUT_OF_BAND_KINDS = frozenset((*_OF_DAEMON, *_OF_BACKUP, MANAGE))


class ClientPort:
    """The server for client requests: forwards each request to the node, and returns the response.

    Args:
        listen: address to listen on, as `host:port`; port 0 picks a free port. None opens no port.
        session_limits: the limits reported to clients until the log sets others.
        addresses: the members' known client addresses, for redirecting clients to the leader. May change at any time.
        facts: returns extra JSON fields for `status`.
        set_log_level: sets the log level, unless passed None, and returns the current level. None without a daemon.
        dump: returns the daemon's debug dump as JSON bytes. None without a daemon.
        tracing: the node's tracing, or None.
        relay: passes on the writes of clients that cannot be redirected to the leader. None always redirects.

    Raises:
        InvalidAddress: `listen` is invalid.
    """

    def __init__(
        self,
        network: Network,
        member: str,
        listen: str | None,
        limits: ClientLimits,
        session_limits: SessionLimits,
        addresses: Mapping[str, str] | None = None,
        *,
        facts: Callable[[], dict[str, Any]] = dict,
        set_log_level: Callable[[str | None], str] | None = None,
        dump: Callable[[], bytes] | None = None,
        tracing: MemberTracing | None = None,
        relay: Relay | None = None,
    ) -> None:
        self.facts = facts
        self.set_log_level = set_log_level
        self.dump = dump
        self.tracing = tracing
        self.relay = relay
        self._forward: Forward | None = None  # from `relay`, for the current frame
        self._is_released = False
        self._context: TraceContext | None = None  # trace context of the next request in the frame
        self._drawn: set[int] = set()  # requests in that frame sampled by this node, not by their client
        self._network = network
        self._now_s = network.loop.now_s
        self._member = member
        self._listen = None if listen is None else Address.parse(listen)
        self._limits = limits
        self._session_limits = session_limits
        self._addresses: Mapping[str, str] = {} if addresses is None else addresses
        self._reader = RowReader(limits.frame_bytes, limits.frame_requests)
        self._packer = RowPacker()
        self._listener: ClientListener | None = None
        self._actor: NodeActor | None = None
        self._machine: StateMachine | None = None
        self.translator = Translator(result_codec.encode)
        self._draining = False
        self._callers: dict[ConnectionId, Caller] = {}
        self._admission = AdmissionControl(limits, network.statistics)
        self._described: dict[int, bytes] = {}  # this loop iteration's encoded node information, by request kind
        self._answered: dict[Caller, None] = {}  # ordered set of clients to flush after this iteration
        self._flush_soon: Any = None
        self._unread = Unread(limits.all_answer_bytes, self._retry_or_forget, self._cut, network.loop)
        self._sweep_alarm = Alarm(SWEEP_S, self._sweep, network.loop)
        self._watches = Watches(limits, network.statistics)
        self._late_alarm = Alarm(LATE_SWEEP_S, self._sweep, network.loop)
        self._sessions = SessionShares()
        self._backups = Backups(member)
        self._permissions = Permissions(member, self._addresses, network.statistics)
        self._management: Management | None = None
        self._service: Callable[[], str] | None = None

    @property
    def address(self) -> str:
        """The bound address, with the actual port. Valid after `listen`."""
        assert self._listener is not None, "the port is not open"
        return str(self._listener.address)

    @property
    def frame_bytes(self) -> int:
        """The size of the largest frame that the port accepts."""
        return self._limits.frame_bytes

    @property
    def connections(self) -> int:
        """The number of open client connections."""
        return 0 if self._listener is None else self._listener.connections

    @property
    def requests(self) -> int:
        """The number of pending requests."""
        return self._admission.requests.total

    @property
    def watches(self) -> int:
        """The number of pending requests that are watches."""
        return len(self._watches)

    def listen(self) -> None:
        """Open the port. Does nothing if it is open.

        Raises:
            InsecureBind: there are no keys, and other machines could reach the port.
            CannotListen: the port is in use.
        """
        self._is_released = False
        if self._listener is None and self._listen is not None:
            self._network.check_bind(self._listen)
            limits = self._limits
            self._listener = ClientListener(
                self._network, self._listen, limits.frame_bytes, limits.connections, self._receive
            )

    def open(
        self,
        actor: NodeActor,
        machine: StateMachine | None,
        *,
        facts: Callable[[], dict[str, Any]] | None = None,
        set_log_level: Callable[[str | None], str] | None = None,
        dump: Callable[[], bytes] | None = None,
        relay: Relay | None = None,
        manage: Manage | None = None,
        service: Callable[[], str] | None = None,
    ) -> None:
        """Send requests to a node from now on; opens the port like `listen`.

        Args:
            machine: the node's state machine, whose `encode_result` encodes results; None for a witness.
            facts, set_log_level, dump, relay: replace the constructor's, for parts that are built around the node.
            manage: answers `MANAGE`; None refuses that.
            service: returns the DNS name by which the member finds the other replicas, or "".
        """
        self.listen()
        self.facts = facts or self.facts
        self.set_log_level = set_log_level or self.set_log_level
        self.dump = dump or self.dump
        self.relay = relay or self.relay
        self._management = None if manage is None else Management(self._network.loop, manage)
        self._service = service
        self._actor = actor
        self._machine = machine
        self.translator = Translator(Capabilities(machine).encode_result)
        self._draining = False
        security, revocations = self._network.security, actor.revocations
        if security is not None and security.verifier is not None and revocations is not None:
            security.verifier.revoked = revocations
            revocations.on_revoked = self.keys_changed

    def serve(
        self,
        connection: str,
        member: str,
        frame: bytes,
        send: Send,
        is_joining: bool = False,
        forward: Forward | None = None,
    ) -> None:
        """Serve a frame of requests from a sender with a member's key, which may do everything that an admin may.

        Requests that the sender passes on for a client have only that client's rights and shares.

        Args:
            connection: identifies the sequence in which the requests are numbered.
            send: sends a frame of answers back.
            is_joining: whether the sender is not a member yet, so that it may only ask to be added.
            forward: passes writes on to the leader. None for a member's requests, which could go in circles.
        """
        try:
            cluster, requests = self._requests_in(frame)
            take_preface(requests, FORWARD)  # `forward` decides that here
            grant = take_grant(requests)
            error = screen_outsider(requests, member, self._actor) if is_joining else screen_revoked(grant, self._actor)
            credential = "" if grant is None else grant.name
            caller = self._callers.get(connection) or self._new_caller(connection, send, credential=credential)
        except Refusal as refusal:
            self._network.statistics.refuse(refusal.reason, refusal.detail, member)
            return
        if error is not None:
            self._answer_error(caller, [request.number for request in requests], error)
            return
        self._forward = forward
        self._serve(caller, grant, cluster, requests, len(frame), lambda: member)

    def drain(self, timeout: float) -> bool:
        """Refuse new requests, and wait up to `timeout` seconds for the pending ones to be answered.

        New requests are redirected to another node.

        Returns:
            Whether all pending requests were answered.
        """
        return run(self.drained(timeout))

    async def drained(self, timeout: float) -> bool:
        """Like `drain`, on any loop."""
        self._draining = True
        for pending in self._watches.all():
            self._stop(pending, NodeStopped(self._member))
        until_s = self._now_s() + timeout
        while self._callers and self._now_s() < until_s:
            await self._network.loop.sleep(RETRY_S)
        return not self._callers

    def status(self) -> dict[str, Any]:
        """Return the node's status (see `node_info.report`) merged with `facts`, as a JSON object."""
        status = {"id": self._member, "role": "down"} if self._actor is None else status_of(self._actor)
        return {**status, "client_address": self._addresses.get(self._member), **self.facts()}

    def load(self) -> dict[str, int]:
        """Return the counts of pending work, as a JSON object."""
        return {
            "clients": len(self._callers),
            "requests": self._admission.requests.total,
            "request_bytes": self._admission.bytes.total,
            "watches": len(self._watches),
        }

    def keys_changed(self) -> None:
        """Disconnect clients whose keys were removed. Call after reloading the allow-list."""
        if self._listener is not None:
            self._listener.keys_changed()

    def close(self) -> None:
        """Stop forwarding to the node; the port stays open for the next `open`. Idempotent."""
        self._actor = None

    def release(self) -> None:
        """Close the port, and forget all clients."""
        self.close()
        self._is_released = True
        if self._flush_soon is not None:
            self._flush_soon()
            self._flush_soon = None
        self._sweep_alarm.cancel()
        self._late_alarm.cancel()
        self._watches.clear()
        self._backups.clear()
        if self._management is not None:
            self._management.clear()
        self._callers.clear()
        self._answered.clear()
        self._unread.clear()
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    # Requests

    def _receive(self, connection: bytes, frame: zmq.Frame) -> None:
        statistics = self._network.statistics
        try:
            security = self._network.security
            grant = None if security is None else security.granted(frame, READER)
            cluster, requests = self._requests_in(frame)
            assert self._listener is not None
            caller = self._callers.get(connection)
            credential = "" if grant is None else grant.name
            caller = caller or self._new_caller(connection, self._listener.send, descriptor_of(frame), credential)
        except Refusal as refusal:
            statistics.refuse(refusal.reason, refusal.detail, source_of(frame))
            return
        unreached = take_preface(requests, FORWARD)
        statistics.count_received(len(frame), len(requests))
        has_writes = any(request.kind in LEADER_KINDS for request in requests)
        self._forward = self.relay(describe(grant), unreached) if has_writes and self.relay is not None else None
        self._serve(caller, grant, cluster, requests, len(frame), partial(source_of, frame))

    def _serve(
        self,
        caller: Caller,
        grant: Grant | None,
        cluster: int,
        requests: list[Request],
        size: int,
        source: Callable[[], str],
    ) -> None:
        statistics = self._network.statistics
        statistics.client_requests += len(requests)
        own = self._cluster
        if cluster and own and cluster != own:
            statistics.refuse(CLUSTER, f"{cluster:x}, this is {own:x}", source())
            self._answer_error(caller, [0], AnotherCluster())
            return
        now_s = self._now_s()
        has_capacity = self._admission.has_capacity(caller, len(requests), size)
        messages: list[Any] = []
        budget = result_codec.Budget(self._limits.frame_values)
        budget.spend(REQUEST_VALUES * (len(requests) - 1))
        self._context = None
        self._drawn = set() if self.tracing is None else self.tracing.draw(request.number for request in requests)
        try:
            for kind, group in self._groups(requests):
                together = list(group) if kind and has_capacity and self._forward is None else []
                if together and self._may_begin(caller, together) and may_batch(kind, grant, self._actor):
                    with suppress(RaftError):  # fall back to one request at a time
                        messages.append(self._batch_message(caller, kind, together, now_s, budget))
                        continue
                for request in together or group:
                    try:
                        if request.kind in _IMMEDIATE_KINDS:
                            self._permissions.check(request, grant, self._actor)
                            self._put(messages)  # this request may refer to a collected one
                            self._answer_at_once(caller, request)
                        elif request.kind in _OUT_OF_BAND_KINDS:
                            self._permissions.check(request, grant, self._actor)
                            if request.kind in _OF_BACKUP:
                                self._back_up(caller, request, now_s)
                            elif request.kind == MANAGE:
                                self._manage(caller, request, now_s)
                            else:
                                self._answer(
                                    caller, [Answer(request.number, DONE, self._answer_daemon_request(request))]
                                )
                        elif message := self._message(caller, request, grant, now_s, has_capacity, budget):
                            messages.append(message)
                    except Refusal as refusal:
                        statistics.refuse(refusal.reason, refusal.detail, source())
                    except RaftError as error:
                        self._answer_error(caller, [request.number], error)
        finally:
            self._put(messages)  # these requests already count as pending
            self._sweep_alarm.set()
            if caller.idle:
                self._flush_later(caller)  # `drain` would wait for the sweep, since some requests get no answer

    def _groups(self, requests: list[Request]) -> Iterable[tuple[int, Iterable[Request]]]:
        """Group consecutive requests by `_batchable_kind`. A pipeline's frame of commands is checked in bulk."""
        if len(requests) > 1 and not self._drawn:
            kinds, _, _, arguments = zip(*requests, strict=True)
            if set(kinds) == {PROPOSE} and all(map(BATCHABLE_COMMAND.fullmatch, arguments)):
                return [(PROPOSE, requests)]
        # `groupby` is lazy, so a preceding `CONTEXT` is handled before a request's key is computed.
        return groupby(requests, self._batchable_kind)

    def _batchable_kind(self, request: Request) -> int:
        """Return a request's kind if consecutive requests of this kind can be batched, else 0.

        Linearizable reads can be batched, and so can small untraced commands in a session.
        """
        kind, number, _, argument = request
        if kind == PROPOSE:
            assert type(argument) is bytes
            is_traced = self._context is not None or number in self._drawn
            return PROPOSE if not is_traced and BATCHABLE_COMMAND.fullmatch(argument) else 0
        return kind if kind in (READ, READ_LEASE) else 0

    def _may_begin(self, caller: Caller, requests: list[Request]) -> bool:
        """Whether a batch may begin: the node accepts requests, and none of these request numbers is in use."""
        numbers = {request.number for request in requests}
        return (
            self._actor is not None
            and not self._draining
            and len(numbers) == len(requests)
            and numbers.isdisjoint(caller.pending)
        )

    def _batch_message(
        self, caller: Caller, kind: int, requests: list[Request], now_s: float, budget: result_codec.Budget
    ) -> ProposeAll | ReadAll:
        """Register requests of one kind, and return a single message that carries them all to the node.

        Raises:
            RaftError: one of the requests is refused, so none is registered.
        """
        _, numbers, patiences_ms, arguments = zip(*requests, strict=True)
        queries = [] if kind == PROPOSE else queries_in(arguments, budget)
        encode: Encode = of_reply if kind == PROPOSE else of_encoded
        size, until_s = sum(map(len, arguments)), now_s + max(patiences_ms) / 1000
        self._context = None  # the context belonged to the first request
        pending = Pending(caller, numbers, kind != PROPOSE, encode, size, until_s)
        self._admission.begin(pending)
        reply = partial(self._on_replies, pending)
        if kind == PROPOSE:
            return ProposeAll(arguments, reply)
        return ReadAll(queries, CONSISTENCIES[kind], reply, partial(self._encode_read, caller))

    def _encode_read(self, caller: Caller, result: Any) -> bytes:
        """Encode a read's result; runs as part of the read, so that encoding counts against the batch's time budget."""
        if caller.room_bytes <= 0:
            self._network.statistics.dropped[SLOW_CLIENT] += 1
            raise ReadFailed(UNREAD)
        return self.translator.encode(result)

    def _requests_in(self, frame: zmq.Frame | bytes) -> tuple[int, list[Request]]:
        """Return the cluster id in a frame, and the frame's requests."""
        if len(frame) > self._limits.frame_bytes:
            raise Refusal(TOO_LARGE, f"{len(frame)} bytes, at most {self._limits.frame_bytes}")
        cluster, body = split(frame if isinstance(frame, bytes) else frame.bytes, REQUESTS)
        return cluster, self._reader.requests(body)

    def _new_caller(self, connection: ConnectionId, send: Send, descriptor: int = -1, credential: str = "") -> Caller:
        if len(self._callers) >= self._limits.clients:
            raise Refusal(TOO_MANY_CLIENTS, f"{self._limits.clients} clients already have pending requests")
        caller = Caller(
            connection, send, self._packer, self._network.statistics, self._limits.answer_bytes, descriptor, credential
        )
        self._callers[connection] = caller
        return caller

    def _answer_at_once(self, caller: Caller, request: Request) -> None:
        """Answer a request that the client port can handle without the node."""
        kind, number, _, argument = request
        if kind == HELLO:
            self._answer(caller, [Answer(number, DONE, self._once(HELLO, self.hello))])
        elif kind == STATUS:
            self._answer(caller, [Answer(number, DONE, self._once(STATUS, self.status))])
        elif kind == LEAVE and self._forward is not None:
            self._forward(farewell(request))
        elif kind == LEAVE:
            self._put([] if self._actor is None else [farewell(request)])
        elif kind == CONTEXT:
            assert type(argument) is bytes
            self._context = TraceContext.decode(argument)
            self._network.statistics.client_requests -= 1  # a context counts as part of the next request
        else:
            assert kind == UNWATCH and type(argument) is int
            unwanted = caller.pending.get(argument)
            if unwanted is not None and unwanted in self._watches:
                self._watches.stop(unwanted)
                self._end(unwanted, unwanted.numbers)

    def _answer_daemon_request(self, request: Request) -> bytes:
        """Answer a request that is meant for the daemon, not the node or the port.

        Raises:
            NotUnderstood: there is no daemon.
            NotAnswerable: the log level is unknown.
        """
        if request.kind == DUMP and self.dump is not None:
            return self._once(DUMP, self.dump)
        if request.kind == LOG_LEVEL and self.set_log_level is not None:
            assert request.argument is None or type(request.argument) is str
            return result_codec.encode(self.set_log_level(request.argument))
        raise NotUnderstood(self._member, request.kind)

    def _back_up(self, caller: Caller, request: Request, now_s: float) -> None:
        """Start a backup for a client, or send the backup's next chunk.

        Raises:
            RaftError: the request is refused.
        """
        kind, number, grace_ms, _ = request
        machine = self._machine
        if self._actor is None or self._draining:
            raise NodeStopped(self._member)
        if machine is not None and Capabilities(machine).snapshots is None:
            raise TakesNoSnapshots(type(machine).__name__)
        if number in caller.pending:
            raise Refusal(MALFORMED, "another pending request has the same id")
        self._admission.check(caller, 0)
        pending = Pending(caller, [number], True, self.translator.encoder(request), 0, now_s + grace_ms / 1000)
        reply = partial(self._on_reply, pending)
        if kind == BACKUP:
            backup = self._backups.begin(caller.connection, reply)
            self._admission.begin(pending)
            self._put([backup])
        else:
            self._admission.begin(pending)
            self._backups.read(caller.connection, reply)

    def _manage(self, caller: Caller, request: Request, now_s: float) -> None:
        """Pass a request to this member's management, whether or not it has a cluster; raise to refuse it."""
        kind, number, grace_ms, argument = request
        assert type(argument) is bytes
        if self._management is None:
            raise NotUnderstood(self._member, kind)
        if number in caller.pending:
            raise Refusal(MALFORMED, "another pending request has the same id")
        self._admission.check(caller, len(argument))
        pending = Pending(caller, [number], False, _of_bytes, len(argument), now_s + grace_ms / 1000)
        self._admission.begin(pending)
        self._management.begin(argument, partial(self._on_reply, pending))

    def _message(
        self,
        caller: Caller,
        request: Request,
        grant: Grant | None,
        now_s: float,
        has_capacity: bool,
        budget: result_codec.Budget,
    ) -> Any:
        """Register a request, and return the message for the node, or None if it needs none; raise to refuse it."""
        kind, number, grace_ms, argument = request
        context, self._context = self._context, None
        self._permissions.check(request, grant, self._actor)
        if kind != PROPOSE and (kind in PREFACES or not request.is_known):
            self._network.statistics.refuse(MESSAGE_KIND, repr(kind), "a client")
            raise NotUnderstood(self._member, kind)
        actor = self._actor
        if actor is None or self._draining:
            raise NodeStopped(self._member)
        if number in caller.pending:
            raise Refusal(MALFORMED, "another pending request has the same id")
        if kind == WATCH:
            self._watches.check(caller, None if is_store_query(argument) else self._machine)
            grace_ms = min(grace_ms, MAX_WATCH_MS)
        size = len(argument) if isinstance(argument, (bytes, str)) else 0
        if not has_capacity:
            self._admission.check(caller, size)
        is_read = kind in CONSISTENCIES or kind == WATCH
        forward = self._forward if kind in LEADER_KINDS else None
        encode = of_reply if kind == PROPOSE and forward is not None else self.translator.encoder(request)
        pending = Pending(caller, [number], is_read, encode, size, now_s + grace_ms / 1000)
        message = message_of(request, partial(self._on_reply, pending), actor, budget)
        if kind == WATCH:
            self._watches.begin(pending, actor, message)
        elif kind == PROPOSE and caller.credential:
            refusal = self._sessions.refusal(caller.credential, message.data, actor, self.requests, now_s)
            if refusal is not None:
                self._answer(caller, [of_reply(number, refusal)])
                return None
        self._admission.begin(pending)
        if forward is not None:
            pass_on(forward, message, context)
            return None
        if self.tracing is not None and kind == PROPOSE and (context is not None or number in self._drawn):
            self.tracing.trace(message, context)
        return message

    def _put(self, messages: list[Any]) -> None:
        if messages:
            assert self._actor is not None, "messages exist only while there is a node"
            try:
                self._actor.tell_all(messages)
            except ActorDeadError:
                for message in messages:
                    message.reply(NodeStopped(self._member), None)
            messages.clear()

    # Answers

    def _on_reply(self, pending: Pending, error: Exception | None, result: Any) -> None:
        """Answer a single request when the node replies."""
        self._on_replies(pending, error, [result])

    def _on_replies(
        self,
        pending: Pending,
        error: Exception | None,
        results: list[Any] | None,
        start: int = 0,
        stop: int | None = None,
    ) -> None:
        """Answer requests when the node replies. Runs inside the node's batch, so it must not block or raise."""
        caller, numbers = pending.caller, pending.numbers[start:stop]
        statistics = self._network.statistics
        if not pending.left:
            statistics.dropped[TOO_LATE] += len(numbers)
            return
        self._end(pending, numbers)
        if isinstance(error, NotLeader) and not isinstance(error, MemberRemoved):
            error = NotLeader(error.leader, self._addresses.get(error.leader or ""))
        if error is not None:
            self._answer_error(caller, numbers, error, not caller.pending)
            return
        assert results is not None
        encode, room_bytes = pending.encode, caller.room_bytes
        answers: list[Answer] = []
        for number, result in zip(numbers, results, strict=True):
            if room_bytes <= 0:
                # Skip encoding: a request of a few bytes may have an answer of megabytes.
                statistics.dropped[SLOW_CLIENT] += len(numbers) - len(answers)
                error = ReadFailed(UNREAD) if pending.is_read else OutcomeUnknown(UNREAD)
                self._answer_error(caller, numbers[len(answers) :], error)
                break
            try:
                answer = encode(number, result)
            except Exception as problem:  # a state machine may raise anything for a result that it cannot encode
                answer = self._not_answerable(number, problem)
            answers.append(answer)
            if type(answer.value) is bytes:
                room_bytes -= len(answer.value)
        self._answer(caller, answers, not caller.pending)

    def _not_answerable(self, number: int, problem: Exception) -> Answer:
        error = NotAnswerable(f"{type(problem).__name__}: {text_of(problem)}")
        self._network.statistics.count_error(error)
        return of_error(number, error)

    def _stop(self, pending: Pending, error: RaftError | None) -> None:
        """Cancel a watch that has seen no change, and answer its client."""
        self._watches.stop(pending)
        self._on_reply(pending, error, None)

    def _end(self, pending: Pending, numbers: Sequence[int]) -> None:
        self._admission.end(pending, numbers)
        if pending.is_read:
            self._watches.forget(pending)

    def _answer_error(self, caller: Caller, numbers: Sequence[int], error: Exception, is_last: bool = False) -> None:
        for _ in numbers:
            self._network.statistics.count_error(error)
        self._answer(caller, [of_error(number, error) for number in numbers], is_last)

    def _answer(self, caller: Caller, answers: list[Answer], is_last: bool = False) -> None:
        if self._is_released:
            return
        if caller.answer(answers) or is_last:
            # Flush early: either the batch is full, or no other answer could be added to it.
            caller.flush(self._cluster, self._now_s())
        self._flush_later(caller)

    def _flush_later(self, caller: Caller) -> None:
        """Send a client's answers after this loop iteration, and forget it if it is idle by then."""
        self._answered[caller] = None
        if self._flush_soon is None:
            self._flush_soon = self._network.loop.call_soon(self._flush)

    def _once(self, kind: int, describe: Callable[[], Any]) -> bytes:
        """Return encoded node information, cached for one loop iteration because clients may poll at any rate."""
        encoded = self._described.get(kind)
        if encoded is None:
            encoded = self._described[kind] = result_codec.encode(describe())
        return encoded

    def _flush(self) -> None:
        self._flush_soon = None
        self._described.clear()
        answered, self._answered = self._answered, {}
        cluster, now_s = self._cluster, self._now_s()
        for caller in answered:
            caller.flush(cluster, now_s)
            self._retry_or_forget(caller)

    def _retry_or_forget(self, caller: Caller) -> None:
        """Schedule a retry for a client that is not reading, or forget an idle client."""
        if caller.queued_bytes:
            self._unread.add(caller)
        elif caller.idle and self._callers.get(caller.connection) is caller:  # its connection may have a newer one
            del self._callers[caller.connection]

    def _cut(self, caller: Caller, why: str) -> None:
        """Close the connection of a client that is not reading its responses."""
        caller.forget(SLOW_CLIENT)
        if self._listener is not None:
            self._listener.cut(caller.descriptor, DEAF, why)

    # Timers

    def _sweep(self) -> None:
        """Forget requests whose clients have timed out. The node may still execute them."""
        now_s = self._now_s()
        for caller in list(self._callers.values()):
            for pending in [each for each in dict.fromkeys(caller.pending.values()) if each.until_s < now_s]:
                if pending in self._watches:
                    self._stop(pending, None)
                else:
                    self._end(pending, [number for number in pending.numbers if caller.pending.get(number) is pending])
            self._retry_or_forget(caller)
        if self._admission.requests.total > len(self._watches):
            self._sweep_alarm.set()
        elif self._callers:
            self._late_alarm.set()  # watches need no frequent checks

    # Information for clients

    @property
    def _cluster(self) -> int:
        return 0 if self._actor is None else self._actor.root

    def hello(self) -> dict[str, Any]:
        """Return the answer to `HELLO`."""
        actor = self._actor
        leader = None if actor is None or self._draining else actor.leader
        if leader is not None and self.relay is not None and self.relay("", "") is not None:
            leader = self._member  # clients take this to mean: send your writes here
        limits = (None if actor is None else actor.session_limits) or self._session_limits
        about = greeting(self._member, leader, self._machine, limits, self._limits.frame_bytes)
        if self._service is not None:
            about["service"] = self._service()
        if actor is not None:
            forwards = self.relay is not None and self._machine is not None  # a client's reads follow its writes
            about.update(standing(actor), traces=self.tracing is not None, forwards=forwards)
        return {**about, **ways(self._addresses, self._network.security)}


def _of_bytes(number: int, result: bytes) -> Answer:
    return Answer(number, DONE, result_codec.encode(result))
