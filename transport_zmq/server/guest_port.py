"""The port on which a member serves guests, and the commands that have the members' secret.

The peer port cannot answer a process that does not listen. So such a process sends `KNOCK` there, and the member opens
this port, with the same keys. A service that nobody visits thus has no further port that could collide with its own.

A command speaks the client protocol, and may do what a member may. The member passes its writes on to the leader,
so one member that the command can reach is enough.
"""

from __future__ import annotations

from collections.abc import Callable

import zmq

from quorate.actors.log import logger
from quorate.actors.runtime.loop import Stop
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.security.allow_list import PEER
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.client_listener import GONE, ClientListener
from quorate.transport_zmq.sockets.knock import COMMAND, guest_address
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.security import source_of
from quorate.transport_zmq.wire.frame import KNOCK

from .client_port import ClientPort
from .relaying import Forward

MAX_CONNECTIONS = 1024


class GuestPort:
    """A member's guest port. It is open from the first knock until `close`.

    Args:
        peer_address: returns the address to which the peer port is bound.
        clients: serves the commands.
        relay: returns how to reach the leader; None if this member leads, or cannot reach one.

    Attributes:
        on_guest: called with the routing id and each frame of a guest. By default, a guest is sent away.
    """

    def __init__(
        self,
        network: Network,
        member: str,
        peer_address: Callable[[], str],
        clients: ClientPort,
        relay: Callable[[], Forward | None],
    ) -> None:
        self.on_guest: Callable[[bytes, bytes], None] = self._send_away
        self._network = network
        self._member = member
        self._peer_address = peer_address
        self._clients = clients
        self._relay = relay
        self._listener: ClientListener | None = None
        self._stop_opening: Stop | None = None
        self._is_closed = False

    def knock(self) -> None:
        """Open the port, unless it is open."""
        if self._listener is None and self._stop_opening is None and not self._is_closed:
            self._stop_opening = self._network.loop.spawn(self._open)  # in a task, since it may resolve a name

    def send(self, connection: bytes, frame: bytes) -> str:
        """Send a frame, like `ClientListener.send`."""
        return GONE if self._listener is None else self._listener.send(connection, frame)

    def keys_changed(self) -> None:
        """Close the connections whose keys were removed."""
        if self._listener is not None:
            self._listener.keys_changed()

    def close(self) -> None:
        self._is_closed = True
        if self._stop_opening is not None:
            self._stop_opening()
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    async def _open(self) -> None:
        if self._is_closed:
            return  # a task that has been stopped may still take a step
        address = guest_address(Address.parse(self._peer_address()))
        try:
            self._listener = _Listener(
                self._network, address, self._clients.frame_bytes, MAX_CONNECTIONS, self._receive, role=PEER
            )
        except CannotListen as error:
            logger.warning("member {} cannot serve a guest from another host, or a command: {}", self._member, error)
        self._stop_opening = None

    def _receive(self, connection: bytes, frame: zmq.Frame) -> None:
        if not connection.startswith(COMMAND):
            self.on_guest(connection, frame.bytes)
            return
        self._clients.serve(
            connection.hex(),
            source_of(frame),
            frame.bytes,
            lambda _, answers: self.send(connection, answers),
            forward=self._relay(),
        )

    def _send_away(self, connection: bytes, frame: bytes) -> None:
        if frame == KNOCK:
            self.send(connection, b"")


class _Listener(ClientListener):
    def _prepare(self) -> None:
        super()._prepare()
        self._socket.set(zmq.ROUTER_HANDOVER, 1)  # a command keeps its routing id when it reconnects
