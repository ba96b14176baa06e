"""Client requests between members, over their peer connections (ADR 0021).

Both ends are the client protocol's own: a `NodeConnection` sends requests, and the other member's `ClientPort` serves
them. Only the socket in between is replaced.
"""

from __future__ import annotations

import secrets
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Protocol

from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.signals import NodeSignals
from quorate.client.connections.node import About, Argument, NodeConnection, Reply
from quorate.client.links import ANSWER_S
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.features import MIN_LEVEL
from quorate.raft.membership import Configuration
from quorate.transport_zmq.errors import InvalidAddress
from quorate.transport_zmq.server.client_port import ClientPort
from quorate.transport_zmq.server.guest_port import GuestPort
from quorate.transport_zmq.server.relaying import Forward
from quorate.transport_zmq.sockets.address import Address, is_board
from quorate.transport_zmq.sockets.client_listener import FULL, SENT
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.calls import CALLS, RESULTS, Part
from quorate.transport_zmq.wire.client_codec import CHANGE, ON_BEHALF, PROPOSE, WATCH
from quorate.transport_zmq.wire.frame import Header

from .client_addresses import ClientAddresses
from .ports import Peers

ON_BEHALF_LEVEL = 8  # the first feature level at which every leader knows that request
MAX_IDLE_CLIENTS = 64  # how many keys and tokens keep a connection while they have no pending request


class MemberNode(Protocol):
    """What a process knows of its member's node, whether it runs that or gets reports. `NodeView` documents each."""

    signals: NodeSignals

    @property
    def root(self) -> int: ...

    @property
    def configuration(self) -> Configuration: ...

    @property
    def leader(self) -> str | None: ...

    @property
    def is_removed(self) -> bool: ...

    @property
    def yield_reason(self) -> str: ...

    @property
    def has_state(self) -> bool: ...

    @property
    def own_queries(self) -> list[str]: ...

    @property
    def has_replayed(self) -> bool: ...

    @property
    def current_ms(self) -> int | None: ...

    @property
    def applied_index(self) -> int: ...

    def has_applied(self, index: int) -> bool: ...


class MemberConnections(ABC):
    """Sends a process's requests to the members, including its own.

    Attributes:
        answered_index: a commit index that covers every command that has been answered from outside this process.
        is_closed: whether the member has shut down.
    """

    def __init__(self, network: Network, member: str, frame_bytes: int) -> None:
        self.answered_index = 0
        self.is_closed = False
        self.member = member
        self.network = network
        self.frame_bytes = frame_bytes
        self._connections: dict[tuple[str, str], MemberConnection] = {}  # by member and client
        self._leader: str | None = None
        self._is_removed = False

    @property
    @abstractmethod
    def actor(self) -> MemberNode:
        """The member's node."""

    @abstractmethod
    def route(self, member: str) -> int:
        """Return a number that changes when the underlying connection does; 0 while requests cannot be sent."""

    @abstractmethod
    def is_connected(self, member: str) -> bool: ...

    @abstractmethod
    def address(self, member: str) -> str:
        """Return the address under which a member appears in status reports, or ""."""

    @abstractmethod
    def hello(self) -> dict[str, Any]:
        """Return this member's answer to `HELLO`; empty if it is not known."""

    @abstractmethod
    def send(self, member: str, stream: int, frame: bytes) -> bool:
        """Send a frame of requests, whose answers go to `receive_results`."""

    def receive_results(self, member: str, part: Part) -> None:
        for connection in self._connections.values():
            if connection.stream == part.stream and connection.member == member:
                connection.receive_part(part)
                return

    def connection(self, member: str, client: str = "") -> MemberConnection:
        """Return the connection to a member, which may be this one. It is not necessarily ready.

        Args:
            client: the key or token whose requests it carries, as `ON_BEHALF` names it. Each has a connection of its
                own, so that none can use up the limits of another, or those of this member.
        """
        connection = self._connections.get((member, client))
        if connection is None:
            self._drop_unneeded()  # here, since only a new connection makes the table grow
            connection = MemberConnection(self, member, client)
            self._connections[member, client] = connection
        connection.refresh()
        return connection

    def _drop_unneeded(self) -> None:
        members = self.actor.configuration.members
        idle = [key for key, connection in self._connections.items() if not connection.is_busy]
        has_too_many = len(idle) >= MAX_IDLE_CLIENTS
        for member, client in idle:
            if member not in members or (client and has_too_many):
                self._connections.pop((member, client)).close()

    def follow_role(self) -> None:
        """Stop waiting for a former leader, which may be paused or cut off, so that sessions retry at the new one."""
        leader = self.actor.leader
        if leader != self._leader:
            former = self._leader
            self._leader = leader
            for connection in list(self._connections.values()):
                if connection.member == former and former != self.member:
                    connection.abandon(PROPOSE, f"{former} lost its leadership before it answered")
        was_removed = self._is_removed
        self._is_removed = self.actor.is_removed
        if self._is_removed and not was_removed:  # the leader does not answer a former member
            for connection in list(self._connections.values()):
                connection.abandon(CHANGE, f"{self.member} was removed before it got an answer")

    def disconnect(self, why: str = "the member was closed, or has failed") -> None:
        """Fail all pending requests."""
        connections = self._connections
        self._connections = {}  # first, since the callback of a failed request may ask for a new connection
        for connection in connections.values():
            connection.close(why)

    def close(self) -> None:
        """Fail all pending requests, and send no more."""
        self.is_closed = True
        self.disconnect()


class Forwarding(MemberConnections):
    """Sends this member's requests over its peer connections, and has its client port serve those of other members.

    Attributes:
        guest_port: serves commands and guests, once one has knocked at the peer port.
        relayed: takes the answers for attached processes, by stream.
    """

    def __init__(
        self,
        network: Network,
        transport: Peers,
        port: ClientPort,
        addresses: ClientAddresses,
        node: NodeActor,
    ) -> None:
        super().__init__(network, transport.member, port.frame_bytes)
        self.port = port
        self.transport = transport
        self.relayed: dict[int, Callable[[str, Part], None]] = {}
        self._addresses = addresses
        self._answers = secrets.randbits(63)  # the number of the last answer; a caller's stream outlives a restart here
        self._node = node
        self.guest_port = GuestPort(network, transport.member, lambda: transport.address, port, self.to_leader)
        transport.on_knock = self.guest_port.knock

    def close(self) -> None:
        super().close()
        self.guest_port.close()

    @property
    def actor(self) -> NodeActor:
        return self._node

    def route(self, member: str) -> int:
        return 1 if member == self.member else self.transport.call_route(member)

    def is_connected(self, member: str) -> bool:
        return member == self.member or self.transport.connected.get(member, False)

    def address(self, member: str) -> str:
        book = self.transport.book
        return book.own if member == self.member else next(iter(book.addresses(member)), "")

    def hello(self) -> dict[str, Any]:
        return self.port.hello()

    def send(self, member: str, stream: int, frame: bytes) -> bool:
        if member != self.member:
            return self.transport.send_call(CALLS, member, stream, 0, frame)
        self.port.serve(f"{member} {stream}", member, frame, partial(self._answer_own, stream))
        return True

    def _answer_own(self, stream: int, _: object, frame: bytes) -> str:
        # Deferred, because a callback may send the next request, and the port is not reentrant.
        part = Part(stream, 0, 0, len(frame), frame)
        self.network.loop.call_soon(partial(self.receive_results, self.member, part))
        return SENT

    def relay(self, client: str, unreached: str) -> Forward | None:
        """Return the function that sends a client's request to the leader, if the client cannot go there itself."""
        leader = self._leader
        if leader is None or leader == self.member or (leader != unreached and self._has_client_address(leader)):
            return None
        return self.to_leader(client if self._node.feature_level >= ON_BEHALF_LEVEL else "")

    def to_leader(self, client: str = "") -> Forward | None:
        """Return the function that sends a request to the leader; None if this member leads, or reaches no leader."""
        leader = self._leader
        if leader is None or leader == self.member:
            return None
        connection = self.connection(leader, client)
        return connection.ask if connection.problem is None else None

    def _has_client_address(self, member: str) -> bool:
        address = self._addresses.get(member)
        if not address:  # this member's own is empty without a client port
            return False
        # A loopback address on another host would lead a client back to its own host.
        peer_address = self.transport.reached(member)
        return not (peer_address and _is_loopback(address) and not _is_loopback(peer_address))

    def receive(self, header: Header, part: Part) -> None:
        """Handle another member's requests or answers."""
        sender = header.sender
        if header.kind != CALLS:
            receive_results = self.relayed.get(part.stream, self.receive_results)
            receive_results(sender, part)
        else:
            is_joining = sender not in self._node.configuration.members
            answer = partial(self._answer, sender, part.stream)
            self.port.serve(f"{sender} {part.stream}", sender, part.data, answer, is_joining=is_joining)

    def _answer(self, member: str, stream: int, _: object, frame: bytes) -> str:
        self._answers += 1
        was_sent = self.transport.send_call(RESULTS, member, stream, self._node.commit_index, frame, self._answers)
        if not was_sent:
            return FULL  # the port retries for a while, within its limits for clients that do not read
        self._node.announce_commit()  # the caller waits until it has applied its commands
        return SENT


class MemberConnection(NodeConnection):
    """A connection to a member without a socket of its own."""

    def __init__(self, forwarding: MemberConnections, member: str, client: str = "") -> None:
        self._forwarding = forwarding
        self._client = client
        self._carrier = _Carrier(forwarding, member)
        self.stream = self._carrier.stream
        try:
            address = Address.parse(forwarding.address(member))
        except InvalidAddress:
            address = Address(member, 0)
        super().__init__(forwarding.network, address, [], lambda *_: forwarding.actor.root, lambda: None)
        self.member = member
        self._route = 0
        self._parts = bytearray()
        self._parts_of = (0, 0, 0)  # the number, the size and the commit index of their frame
        # Members share their limits, so they need no hello.
        self._assumed = About(member, None, 0, 0, forwarding.frame_bytes, None, {}, {}, False, MIN_LEVEL, traces=True)

    @property
    def problem(self) -> str | None:
        # A member never avoids itself: if its read times out, it is the leader that has not answered.
        is_own = self.member == self._forwarding.member
        return None if is_own and self.about is not None else super().problem

    def refresh(self) -> None:
        """Follow the state of the underlying connection. Requests that were sent on an earlier one fail."""
        route = 0 if self._forwarding.is_closed else self._carrier.route()
        if route != self._route:
            self._route = route
            self._lose("the connection was lost")
        if route:
            self.about = self._assumed
        else:
            self._problem = "it has not answered yet" if self._carrier.connected else "no connection"

    def greet(self, *, is_routine: bool = False) -> None:
        """Do nothing: the peer transport monitors the connection."""

    def abandon(self, kind: int, reason: str) -> None:
        """Fail the pending requests of one kind. A former leader still answers a transfer or a membership change."""
        numbers = [number for number, pending in self._pending.items() if pending[0] == kind]
        abandoned = [self._pending.pop(number) for number in numbers]  # all first, since a reply may send a retry
        for _, reply, _ in abandoned:
            reply(OutcomeUnknown(reason), None)

    def receive_part(self, part: Part) -> None:
        """Handle a frame of answers, or a part of one. If a part is lost, the requests time out."""
        frame = part.data
        if len(frame) < part.total:
            of = (part.number, part.total, part.commit_index)
            if not part.offset:
                self._parts = bytearray()
                self._parts_of = of
            if part.offset != len(self._parts) or of != self._parts_of:
                self._parts.clear()
                return
            self._parts += frame
            if len(self._parts) < part.total:
                return
            frame = bytes(self._parts)
            self._parts = bytearray()
        self._forwarding.answered_index = max(self._forwarding.answered_index, part.commit_index)
        self._receive(frame)

    def _open_channel(self) -> _Carrier:
        return self._carrier

    def _preface(self) -> list[bytes]:
        return [self._pack(ON_BEHALF, ANSWER_S, self._client)] if self._client else []

    def _ask(self, kind: int, arguments: Sequence[Argument], timeout_s: float, replies: Iterable[Reply]) -> None:
        if kind == WATCH and self.member != self._forwarding.member:
            timeout_s = ANSWER_S  # a frame may be lost, and the next attempt tries this member's own replica first
            self._alarm.set()
        super()._ask(kind, arguments, timeout_s, replies)

    def _check_pending(self) -> None:
        self.refresh()
        super()._check_pending()
        if self._pending and self.member != self._forwarding.member:
            self._alarm.set()  # also for watches: only `refresh` notices that the member has restarted


class _Carrier:
    """Takes the place of a `NodeConnection`'s channel.

    Attributes:
        stream: tells this connection's requests from those of earlier ones, which used the same numbers.
    """

    carries_bulk = False

    def __init__(self, forwarding: MemberConnections, member: str) -> None:
        self.stream = secrets.randbits(64)
        self.unresolved: list[str] = []
        self.route = partial(forwarding.route, member)
        self.send = partial(forwarding.send, member, self.stream)
        self._is_connected = partial(forwarding.is_connected, member)

    @property
    def connected(self) -> bool:
        return self._is_connected()

    def reconsider(self) -> None:
        pass

    def close(self, linger_ms: int = 0) -> None:
        pass


def _is_loopback(address: str) -> bool:
    return not is_board(address) and Address.parse(address).is_loopback
