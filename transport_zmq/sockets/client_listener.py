"""The client port's socket: a ROUTER, which can reply on each connection by its routing id."""

from __future__ import annotations

from collections.abc import Callable

import zmq

from quorate.transport_zmq.refusal import UNKNOWN_KEY
from quorate.transport_zmq.security.allow_list import READER
from quorate.transport_zmq.security.tokens import CREDENTIAL_BYTES, MAGIC

from .address import Address
from .inbound import descriptor_of
from .listener import Listener
from .network import Network
from .security import user_of
from .watcher import NOBLOCK, NOBLOCK_MORE

WAITING_FRAMES = 4  # answers that ZeroMQ may queue for each connection

SENT = "sent"
FULL = "full"
GONE = "gone"


class ClientListener(Listener):
    """Receives frames from clients, and sends answers without ever blocking.

    Args:
        network, address, frame_bytes, connections, role: as for `Listener`.
        on_request: called with a connection's routing id and a frame; must not block or raise.
    """

    def __init__(
        self,
        network: Network,
        address: Address,
        frame_bytes: int,
        connections: int,
        on_request: Callable[[bytes, zmq.Frame], None],
        role: str = READER,
    ) -> None:
        self._on_request = on_request
        self._name = b""  # routing id of the message being read
        super().__init__(
            network,
            address,
            role,
            frame_bytes,
            connections,
            self._dispatch,
            kind=zmq.ROUTER,
        )

    def send(self, connection: bytes, frame: bytes) -> str:
        """Send a frame: returns `SENT`, `FULL` if the client reads too slowly, or `GONE` if it has disconnected."""
        if self._socket.closed:  # the port is being reopened
            return GONE
        try:
            self._socket.send(connection, NOBLOCK_MORE)
            self._socket.send(frame, NOBLOCK)
        except zmq.Again:
            return FULL
        except zmq.ZMQError as error:
            if error.errno != zmq.EHOSTUNREACH:
                raise
            return GONE
        finally:
            self._watcher.schedule_check()
        return SENT

    def _prepare(self) -> None:
        self._socket.set(zmq.SNDHWM, WAITING_FRAMES)
        self._socket.set(zmq.ROUTER_MANDATORY, 1)  # report frames that cannot be sent, instead of dropping them

    def _take_one(self) -> int:
        # Read part by part: a message may have any number of parts, though only one should follow the routing id.
        if not self._in_parts:
            self._name = self._socket.recv(NOBLOCK)
        return super()._take_one()

    def _dispatch(self, frame: zmq.Frame) -> None:
        if self._is_request(frame):
            self._on_request(self._name, frame)

    def _is_request(self, frame: zmq.Frame) -> bool:
        """Verify a credential, and disconnect a sender without permissions; return whether the frame is a request."""
        security = self._network.security
        if security is None or security.verifier is None:
            return True
        key, verifier = user_of(frame), security.verifier
        is_credential = len(frame) == CREDENTIAL_BYTES and frame.bytes.startswith(MAGIC)
        if is_credential and security.grant(key) is None:
            verifier.verify(key, frame.bytes)
        if security.grant(key) is None:
            verifier.count_failure(key)
            self.cut(descriptor_of(frame), UNKNOWN_KEY, verifier.name_of(key))
            return False
        return not is_credential
