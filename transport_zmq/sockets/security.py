"""CurveZMQ: authenticates connections before any of their frames is accepted.

For each connection ZeroMQ sends a ZAP request (RFC 27) to `inproc://zeromq.zap.01`, which is answered here, on the
event loop. The request's domain is the role that the port requires. The answer sets the public key as the user id,
which ZeroMQ attaches to every frame. The allow-list can thus be checked per frame, so removing a key also affects open
connections.
"""

from __future__ import annotations

import zmq
from zmq.utils import z85

from actors.runtime.default_loop import GEVENT
from actors.runtime.loop import Loop
from transport_zmq.refusal import MECHANISM, REVOKED, ROLE, UNKNOWN_KEY, Refusal
from transport_zmq.security.allow_list import AllowList, Grant
from transport_zmq.security.keys import KeyPair
from transport_zmq.statistics import Statistics

from .watcher import NOBLOCK, Watcher

ZAP = "inproc://zeromq.zap.01"
USER = "User-Id"
ADDRESS = "Peer-Address"
_REQUEST_PARTS = 7  # version, request id, domain, address, identity, mechanism, key


class Security:
    """The CURVE settings of a node: its own key pair, and the allow-list of other parties' keys."""

    def __init__(self, keys: KeyPair, allow_list: AllowList) -> None:
        self.keys = keys
        self.allow_list = allow_list

    def serve(self, socket: zmq.Socket[bytes], role: str) -> None:
        """Make a server socket accept only keys that have the given role."""
        self.keys.apply_to(socket)
        socket.set(zmq.CURVE_SERVER, 1)
        socket.set_string(zmq.ZAP_DOMAIN, role)
        socket.set(zmq.ZAP_ENFORCE_DOMAIN, 1)  # otherwise everyone is accepted while no authenticator runs

    def connect(self, socket: zmq.Socket[bytes], server_key: str) -> None:
        """Make a client socket connect only to the owner of the public key `server_key`."""
        self.keys.apply_to(socket)
        socket.set(zmq.CURVE_SERVERKEY, server_key.encode())

    def granted(self, frame: zmq.Frame, role: str) -> Grant:
        """Return the current permissions of the key that a frame's sender used.

        Raises:
            Refusal: the key lacks the role, or has been revoked.
        """
        grant = self.allow_list.grant(user_of(frame))
        if grant is None or not grant.may_act_as(role):
            raise Refusal(REVOKED)
        return grant


class Authenticator:
    """Answers the ZAP requests of a ZeroMQ context, which can have only one authenticator."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        allow_list: AllowList,
        statistics: Statistics,
        loop: Loop = GEVENT,
    ) -> None:
        self._allow_list = allow_list
        self._statistics = statistics
        self._socket = context.socket(zmq.REP)
        self._socket.set(zmq.LINGER, 0)
        self._socket.bind(ZAP)
        self._watcher = Watcher(self._socket, zmq.POLLIN, self._answer, loop)
        self._watcher.start()

    def close(self) -> None:
        self._watcher.stop()
        self._socket.close()

    def _answer(self) -> bool:
        # Handle one request per call, so that a flood of connections cannot block the loop. The watcher calls again for
        # the rest.
        try:
            request = self._socket.recv_multipart(NOBLOCK)
        except zmq.Again:
            return False
        version, request_id = (*request, b"", b"")[:2]
        try:
            user = self._user(request)
            answer = [b"200", b"OK", user.encode(), b""]
        except Refusal as refusal:
            source = request[3].decode(errors="replace") if len(request) > 3 else "an unknown address"
            self._statistics.refuse(refusal.reason, refusal.detail, source)
            answer = [b"400", b"not allowed", b"", b""]
        self._socket.send_multipart([version, request_id, *answer], NOBLOCK)
        return True

    def _user(self, request: list[bytes]) -> str:
        if len(request) != _REQUEST_PARTS or request[5] != b"CURVE":
            raise Refusal(MECHANISM, "this port requires CURVE")
        role = request[2].decode()
        key = z85.encode(request[6]).decode()
        grant = self._allow_list.grant(key)
        if grant is None:
            raise Refusal(UNKNOWN_KEY, key)
        if not grant.may_act_as(role):
            raise Refusal(ROLE, f"{grant.name} does not have the role {role}")
        return key


def user_of(frame: zmq.Frame) -> str:
    """Return the public key of a frame's sender; empty without CURVE."""
    return _property(frame, USER)


def source_of(frame: zmq.Frame) -> str:
    """Return the IP address of a frame's sender, for the log."""
    return _property(frame, ADDRESS) or "an unknown address"


def _property(frame: zmq.Frame, name: str) -> str:
    """Return a property of a frame's connection; empty if it is missing, as with old ZMTP versions."""
    try:
        return str(frame.get(name))
    except zmq.ZMQError:
        return ""
