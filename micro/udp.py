"""The UDP transport, for Wi-Fi, Ethernet or loopback."""

import errno
import select
import socket

from .transport import DatagramTransport

DATAGRAM_BYTES = 1200  # small enough to avoid IP fragmentation


class UdpTransport(DatagramTransport):
    """A transport that sends datagrams over UDP.

    Args:
        link: the listen address, like `udp://0.0.0.0:7400`.
        peers: see `DatagramTransport`; addresses look like `udp://192.168.1.12:7400`. Names are resolved once.

    Raises:
        ValueError: an address is malformed, or a host name does not resolve.
        OSError: the port is in use.
    """

    def __init__(self, id: str, link: str, peers: "dict[str, dict[str, str]]", random, now_ms) -> None:
        super().__init__(id, peers, address_of, Socket(address_of(link)), DATAGRAM_BYTES, random, now_ms)


def address_of(text: str):
    """Resolve `udp://host:port` to a socket address, whose type depends on the interpreter."""
    host, colon, port = text[len("udp://") :].rpartition(":")
    if not text.startswith("udp://") or not host or not port.isdigit() or int(port) > 65535:
        raise ValueError(f"the address must be like udp://192.168.1.12:7400, not {text}")
    try:
        return socket.getaddrinfo(host, int(port), socket.AF_INET, socket.SOCK_DGRAM)[0][-1]
    except OSError:
        raise ValueError(f"nobody knows {host}: connect to the network first, or write the address in digits")


class Socket:
    """A UDP socket, as the carrier of a `DatagramTransport`."""

    def __init__(self, address) -> None:
        self.source = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.source.setblocking(False)
        self.source.bind(address)
        self._arrival = select.poll()
        self._arrival.register(self.source, select.POLLIN)

    def send(self, address, datagram: bytes) -> bool:
        """Send a datagram; return False if the send buffer is full."""
        try:
            self.source.sendto(datagram, address)
        except OSError as error:
            return error.errno != errno.EAGAIN  # other errors are not transient: drop the datagram
        return True

    def receive(self):
        """Return the next datagram with its sender's address, or None."""
        if not self._arrival.poll(0):  # polling allocates less than the exception from an empty socket
            return None
        try:
            datagram, address = self.source.recvfrom(DATAGRAM_BYTES)
        except OSError:
            return None
        return address, datagram

    def close(self) -> None:
        self.source.close()
