"""The client ports of a local cluster that listens: the daemon's `ClientPort`, one for each member."""

from __future__ import annotations

from quorate.actors.supervision.node import NodeActor
from quorate.raft.config import Config
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.transport_zmq.security import account
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.server.client_port import ClientPort
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.security import Security
from quorate.transport_zmq.wire.limits import ClientLimits

ANY_LOOPBACK_PORT = "127.0.0.1:0"


class LocalPorts:
    """Serves this account's clients on the loopback interface.

    A member keeps its port while it is down, and answers that it is. If the port were closed, another program could
    take it before the member restarts.

    Attributes:
        addresses: each member's client address, in the order in which the members first started.
    """

    def __init__(self, config: Config, limits: SessionLimits) -> None:
        self.addresses: dict[str, str] = {}
        self._client_limits = ClientLimits.of(config)
        self._session_limits = limits
        self._network = Network(Security(None, AllowList(None), account.secrets()))
        self._ports: dict[str, ClientPort] = {}

    def serve(self, member: str, actor: NodeActor, machine: StateMachine | None) -> None:
        """Forward a member's requests to its newly started node, opening the port on the first start."""
        if member not in self._ports:
            self._ports[member] = ClientPort(
                self._network, member, ANY_LOOPBACK_PORT, self._client_limits, self._session_limits, self.addresses
            )
        port = self._ports[member]
        port.open(actor, machine)
        self.addresses[member] = port.address

    def suspend(self, member: str) -> None:
        """Tell a member's clients that it is down, until the next `serve`."""
        if member in self._ports:
            self._ports[member].close()

    def remove(self, member: str) -> None:
        """Close a member's port."""
        self.addresses.pop(member, None)
        if member in self._ports:
            self._ports.pop(member).release()

    def close(self) -> None:
        """Close all ports. Idempotent."""
        for member in list(self._ports):
            self.remove(member)
        self._network.close()
