"""Addresses: `host:port`, where the host is a name, an IPv4 address, or an IPv6 address in brackets.

A board's address begins with `udp://`.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable
from typing import NamedTuple

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.actors.runtime.native_threads import original
from quorate.raft.membership import MAX_ADDRESS_LENGTH
from quorate.transport_zmq.errors import InvalidAddress

Resolve = Callable[[str], list[str]]

BOARD = "udp://"


class Address(NamedTuple):
    """A host and a port.

    Attributes:
        host: a name or an IP address, without brackets.
        port: 1 to 65,535, or 0 for any free port.
    """

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Parse `host:port`; raise `InvalidAddress` if it is malformed."""
        host, colon, port = text.rpartition(":")
        bracketed = host.startswith("[") and host.endswith("]")
        if bracketed:
            host = host[1:-1]
        well_formed = colon and host.isascii() and host.isprintable() and not set(host) & set(" /[]@,;*")
        if not well_formed or not host or bracketed != (":" in host) or len(text) > MAX_ADDRESS_LENGTH:
            raise InvalidAddress(text)
        if not (port.isascii() and port.isdigit() and len(port) <= 5 and int(port) <= 65_535):
            raise InvalidAddress(text)
        return cls(host, int(port))

    @classmethod
    def of_board(cls, text: str) -> Address:
        """Parse `udp://host:port`; raise `InvalidAddress` if it is malformed."""
        if not is_board(text) or len(text) > MAX_ADDRESS_LENGTH:
            raise InvalidAddress(text)
        return cls.parse(text.removeprefix(BOARD))

    @property
    def is_literal(self) -> bool:
        """Whether the host is an IP address, which needs no lookup."""
        return _ip(self.host) is not None

    @property
    def is_loopback(self) -> bool:
        """Whether only this machine can reach the address."""
        ip = _ip(self.host)
        return self.host == "localhost" if ip is None else ip.is_loopback

    @property
    def endpoint(self) -> str:
        """The address as a ZeroMQ endpoint."""
        return f"tcp://{self}"

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def is_board(text: str) -> bool:
    """Return whether a member's address begins with `udp://`."""
    return text.startswith(BOARD)


def resolve(host: str) -> list[str]:
    """Return a name's IP addresses, best first, or an empty list. Does not block the event loop.

    ZeroMQ could resolve names itself, but a slow name server would block its only thread, and with it all peers.
    """
    return run(GEVENT.in_thread(look_up, host))


def look_up(host: str) -> list[str]:
    """The blocking form of `resolve`, which needs no event loop."""
    import socket  # slow to import, and not needed for IP addresses

    try:
        found = original("socket", "getaddrinfo")(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:  # UnicodeError: a malformed name, such as "db1..example"
        return []
    return list(dict.fromkeys(str(one[4][0]) for one in found))


def unknown_names(names: list[str]) -> str:
    """Return a message that these names do not resolve, or "" if there are none."""
    if not names:
        return ""
    return f"the name {names[0]} does not resolve" if len(names) == 1 else f"{' and '.join(names)} do not resolve"


def _ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None
