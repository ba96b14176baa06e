"""The way to a member that has no client port: knock at its peer port, and then connect to its guest port."""

from __future__ import annotations

import os
from collections.abc import Callable
from enum import Enum, auto

import zmq

from quorate.transport_zmq.wire.frame import KNOCK

from .address import Address
from .client_connection import ClientConnection
from .connection import Connection, Route
from .network import Network

PORT_OFFSET = 400  # 7101 becomes 7501, after a daemon's 7201 and 7301, and a gateway's 7401
MAX_PORT = 65_535
COMMAND = b"command "  # begins the routing id of a command's connection; the ids that ZeroMQ picks begin with a zero


def guest_address(peer_address: Address) -> Address:
    """Return where a member serves guests and commands."""
    port = peer_address.port + PORT_OFFSET
    return peer_address._replace(port=port if port <= MAX_PORT else peer_address.port - PORT_OFFSET)


class Knock(Enum):
    """What came of knocking at a peer port."""

    UNANSWERED = auto()
    REFUSED = auto()  # nothing listens there
    HUNG_UP = auto()  # during the handshake, as a member with another secret does
    HEARD = auto()


class KnockingConnection(ClientConnection):
    """A command's connection to a guest port. It knocks at the peer port until it has connected.

    Args:
        route: leads to the peer port.
        on_knock: called with the outcome of each attempt to knock.
    """

    def __init__(
        self,
        network: Network,
        route: Route,
        on_change: Callable[[], None],
        on_answer: Callable[[bytes], None],
        on_close: Callable[[], None],
        on_knock: Callable[[Knock], None],
    ) -> None:
        self._on_knock = on_knock
        self._knocking: Connection | None = Connection(
            network, route, len(KNOCK), self._knock, on_refused=lambda: on_knock(Knock.REFUSED)
        )
        self._knocking.on_failed_handshake = self._note_hang_up
        resolved = Address.parse(route.endpoint.removeprefix("tcp://"))
        to_guest_port = Route(guest_address(route.address), guest_address(resolved).endpoint, route.server_key)
        super().__init__(network, to_guest_port, on_change, on_answer, on_close, lambda _: None)
        self.route = route  # by which the channel knows this connection

    def close(self, linger_ms: int = 0) -> None:
        self._stop_knocking()
        super().close(linger_ms)

    def _prepare(self) -> None:
        super()._prepare()
        self._socket.set(zmq.ROUTING_ID, COMMAND + os.urandom(16))

    def _on_event(self, event: int, value: int) -> None:
        super()._on_event(event, value)
        if self.connected:
            self._stop_knocking()  # a peer port admits few connections

    def _knock(self) -> None:
        if self._knocking is not None and self._knocking.connected:
            self._knocking.send(KNOCK)
            self._on_knock(Knock.HEARD)

    def _note_hang_up(self) -> None:
        self.on_failed_handshake()
        if not self.has_untried_keys():
            self._on_knock(Knock.HUNG_UP)

    def _stop_knocking(self) -> None:
        if self._knocking is not None:
            self._knocking.close()
            self._knocking = None
