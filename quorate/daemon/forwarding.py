"""Client requests between members, over their peer connections (ADR 67).

Both ends are the client protocol's own: a `NodeConnection` sends requests, and the other member's `ClientPort` serves
them. Only the socket in between is replaced.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from functools import partial
from typing import Any

from actors.supervision.node import NodeActor
from quorate.client.node_connection import About, NodeConnection
from raft.errors import OutcomeUnknown
from raft.machines.session_commands import CLOSING_LEVEL
from transport_zmq.errors import InvalidAddress
from transport_zmq.peers.transport import PeerTransport
from transport_zmq.server.client_port import ClientPort
from transport_zmq.sockets.address import Address, is_board
from transport_zmq.sockets.client_listener import FULL, SENT
from transport_zmq.sockets.network import Network
from transport_zmq.wire.calls import CALLS, RESULTS, Part
from transport_zmq.wire.client_codec import CHANGE, PROPOSE
from transport_zmq.wire.frame import Header

from .client_addresses import ClientAddresses

TOO_OLD = (
    "it has not confirmed that it accepts calls from other members; if it runs Quorate 0.1, upgrade it, "
    "or transfer the leadership to a newer member"
)


class Forwarding:
    """Sends this member's requests to other members, and has its client port serve theirs.

    Attributes:
        actor: the running node; None before it starts.
        answered_index: a commit index that covers every command that another member has answered.
        is_closed: whether the member has shut down.
    """

    def __init__(
        self, network: Network, transport: PeerTransport, port: ClientPort, addresses: ClientAddresses
    ) -> None:
        self.actor: NodeActor | None = None
        self.answered_index = 0
        self.is_closed = False
        self.member = transport.member
        self.network = network
        self.port = port
        self.transport = transport
        self._addresses = addresses
        self._connections: dict[str, MemberConnection] = {}
        self._leader: str | None = None
        self._is_removed = False
        transport.on_call = self._receive
        port.relay = self._relay

    def connection(self, member: str) -> MemberConnection:
        """Return the connection to a member, which may be this one. It is not necessarily ready."""
        connection = self._connections.get(member)
        if connection is None:
            members = () if self.actor is None else self.actor.configuration.members
            for name, old in list(self._connections.items()):
                if name not in members and not old.is_busy:
                    self._connections.pop(name).close()
            connection = self._connections[member] = MemberConnection(self, member)
        connection.refresh()
        return connection

    def after_turn(self) -> None:
        """Stop waiting for a former leader, which may be paused or cut off, so that sessions retry at the new one."""
        leader = None if self.actor is None else self.actor.leader
        if leader != self._leader:
            former, self._leader = self._leader, leader
            if former in self._connections and former != self.member:
                self._connections[former].abandon(PROPOSE, f"{former} lost its leadership before it answered")
        if self.actor is not None and self.actor.is_removed != self._is_removed:
            self._is_removed = not self._is_removed
            for connection in list(self._connections.values()) if self._is_removed else ():
                connection.abandon(CHANGE, f"{self.member} was removed before it got an answer")

    def disconnect(self) -> None:
        """Fail all pending requests."""
        connections, self._connections = self._connections, {}
        for connection in connections.values():
            connection.close()

    def close(self) -> None:
        """Fail all pending requests, and send no more."""
        self.is_closed = True
        self.disconnect()

    def _relay(self) -> Callable[[Any], None] | None:
        """Return the function that sends a client's request to the leader, if the client cannot go there itself."""
        leader = self._leader
        if leader is None or leader == self.member or self._has_client_address(leader):
            return None
        connection = self.connection(leader)
        return connection.ask if connection.problem is None else None

    def _has_client_address(self, member: str) -> bool:
        address = self._addresses.get(member)
        if address is None:
            return False
        # A loopback address on another host would lead a client back to its own host.
        peer_address = self.transport.reached(member)
        return not (peer_address and _is_loopback(address) and not _is_loopback(peer_address))

    def _receive(self, header: Header, part: Part) -> None:
        sender = header.sender
        if header.kind == RESULTS:
            if sender in self._connections:
                self._connections[sender].receive_part(part)
        elif self.actor is not None:
            is_joining = sender not in self.actor.configuration.members
            answer = partial(self._answer, sender, part.stream)
            self.port.serve(f"{sender} {part.stream}", sender, part.data, answer, is_joining)

    def _answer(self, member: str, stream: int, _: object, frame: bytes) -> str:
        assert self.actor is not None
        if not self.transport.send_call(RESULTS, member, stream, self.actor.commit_index, frame):
            return FULL  # the port retries for a while, within its limits for clients that do not read
        self.actor.announce_commit()  # the caller waits until it has applied its commands
        return SENT


class MemberConnection(NodeConnection):
    """A connection to a member without a socket of its own: through the peer transport, or within this process."""

    def __init__(self, forwarding: Forwarding, member: str) -> None:
        self._forwarding = forwarding
        self._carrier = (
            _Loopback(forwarding, self._receive) if member == forwarding.member else _Peer(forwarding, member)
        )
        transport = forwarding.transport
        address = _peer_address(transport, member)
        super().__init__(forwarding.network, address, [], lambda *_: transport.signature()[0], lambda: None)
        self.member = member
        self._route = 0
        self._parts = bytearray()
        self._parts_of = (0, 0)  # the size and the commit index of their frame
        # Members share their limits, and all that accept calls can close sessions, so there is no need for a hello.
        self._assumed = About(member, None, 0, 0, forwarding.port.frame_bytes, None, {}, {}, CLOSING_LEVEL)

    @property
    def problem(self) -> str | None:
        # A member never avoids itself: if its read times out, it is the leader that has not answered.
        is_own = self.member == self._forwarding.member
        return None if is_own and self.about is not None else super().problem

    def refresh(self) -> None:
        """Follow the state of the underlying connection. Requests that were sent on an earlier one fail."""
        route = 0 if self._forwarding.is_closed else self._carrier.route
        if route != self._route:
            self._route = route
            self._lose("the connection was lost")
        if route:
            self.about = self._assumed
        else:
            self._problem = TOO_OLD if self._carrier.connected else "no connection"

    def greet(self, *, is_routine: bool = False) -> None:
        """Do nothing: the peer transport monitors the connection."""

    def abandon(self, kind: int, reason: str) -> None:
        """Fail the pending requests of one kind. A former leader still answers a transfer or a membership change."""
        numbers = [number for number, pending in self._pending.items() if pending[0] == kind]
        for _, reply, _ in [self._pending.pop(number) for number in numbers]:
            reply(OutcomeUnknown(reason), None)

    def receive_part(self, part: Part) -> None:
        """Handle a frame of answers, or a part of one. If a part is lost, the requests time out."""
        if part.stream != self._carrier.stream:
            return
        frame = part.data
        if len(frame) < part.total:
            if not part.offset:
                self._parts, self._parts_of = bytearray(), (part.total, part.commit_index)
            if part.offset != len(self._parts) or (part.total, part.commit_index) != self._parts_of:
                self._parts.clear()
                return
            self._parts += frame
            if len(self._parts) < part.total:
                return
            frame, self._parts = bytes(self._parts), bytearray()
        self._forwarding.answered_index = max(self._forwarding.answered_index, part.commit_index)
        self._receive(frame)

    def _open_channel(self) -> _Carrier:
        return self._carrier

    def _check_pending(self) -> None:
        self.refresh()
        super()._check_pending()


class _Carrier:
    """Takes the place of a `NodeConnection`'s channel.

    Attributes:
        stream: tells this connection's requests from those of earlier ones, which used the same numbers.
    """

    def __init__(self, forwarding: Forwarding) -> None:
        self.stream = secrets.randbits(64)
        self.unresolved: list[str] = []
        self._forwarding = forwarding

    @property
    def route(self) -> int:
        """A number that changes when the underlying connection does; 0 while requests cannot be sent."""
        return 1

    @property
    def connected(self) -> bool:
        return True

    @property
    def carries_bulk(self) -> bool:
        return False

    def send(self, frame: bytes) -> bool:
        raise NotImplementedError

    def reconsider(self) -> None:
        pass

    def close(self, linger_ms: int = 0) -> None:
        pass


class _Peer(_Carrier):
    def __init__(self, forwarding: Forwarding, member: str) -> None:
        super().__init__(forwarding)
        self._member = member
        self._transport = forwarding.transport

    @property
    def route(self) -> int:
        return self._transport.call_route(self._member)

    @property
    def connected(self) -> bool:
        return self._transport.connected.get(self._member, False)

    def send(self, frame: bytes) -> bool:
        return self._transport.send_call(CALLS, self._member, self.stream, 0, frame)


class _Loopback(_Carrier):
    def __init__(self, forwarding: Forwarding, on_answers: Callable[[bytes], None]) -> None:
        super().__init__(forwarding)
        self._on_answers = on_answers

    def send(self, frame: bytes) -> bool:
        member = self._forwarding.member
        self._forwarding.port.serve(f"{member} {self.stream}", member, frame, self._answer)
        return True

    def _answer(self, _: object, frame: bytes) -> str:
        # Deferred, because a callback may send the next request, and the port is not reentrant.
        self._forwarding.network.loop.call_soon(partial(self._on_answers, frame))
        return SENT


def _peer_address(transport: PeerTransport, member: str) -> Address:
    """Return the address under which a member appears in status reports."""
    addresses = [transport.book.own] if member == transport.member else transport.book.addresses(member)
    try:
        return Address.parse(addresses[0] if addresses else "")
    except InvalidAddress:
        return Address(member, 0)


def _is_loopback(address: str) -> bool:
    return not is_board(address) and Address.parse(address).is_loopback
