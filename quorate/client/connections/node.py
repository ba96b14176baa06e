"""A client's connection to one node."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import repeat
from operator import attrgetter
from typing import Any, Protocol

from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.loop import Stop
from quorate.actors.tracing.context import current
from quorate.client.links import ANSWER_S
from quorate.client.read_attempts import MAX_READ_S, report_overdue
from quorate.raft.driver.blocking_queries import StopWaiting, WaitFor
from quorate.raft.driver.requests import (
    LEASE,
    LINEARIZABLE,
    STALE,
    Backup,
    ChangeMembership,
    Propose,
    Read,
    TransferLeadership,
)
from quorate.raft.errors import EntryTooLarge, OutcomeUnknown, RaftError, ReadFailed
from quorate.raft.features import BASE_LEVEL, MIN_LEVEL
from quorate.raft.machines import result_codec
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.side_store import encode_query
from quorate.transport_zmq.errors import UPGRADE_FIRST, AnotherCluster, NotAdmitted, NotConnected
from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.sockets.address import Address, unknown_names
from quorate.transport_zmq.sockets.channel import Channel
from quorate.transport_zmq.sockets.client_connection import ANSWER_BYTES, ClientConnection
from quorate.transport_zmq.sockets.connection import Connection, Route
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.optional_keys import OptionalKeysChannel
from quorate.transport_zmq.wire.client_answers import encode_changes, error_in, reply_in, value_in
from quorate.transport_zmq.wire.client_codec import (
    ANSWERS,
    BACKUP,
    CHANGE,
    CONTEXT,
    DUMP,
    FORWARD,
    HELLO,
    LEAVE,
    LOG_LEVEL,
    MANAGE,
    PIECE,
    PROPOSE,
    READ,
    READ_LEASE,
    READ_STALE,
    REQUESTS,
    STATUS,
    TRANSFER,
    UNWATCH,
    WATCH,
    RowPacker,
    RowReader,
    frame_of,
    split,
)
from quorate.transport_zmq.wire.rows import BATCH_ITEMS, FULL_BYTES, OVERHEAD_BYTES

LONG_S = 3600.0  # timeout for requests that may take a long time
BACKUP_S = 60.0  # timeout for copying a large state, and for each chunk on a slow connection
WAIT_S = 60.0  # duration of a blocking query; if nothing changes by then, the node responds and the client asks again
SLACK_S = 10.0  # extra time for that response to arrive
LINGER_MS = 100  # time allowed for sending the last message after `close`
AVOID_S = 1.0  # how long an unresponsive node is avoided, unless it sends something
CHECK_INTERVAL_S = 0.25  # interval between checks for overdue responses

Reply = Callable[[Exception | None, Any], None]
Argument = bytes | str | None

_KINDS = {LINEARIZABLE: READ, LEASE: READ_LEASE, STALE: READ_STALE}
_QUERIES = (READ, READ_LEASE, READ_STALE)
_READS = (*_QUERIES, WATCH)
_OF_NODE = (HELLO, STATUS, LOG_LEVEL, DUMP, MANAGE)  # a response does not prove that the node serves its cluster
_DATA, _REPLY = attrgetter("data"), attrgetter("reply")
_PLAIN = plain(b"")  # first byte of a sessionless command, which is never resent and so gets a long timeout


@dataclass(frozen=True)
class About:
    """What a node reports about itself when a client connects.

    Attributes:
        member: the node's id.
        machine: the class name of its state machine; None if it has none, or is down.
        window, timeout_ms: as in `SessionLimits`.
        frame_bytes: the size of the largest frame that it accepts.
        leader: the id of the leader, as far as it knows, or None.
        addresses: the client addresses of members, by id, as far as it knows.
        keys: the public keys that each member may have, by id; empty without CURVE.
        is_store: whether its state machine is the key-value store.
        feature_level: the feature level of the cluster, as far as it knows. After a start without a snapshot, it is
            1 until the node has applied its log again.
        traces: whether the node wants each command's trace context.
        machine_name: the name that all versions of its state machine share; empty if there is none.
        members: the ids in its configuration; empty if it has none.
        commit_index: its commit index, which shows how recent `members` is.
        shared_keys: the members' public key under each secret that the node accepts; empty without a shared secret.
        is_typed: whether its state machine is a typed machine, which can describe itself.
        may_be_store: whether it has applied too little to know if the cluster has added its typed machine.
        forwards: whether it passes writes on to the leader if the client asks for that.
    """

    member: str
    machine: str | None
    window: int
    timeout_ms: int
    frame_bytes: int
    leader: str | None
    addresses: dict[str, str]
    keys: dict[str, list[str]]
    is_store: bool
    feature_level: int = BASE_LEVEL
    traces: bool = False
    machine_name: str = ""
    members: Sequence[str] = ()
    commit_index: int = 0
    shared_keys: Sequence[str] = ()
    is_typed: bool = False
    may_be_store: bool = False
    forwards: bool = False

    @classmethod
    def of(cls, told: dict[str, Any]) -> About:
        """Read an answer to `HELLO`, ignoring unknown fields; raise `TypeError` if a required one is missing."""
        return cls(**{name: told[name] for name in cls.__dataclass_fields__ if name in told})


class TakeCopy(Backup):
    """Starts a backup. Only the connection that sends this request can fetch the copy, so it sets `connection`."""

    connection: NodeConnection | None = None


class ReadPiece:
    """Requests the next chunk of this connection's backup; `reply(error, result)` is called once."""

    __slots__ = ("reply",)

    def __init__(self, reply: Reply) -> None:
        self.reply = reply


class Carrier(Protocol):
    """What a `NodeConnection` needs from its `Channel`, which documents these members."""

    unresolved: list[str]

    @property
    def connected(self) -> bool: ...

    @property
    def carries_bulk(self) -> bool: ...

    def send(self, frame: bytes) -> bool: ...

    def reconsider(self) -> None: ...

    def close(self, linger_ms: int = 0) -> None: ...


_Pending = tuple[int, Reply, float]
"""A pending request: its kind, the function to call with the answer, and the time by which it is due."""


class NodeConnection:
    """Maintains the connection to one node, sends requests and receives responses.

    Requests from the same loop iteration share a frame, up to a size and count limit. After a frame with a single
    response, though, the next request is sent immediately, since the caller is probably making one call at a time.

    Args:
        network: the client's network.
        address: the node's client address.
        server_keys: the public keys that the node may have; empty without CURVE. A token supplies its own.
        cluster: called with the cluster id that the node reports (0 for none), and whether this node has served the
            client or follows a leader. Returns the client's cluster id; raises `AnotherCluster` if they differ.
        on_change: called when the node becomes ready, or disconnects.
        is_discovered: whether the address came from another node, and not from the user.

    Attributes:
        address: the node's client address.
        endpoint: the address as text.
        about: what the node has reported about itself; None until it is ready.
        member: the node's id; None while unknown.
        cluster: the cluster id in the node's last accepted frame; 0 if it has none.
        refusal: the error if the node refuses this client; None otherwise, or if that is not known.
        is_elsewhere: whether the node has reported, on the current connection, that it belongs to another cluster.
        carries_backup: whether a backup is being downloaded, even if no chunk is requested at the moment.
        forwards_to: the leader to which the node is asked to pass writes on; None to be redirected instead.
    """

    def __init__(
        self,
        network: Network,
        address: Address,
        server_keys: list[str],
        cluster: Callable[[int, bool], int],
        on_change: Callable[[], None],
        *,
        is_discovered: bool = False,
    ) -> None:
        self.address = address
        self.is_discovered = is_discovered
        self.cluster = 0
        self.endpoint = str(address)
        self.about: About | None = None
        self.member: str | None = None
        self.refusal: NotAdmitted | None = None
        self.is_elsewhere = False
        self.carries_backup = False
        self.forwards_to: str | None = None
        self._network = network
        self._now_s = network.loop.now_s
        self._cluster = cluster
        self._on_change = on_change
        self._packer = RowPacker()
        self._reader = RowReader(ANSWER_BYTES)
        self._pending: dict[int, _Pending] = {}
        self._last = 0  # id of the last request
        self._answered: dict[int, int] = {}  # by kind, the id of the request that was answered last
        self._pieces: list[bytes] = []  # encoded requests that have not been sent yet
        self._pieces_bytes = 0
        self._flush_soon: Stop | None = None
        self._is_alone = False  # whether the last frame held a single response, which suggests a sequential caller
        self._greeted = False  # whether a hello is pending
        self._is_routine = False  # whether that hello only refreshes the member list
        self._candidate = 0  # the node's cluster id, until the client has adopted one
        self._linger_ms = 0
        self._problem = "no connection"
        self._avoid_until_s = 0.0
        self._bulk_s = 0.0  # when large frames were last in transit
        self._alarm = Alarm(CHECK_INTERVAL_S, self._check_pending, network.loop)
        self._late_alarm = Alarm(WAIT_S, self._check_pending, network.loop)
        self._keys: list[str | None] = [*server_keys] if server_keys else [None]
        self._token = None if network.security is None else network.security.token
        self._channel = self._open_channel()

    @property
    def name(self) -> str:
        """The id of the node, or its address while the id is not known."""
        return self.endpoint if self.member is None else self.member

    @property
    def problem(self) -> str | None:
        """Why the node is not ready for requests; None if it is ready."""
        if self.about is None:
            return unknown_names(self._channel.unresolved) or self._problem
        until_s = self._avoid_until_s
        return "it does not answer" if until_s and self._now_s() < until_s else None

    @property
    def is_trusted(self) -> bool:
        """Whether the node may get requests. A discovered node without a cluster id could belong to any cluster."""
        return bool(self.cluster) or not self.is_discovered

    @property
    def is_healthy(self) -> bool:
        """Whether the node is ready and, by its last report, is a member that follows a leader."""
        about = self.about
        if about is None or about.leader is None or about.machine is None or not self._can_be_asked:
            return False
        return not about.members or about.member in about.members

    @property
    def is_busy(self) -> bool:
        """Whether a request other than a hello is pending, or a backup is in progress."""
        return self.carries_backup or any(kind != HELLO for kind, _, _ in self._pending.values())

    def accepts_any(self, keys: list[str]) -> bool:
        """Whether the node may have one of these public keys; always true without CURVE."""
        return self._keys == [None] or any(key in self._keys for key in keys)

    def ask(self, message: Any) -> None:
        """Send a `raft.driver.requests` message to the node. Its `reply` is called once, with the error or result.

        The result of a read is bytes.
        """
        if isinstance(message, StopWaiting):
            self._stop_waiting(message)
        elif not self._can_be_asked:
            message.reply(NotConnected(self.name, self.problem or "it has not joined the cluster"), None)
        elif self._is_too_early(message):
            problem = f"it has not reached feature level {MIN_LEVEL}; {UPGRADE_FIRST}"
            message.reply(NotConnected(self.name, problem), None)
        else:
            if isinstance(message, TakeCopy):
                message.connection = self
            self._request([message])
            self._flush_later()

    def start(self, messages: Sequence[Any]) -> bool:
        """Send messages if the node is ready, and return True; otherwise do nothing, and return False.

        Multiple messages are flushed immediately; so is a single message, unless more are likely to follow.

        Args:
            messages: one or more `raft.driver.requests` messages: either commands in a session, or reads of the same
                consistency.
        """
        if not self._can_be_asked or self._is_too_early(messages[0]):
            return False
        self._request(messages)
        if len(messages) > 1 or (self._is_alone and len(self._pending) == 1):
            self._send_pieces()
        else:
            self._flush_later()
        return True

    def ask_local(self, kind: int, argument: str | None, reply: Reply) -> None:
        """Send a node-local request: `STATUS`, `LOG_LEVEL` or `DUMP`."""
        problem = self.problem
        if problem is not None:
            reply(NotConnected(self.name, problem), None)
        else:
            self._ask(kind, [argument], ANSWER_S, [reply])
            self._flush_later()

    def greet(self, *, is_routine: bool = False) -> None:
        """Send another hello. When the response arrives, `about` is updated and `on_change` is called.

        Args:
            is_routine: do not avoid the node if the hello times out. No call waits for the response, so a blocking
                client may stop running its loop before it arrives.
        """
        if self._channel.connected and not self._greeted:
            self._greeted, self._is_routine = True, is_routine
            self._ask(HELLO, [None], ANSWER_S, [self._on_hello])
            self._flush_later()

    def take_keys(self, keys: list[str]) -> None:
        """Replace this node's accepted public keys with those reported by another node."""
        if keys and keys != self._keys and self._keys != [None]:
            self._keys = [*keys]
            self._channel.reconsider()

    def leave(self, session: int) -> None:
        """Tell the node that a session has ended. Only `close` may follow."""
        if self.about is not None:
            self._add([self._pack(LEAVE, ANSWER_S, session)])
            self._send_pieces()
            self._linger_ms = LINGER_MS

    def close(self, why: str = "the client was closed") -> None:
        """Close the connection. Pending commands end with an unknown outcome."""
        self._alarm.cancel()
        self._late_alarm.cancel()
        self._channel.close(self._linger_ms)
        if self._flush_soon is not None:
            self._flush_soon()
            self._flush_soon = None
        self._lose(why)

    # Requests

    @property
    def _can_be_asked(self) -> bool:
        return self.about is not None and self.is_trusted and not (self._avoid_until_s and self.problem is not None)

    def _is_too_early(self, message: Any) -> bool:
        """Whether this is a command for a leader that has yet to raise the feature level.

        A leader of release 0.4 stops holding commands back if a member fails right after the bootstrap. It would apply
        them by the rules of level 1, which lack most of the store's operations.
        """
        about = self.about
        if about is None or about.feature_level >= MIN_LEVEL or not isinstance(message, Propose):
            return False
        if about.leader == about.member or self.forwards_to is not None:
            return True  # the caller's search for a leader keeps `about` current
        self.greet(is_routine=True)  # it may have been elected since; a new session's first command will know
        return False

    def _request(self, messages: Sequence[Any]) -> None:
        """Send messages, which must all be of one kind."""
        assert self.about is not None
        kind, arguments, timeout_s = _requests(messages)
        largest = self.about.frame_bytes - OVERHEAD_BYTES
        if max(map(len, filter(None, arguments)), default=0) <= largest:
            self._ask(kind, arguments, timeout_s, map(_REPLY, messages))
        elif len(messages) > 1:
            for message in messages:
                self._request([message])
        else:
            messages[0].reply(EntryTooLarge(len(arguments[0] or b""), largest), None)

    def _ask(self, kind: int, arguments: Sequence[Argument], timeout_s: float, replies: Iterable[Reply]) -> None:
        until_s = self._now_s() + timeout_s
        if kind == WATCH:
            until_s += SLACK_S  # the node itself times out the wait
            self._late_alarm.set()
        else:
            self._alarm.set()
        numbers = range(self._last + 1, self._last + 1 + len(arguments))
        self._last = numbers[-1]
        self._pending.update(zip(numbers, zip(repeat(kind), replies, repeat(until_s)), strict=True))
        wanted_s = MAX_READ_S if kind in _QUERIES else timeout_s
        rows = zip(repeat(kind), numbers, repeat(int(wanted_s * 1000)), arguments)
        pieces = list(map(self._packer.pack, rows))
        if kind == PROPOSE and (context := current()) is not None and self.about is not None and self.about.traces:
            pieces[0] = self._pack(CONTEXT, 0.001, context.encode()) + pieces[0]
        self._add(pieces)

    def _pack(self, kind: int, timeout_s: float, argument: bytes | str | int) -> bytes:
        """Encode a request that expects no response."""
        self._last += 1
        return self._packer.pack((kind, self._last, int(timeout_s * 1000), argument))

    def _stop_waiting(self, stop: StopWaiting) -> None:
        """Cancel a blocking query, if it is pending on this node."""
        for number, (_, reply, _) in list(self._pending.items()):
            if reply == stop.wait.reply:
                del self._pending[number]
                self._add([self._pack(UNWATCH, ANSWER_S, number)])
                self._flush_later()
        stop.reply(None, None)

    def _add(self, pieces: list[bytes]) -> None:
        """Append encoded requests to the next frame, flushing the frame first if it is full."""
        size = sum(map(len, pieces))
        if len(pieces) > 1 and (len(pieces) > BATCH_ITEMS or size > FULL_BYTES):
            middle = len(pieces) // 2
            self._add(pieces[:middle])
            self._add(pieces[middle:])
            return
        if len(self._pieces) + len(pieces) > BATCH_ITEMS or self._pieces_bytes + size > FULL_BYTES:
            self._send_pieces()
        self._pieces += pieces
        self._pieces_bytes += size

    def _flush_later(self) -> None:
        """Send the frame in the next loop iteration, with every request added until then."""
        if self._flush_soon is None:
            self._flush_soon = self._network.loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_soon = None
        self._send_pieces()

    def _send_pieces(self) -> None:
        pieces, self._pieces, self._pieces_bytes = self._pieces, [], 0
        if pieces:
            self._channel.send(frame_of(REQUESTS, self._cluster(0, False), self._preface() + pieces))

    def _preface(self) -> list[bytes]:
        """Return what each frame begins with."""
        return [] if self.forwards_to is None else [self._pack(FORWARD, ANSWER_S, self.forwards_to)]

    # Responses

    def _open_channel(self) -> Carrier:
        network = self._network
        arguments = self.address, network.resolve, self._server_keys, self._connect, network.loop
        if self._token is not None and not network.has_credentials and self._keys == [None]:
            if self.address.is_loopback:
                return OptionalKeysChannel(*arguments)
            self._token = None  # elsewhere, the account's secret is only for members that others report with keys
        return Channel(*arguments)

    def _server_keys(self) -> list[str | None]:
        return self._keys if self._token is None else [*self._token.server_keys]

    def _connect(self, route: Route, on_change: Callable[[], None]) -> Connection:
        def changed() -> None:
            on_change()
            self._on_connection()

        return ClientConnection(self._network, route, changed, self._receive, self._on_close, self._refuse)

    def _refuse(self, refusal: NotAdmitted) -> None:
        self.refusal = refusal
        self._problem = str(refusal).partition(": ")[2]
        self._on_change()

    def _on_connection(self) -> None:
        self.is_elsewhere = False
        if self._channel.connected:
            self.refusal = None
        self._lose("it has not reported its id yet" if self._channel.connected else "the connection was lost")
        self.greet()

    def _on_close(self) -> None:
        self._lose("no connection")

    def _receive(self, frame: bytes) -> None:
        try:
            cluster, body = split(frame, ANSWERS)
            self._candidate = 0 if self._cluster(cluster, False) else cluster
            answers = self._reader.answers(body)
        except Refusal as refusal:
            self._network.statistics.refuse(refusal.reason, refusal.detail, str(self.address))
            return
        except RaftError as error:
            self._lose_connection(error)
            return
        self.cluster = cluster
        self._avoid_until_s = 0.0
        self._is_alone = len(answers) == 1
        for answer in answers:
            if answer.number == 0:
                self._lose_connection(error_in(answer))
                break
            asked = self._pending.pop(answer.number, None)
            if asked is None:
                continue
            kind, reply, _ = asked
            self._answered[kind] = answer.number
            try:
                if kind == PROPOSE:
                    result: Any = reply_in(answer)
                else:
                    result = value_in(answer)
                    if kind not in _READS:
                        result = result_codec.decode(result)
            except RaftError as error:
                reply(error, None)
            except ValueError, TypeError:
                reply(_in_doubt_error(kind, f"{self.name} sent an answer that cannot be read"), None)
            else:
                if self._candidate and kind not in _OF_NODE:
                    self._cluster(self._candidate, True)
                reply(None, result)

    def _on_hello(self, error: Exception | None, told: Any) -> None:
        self._greeted = False
        if error is None:
            try:
                self.about = About.of(told)
                self.member = self.about.member
                self.is_elsewhere = False
                if self.about.leader is not None:
                    self._cluster(self._candidate, True)
            except TypeError:
                self._problem = f"it uses another version of the protocol; {UPGRADE_FIRST}"
            self._on_change()

    # Timeouts and lost connections

    def _check_pending(self) -> None:
        """Fail the requests that have timed out, and avoid the node for a while.

        A node that has answered a later request of the same kind is not avoided: it has recovered since.
        While large frames are in transit, requests and responses queue behind them, so the timeouts pause.
        """
        now_s = self._now_s()
        if self._channel.carries_bulk:
            self._bulk_s = now_s
        for number, (kind, reply, due_s) in list(self._pending.items()):
            until_s = max(due_s, self._bulk_s + ANSWER_S)
            if until_s < now_s:
                del self._pending[number]
                if number > self._answered.get(kind, 0) and (kind != HELLO or not self._is_routine):
                    self._avoid_until_s = now_s + AVOID_S
                if kind not in _QUERIES:
                    reply(_in_doubt_error(kind, f"{self.name} did not answer in time"), None)
                elif report_overdue(reply, self.name):
                    self._pending[number] = kind, reply, now_s + ANSWER_S
        if self.about is None:
            self.greet()
        if any(kind != WATCH for kind, _, _ in self._pending.values()):
            self._alarm.set()
        elif self._pending:
            self._late_alarm.set()  # only blocking queries are pending, so infrequent checks are enough

    def _lose_connection(self, error: Exception) -> None:
        is_news = not self.is_elsewhere
        self.is_elsewhere = isinstance(error, AnotherCluster)
        self._lose(str(error))
        if self.is_elsewhere and is_news:
            self._on_change()

    def _lose(self, why: str) -> None:
        """Fail all pending requests, because they will never be answered."""
        self._problem = why
        self._pieces, self._pieces_bytes = [], 0
        asked, self._pending = self._pending, {}
        self._greeted = False
        self.forwards_to = None  # the node may return with an older release
        if self.about is not None:
            self.about = None
            self._on_change()
        for kind, reply, _ in asked.values():
            if reply != self._on_hello:  # a witness's call waits for a hello of its own
                reply(_in_doubt_error(kind, f"{self.name}: {why}"), None)


def _in_doubt_error(kind: int, reason: str) -> RaftError:
    return OutcomeUnknown(reason) if kind in (PROPOSE, CHANGE, TRANSFER) else ReadFailed(reason)


def _requests(messages: Sequence[Any]) -> tuple[int, Sequence[Argument], float]:
    """Return the requests' kind, their arguments, and the response timeout in seconds."""
    message = messages[0]
    if isinstance(message, Propose):
        timeout_s = LONG_S if message.data[:1] == _PLAIN else ANSWER_S
        return PROPOSE, list(map(_DATA, messages)), timeout_s
    if isinstance(message, Read):
        return _KINDS[message.consistency], [encode_query(message.query) for message in messages], ANSWER_S
    if isinstance(message, WaitFor):
        return WATCH, [encode_query(message.query)], WAIT_S
    if isinstance(message, ChangeMembership):
        return CHANGE, [encode_changes(message.changes)], LONG_S
    if isinstance(message, Backup):
        return BACKUP, [None], BACKUP_S
    if isinstance(message, ReadPiece):
        return PIECE, [None], BACKUP_S
    assert isinstance(message, TransferLeadership)
    return TRANSFER, [message.target], LONG_S
