"""CurveZMQ: authenticates connections before any of their frames is accepted.

For each connection ZeroMQ sends a ZAP request (RFC 27) to `inproc://zeromq.zap.01`, which is answered here, on the
event loop. The request's domain is the role that the port requires. The answer sets the public key as the user id,
which ZeroMQ attaches to every frame. The allow-list can thus be checked per frame, so removing a key also affects open
connections.

A token's key is on no list. With a shared secret, the client port therefore lets an unknown key complete the handshake,
but grants it nothing until it has presented a credential (see `security/tokens.py`).
"""

from __future__ import annotations

from pathlib import Path

import zmq
from zmq.utils import z85

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop
from quorate.transport_zmq.refusal import MECHANISM, REVOKED, ROLE, UNKNOWN_KEY, Refusal
from quorate.transport_zmq.security.allow_list import PEER, READER, AllowList, Grant
from quorate.transport_zmq.security.keys import KeyPair
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import Token, TokenVerifier
from quorate.transport_zmq.statistics import Statistics

from .watcher import NOBLOCK, Watcher

ZAP = "inproc://zeromq.zap.01"
USER = "User-Id"
ADDRESS = "Peer-Address"
_REQUEST_PARTS = 7  # version, request id, domain, address, identity, mechanism, key

ANY_MEMBER = Grant("a member", frozenset([PEER]))
"""The permissions of the key that all members derive from the shared secret; it may send under any member's id."""


class Security:
    """The CURVE settings of a node or client: its own keys, and the keys that it accepts from others.

    Args:
        keys: the key pair from a key file; None to use the keys of `secrets` or `token`.
        secrets: the secrets that a member shares with the other members.
        token: a client's token.
        account_file: set if a client was given no credentials, and uses its account's secret from this file. It may
            then also connect to nodes without keys.

    Attributes:
        verifier: verifies tokens; None without `secrets`.
    """

    def __init__(
        self,
        keys: KeyPair | None,
        allow_list: AllowList,
        secrets: Secrets | None = None,
        token: Token | None = None,
        *,
        account_file: Path | None = None,
    ) -> None:
        self._keys = keys
        self.allow_list = allow_list
        self.secrets = secrets
        self.token = token
        self.account_file = account_file
        self.verifier = None if secrets is None else TokenVerifier(secrets)

    @property
    def keys(self) -> KeyPair:
        """The key pair that this node's ports present. A key file takes precedence, for the move to a secret."""
        return self._keys or next(iter(self._derived.values()))

    @property
    def shared_keys(self) -> list[str]:
        """The members' public key under each secret, the one in use first."""
        return [] if self.secrets is None else list(self.secrets.member_keys)

    def keys_for(self, server_key: str) -> KeyPair:
        """Return the key pair for connecting to a server: if possible, one from the secret that the server uses.

        Such a connection outlives any step of a rotation in which the server keeps its key. A token that is older
        than the server's secret uses a key that the members still accept, since it may also hold a retired one.
        """
        accepted = [] if self.token is None else self.token.server_keys
        derived = self._derived
        return next((derived[key] for key in (server_key, *accepted) if key in derived), self.keys)

    def keys_of_member(self, member: str) -> list[str]:
        """Return the public keys that a member may present."""
        return [*self.allow_list.keys_of(member, PEER), *self.shared_keys]

    def grant(self, key: str) -> Grant | None:
        """Return the current permissions of a public key; None if it has none."""
        if self.secrets is None or self.verifier is None:
            return self.allow_list.grant(key)
        if key in self.secrets.member_keys:
            return ANY_MEMBER
        return self.allow_list.grant(key) or self.verifier.grant(key)

    def allows(self, key: str, role: str) -> bool:
        """Return whether a public key has a role."""
        grant = self.grant(key)
        return grant is not None and grant.may_act_as(role)

    def serve(self, socket: zmq.Socket[bytes], role: str) -> None:
        """Make a server socket accept only keys that have the given role."""
        self.keys.apply_to(socket)
        socket.set(zmq.CURVE_SERVER, 1)
        socket.set_string(zmq.ZAP_DOMAIN, role)
        socket.set(zmq.ZAP_ENFORCE_DOMAIN, 1)  # otherwise everyone is accepted while no authenticator runs

    def connect(self, socket: zmq.Socket[bytes], server_key: str) -> None:
        """Make a client socket connect only to the owner of the public key `server_key`."""
        self.keys_for(server_key).apply_to(socket)
        socket.set(zmq.CURVE_SERVERKEY, server_key.encode())

    def granted(self, frame: zmq.Frame, role: str) -> Grant:
        """Return the current permissions of the key that a frame's sender used.

        Raises:
            Refusal: the key lacks the role, or has been revoked.
        """
        grant = self.grant(user_of(frame))
        if grant is None or not grant.may_act_as(role):
            raise Refusal(REVOKED)
        return grant

    @property
    def _derived(self) -> dict[str, KeyPair]:
        """The own key pair under each secret, by the members' public key under that secret."""
        if self.secrets is not None:
            return self.secrets.member_keys
        return {} if self.token is None else self.token.keys


class Authenticator:
    """Answers the ZAP requests of a ZeroMQ context, which can have only one authenticator."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        security: Security,
        statistics: Statistics,
        loop: Loop = GEVENT,
    ) -> None:
        self._security = security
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
        grant, verifier = self._security.grant(key), self._security.verifier
        if grant is None:
            if verifier is not None and role == READER and verifier.may_try(key):
                return key
            raise Refusal(UNKNOWN_KEY, key if verifier is None else verifier.name_of(key))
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
