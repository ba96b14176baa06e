"""The UDP transport, for Wi-Fi, Ethernet or loopback."""

import asyncio
import errno
import select
import socket

from raft import const

from .supervisor import supervise
from .transport import DatagramTransport

DATAGRAM_BYTES = 1200  # small enough to avoid IP fragmentation
_POLLIN = const(1)
_RETRY_MS = const(2000)  # between lookups of a host name
_RETRY_FACTOR = const(60)  # a lookup blocks the member, so a slow one also waits this multiple of its duration
_SLOW_MS = const(500)  # a lookup that blocks for longer could outlast a tenure, with the leader's outputs on


class UdpTransport(DatagramTransport):
    """A transport that sends datagrams over UDP.

    Args:
        link: the listen address, like `udp://0.0.0.0:7400`.
        peers: see `DatagramTransport`; addresses look like `udp://192.168.1.12:7400`. Host names are looked up after
            `open`, because the network may not be up yet, until they resolve or the peer gets in touch.

    Raises:
        ValueError: an address is malformed, or the link's host name does not resolve.
        OSError: the port is in use.
    """

    def __init__(self, id: str, link: str, peers: "dict[str, dict[str, str]]", random, now_ms) -> None:
        super().__init__(id, peers, _address_or_name, Socket(address_of(link)), DATAGRAM_BYTES, random, now_ms)

    def open(self, board) -> None:
        """Deliver incoming messages to a board until it stops, and look up the peers' host names."""
        super().open(board)
        self.is_resolving = str in [type(self._addresses[peer]) for peer in self._names]
        self._tasks.append(asyncio.create_task(supervise(board, "the name lookup", self._resolve, board)))

    async def _resolve(self, board) -> None:
        """Repeat failed lookups; slow ones only while there is no leader, so they cannot disturb a working mesh."""
        addresses = self._addresses
        failed = {peer: (-_RETRY_MS, 0) for peer in addresses if type(addresses[peer]) is str}  # when, and how slowly
        while failed and not board.is_stopped:
            for peer in sorted(failed):
                now = self._now()
                began_ms, took_ms = failed[peer]
                is_due = now >= began_ms + _RETRY_MS + _RETRY_FACTOR * took_ms
                if type(addresses[peer]) is str and is_due and (took_ms < _SLOW_MS or board.node.role.leader is None):
                    try:
                        addresses[peer] = address_of(addresses[peer])
                    except ValueError as error:
                        board.problems["peer " + peer] = str(error)
                        failed[peer] = (now, self._now() - now)
                if type(addresses[peer]) is not str:
                    del failed[peer]
                    board.problems.pop("peer " + peer, None)
                await asyncio.sleep(0.1)  # let the member run, and the watchdog be fed, between two lookups
        self.is_resolving = False


def address_of(text: str):
    """Resolve `udp://host:port` to a socket address, whose type depends on the interpreter."""
    host, port = _split(text)
    try:
        return socket.getaddrinfo(host, port, socket.AF_INET)[0][-1]
    except (OSError, IndexError):  # an ESP32 may return no results instead of raising
        raise ValueError(f"the host name {host} does not resolve: check the network, or write the address in digits")


def _address_or_name(text: str):
    """Like `address_of`, but return the text itself if it needs a lookup."""
    return address_of(text) if _split(text)[0].replace(".", "").isdigit() else text


def _split(text: str) -> "tuple[str, int]":
    host, _, port = text[len("udp://") :].rpartition(":")
    if not text.startswith("udp://") or not host or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"the address must be like udp://192.168.1.12:7400, not {text}")
    return host, int(port)


class Socket:
    """A UDP socket, as the carrier of a `DatagramTransport`."""

    def __init__(self, address) -> None:
        self.source = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.source.setblocking(False)
        self.source.bind(address)
        poll = getattr(select, "poll", None)  # CPython on Windows has none
        self._arrival = poll and poll()
        if self._arrival:
            self._arrival.register(self.source, _POLLIN)

    def send(self, address, datagram: bytes) -> bool:
        """Send a datagram; return False if the send buffer is full."""
        if type(address) is str:
            return True  # the host name has not resolved yet: drop the datagram
        try:
            self.source.sendto(datagram, address)
        except OSError as error:
            return error.errno != errno.EAGAIN  # other errors are not transient: drop the datagram
        return True

    def receive(self):
        """Return the next datagram with its sender's address, or None."""
        if self._arrival and not self._arrival.poll(0):  # allocates less than the exception from an empty socket
            return None
        try:
            datagram, address = self.source.recvfrom(DATAGRAM_BYTES)
        except OSError:
            return None
        return address, datagram

    def close(self) -> None:
        self.source.close()
