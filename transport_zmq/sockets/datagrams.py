"""A UDP socket on the event loop, for datagrams from and to boards."""

from __future__ import annotations

import socket
from collections.abc import Callable

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop, Stop

from .address import Address, Resolve
from .binding import open_one
from .inheritance import Port, withhold

TURN_DATAGRAMS = 64  # datagrams to read before yielding to the event loop
MAX_BYTES = 65_535  # no datagram is longer


class DatagramPort:
    """Sends datagrams, and receives them from any sender.

    Args:
        address: the address to bind; port 0 picks a free port.
        on_datagram: called with each datagram and its source address; must not block.

    Raises:
        CannotListen: the port is in use, or the address is not local.

    Attributes:
        address: the bound address, with the actual port.
    """

    def __init__(
        self,
        address: Address,
        resolve: Resolve,
        on_datagram: Callable[[bytes, Address], None],
        loop: Loop = GEVENT,
    ) -> None:
        self._on_datagram = on_datagram
        self._loop = loop
        self._socket = open_one(address, resolve, lambda host: _bound(host, address.port))
        self.address = address._replace(port=self._socket.getsockname()[1])
        withhold(self, Port(self._socket.getsockname()[0], self.address.port, socket.SOCK_DGRAM))
        self._unwatch: Stop = loop.watch(self._socket.fileno(), self._take)

    def send(self, datagram: bytes, place: Address) -> bool:
        """Send a datagram to an IP address and port; return whether the kernel accepted it."""
        try:
            self._socket.sendto(datagram, place)
        except OSError:  # buffer full, no route or wrong IP version: treat it as packet loss
            return False
        return True

    def close(self) -> None:
        self._unwatch()
        self._socket.close()
        withhold(self)

    def _take(self) -> None:
        for _ in range(TURN_DATAGRAMS):
            try:
                datagram, source = self._socket.recvfrom(MAX_BYTES)
            except OSError:  # nothing to read, or an earlier datagram was undeliverable
                return
            try:
                self._on_datagram(datagram, Address(source[0], source[1]))
            except Exception as error:
                self._loop.report(error)  # one bad datagram must not close the port
            if self._socket.fileno() < 0:
                return


def _bound(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    bound = socket.socket(family, socket.SOCK_DGRAM)
    try:
        bound.setblocking(False)
        if family == socket.AF_INET6:
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)  # no IPv4-mapped source addresses
        bound.bind((host, port))
    except OSError:
        bound.close()
        raise
    return bound
