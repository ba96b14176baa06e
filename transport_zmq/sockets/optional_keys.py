"""How a client that was given no credentials connects to a node on the loopback interface."""

from __future__ import annotations

import _socket  # `socket` may be gevent's, and the probe runs on another thread
from collections.abc import Callable
from contextlib import closing
from functools import partial

from quorate.actors.runtime.loop import Loop, Stop
from quorate.transport_zmq.errors import NoAccountSecret
from quorate.transport_zmq.security import account
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.tokens import Token

from .address import Address, Resolve
from .channel import Channel
from .connection import Connection, Route
from .security import Security

PROBE_S = 1.0

# ZMTP's greeting (RFC 37). A node sends all of its own once it has the signature and the major version.
_OPENING = b"\xff" + bytes(8) + b"\x7f\x03"
_MECHANISM = slice(12, 32)
_CURVE, _NULL = b"CURVE", b"NULL"


def account_security(*, as_member: bool = False) -> Security | None:
    """Return this account's keys for a client port, or for a peer port; raise `KeyFileError`.

    An account that cannot have a secret gets None. It runs no member with one, and can still reach an open member.
    """
    try:
        secrets = account.secrets()
    except NoAccountSecret:
        return None
    if as_member:
        return Security(None, AllowList(None), secrets, account_file=secrets.path)
    return Security(None, AllowList(None), token=Token.of_secret_holder(secrets), account_file=secrets.path)


class OptionalKeysChannel(Channel):
    """Connects with the account's secret or, if the node has no keys at all, without.

    A port that hangs up may have another secret or no keys, or be a proxy whose node is down. ZeroMQ does not reliably
    say which, so after a failed handshake the channel reads the node's greeting itself. Once a node has proved the
    secret, the channel keeps to that, so that no other account can take the node's place.
    """

    def __init__(
        self,
        address: Address,
        resolve: Resolve,
        server_keys: Callable[[], list[str | None]],
        connect: Callable[[Route, Callable[[], None]], Connection],
        loop: Loop,
    ) -> None:
        self._is_plain = False
        self._needs_keys = False
        self._is_proven = False
        self._stop_probe: Stop | None = None

        def connect_either_way(route: Route, on_change: Callable[[], None]) -> Connection:
            connection = connect(route, on_change)
            connection.may_switch_mechanism = lambda: not (self._is_proven or self._needs_keys)
            return connection

        super().__init__(
            address, resolve, lambda: [None] if self._is_plain else server_keys(), connect_either_way, loop
        )

    def close(self, linger_ms: int = 0) -> None:
        if self._stop_probe is not None:
            self._stop_probe()
        super().close(linger_ms)

    def _on_change(self) -> None:
        if self._connection is not None and self._connection.connected:
            self._is_proven = self._connection.route.server_key is not None
        super()._on_change()

    def _on_failed_handshake(self, key: str | None) -> None:
        super()._on_failed_handshake(key)
        if not self._is_proven and self._stop_probe is None and self._connection is not None:
            self._stop_probe = self._loop.spawn(partial(self._probe, self._connection.route.endpoint))

    async def _probe(self, endpoint: str) -> None:
        mechanism = await self._loop.in_thread(_mechanism_of, endpoint)
        self._stop_probe = None
        if self._is_proven:
            return
        self._needs_keys = mechanism == _CURVE
        if mechanism == (_CURVE if self._is_plain else _NULL):
            self._is_plain = not self._is_plain
            self.reconsider()


def _mechanism_of(endpoint: str) -> bytes:
    """Return the security mechanism that a port announces; empty if it announces none. This blocks."""
    host, port = Address.parse(endpoint.removeprefix("tcp://"))
    greeting = b""
    try:
        with closing(_socket.socket(_socket.AF_INET6 if ":" in host else _socket.AF_INET)) as probe:
            probe.settimeout(PROBE_S)
            probe.connect((host, port))
            probe.sendall(_OPENING)
            while len(greeting) < _MECHANISM.stop and (more := probe.recv(_MECHANISM.stop)):
                greeting += more
    except OSError:
        return b""
    return greeting[_MECHANISM].rstrip(b"\0")
