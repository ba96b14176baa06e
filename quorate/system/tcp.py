"""Inspects and shuts down ZeroMQ's TCP connections through their file descriptors.

A descriptor may have been reused by the time it is handled here, so `end` also takes the expected remote address.
"""

from __future__ import annotations

import socket as tcp
import struct
import sys
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

DROPPED_BYTES = 64 * 1024 * 1024  # bytes discarded per `recv` call; MSG_TRUNC needs no buffer
REPORTS = sys.platform == "linux"
"""Whether this system reports traffic counters for a connection."""

_INFO = struct.Struct("@52x I 64x Q Q")  # the part of `struct tcp_info` up to the received bytes; since Linux 4.1
_BYTES = struct.Struct("@i")
_NO_LINGER = struct.pack("@HH" if sys.platform == "win32" else "@ii", 1, 0)  # SO_LINGER on, with a timeout of 0

T = TypeVar("T")


class Progress(NamedTuple):
    """A connection's traffic counters.

    Attributes:
        silent_ms: time since data was last received.
        arrived_bytes: sent bytes that the other end has acknowledged.
        read_bytes: received bytes that ZeroMQ has read.
    """

    silent_ms: int
    arrived_bytes: int
    read_bytes: int


def retransmission_limit(ms: int) -> int:
    """Return the value for `zmq.TCP_MAXRT`. Under Wine, any limit makes connections fail."""
    return 0 if sys.platform == "win32" else ms


def peer_of(descriptor: int) -> Any:
    """Return the address and port of the other end; None if the connection has ended."""
    return _with(descriptor, tcp.socket.getpeername)


def progress_of(descriptor: int) -> Progress | None:
    """Return a connection's counters; None if it is closed, or the system does not report them."""
    return _with(descriptor, _progress) if REPORTS else None


def unsent_bytes(descriptor: int) -> int:
    """Return how many bytes the kernel still has to deliver to the other end."""
    return _with(descriptor, _unsent_bytes) or 0


def end(descriptor: int, peer: Any, *, at_once: bool = False) -> None:
    """Shut down the connection to `peer`; ZeroMQ notices and closes the descriptor.

    Args:
        peer: as returned by `peer_of`.
        at_once: whether to discard unsent data, which could otherwise arrive after a partition heals.
    """

    def shut_down(socket: tcp.socket) -> None:
        if socket.getpeername() == peer:
            if at_once:
                socket.setsockopt(tcp.SOL_SOCKET, tcp.SO_LINGER, _NO_LINGER)
            socket.shutdown(tcp.SHUT_RDWR)
            _discard_received(socket)

    _with(descriptor, shut_down)


if sys.platform == "linux":
    import fcntl
    import termios

    def _progress(socket: tcp.socket) -> Progress | None:
        info = socket.getsockopt(tcp.IPPROTO_TCP, tcp.TCP_INFO, _INFO.size)
        if len(info) < _INFO.size:
            return None
        silent_ms, arrived, received = _INFO.unpack(info)
        return Progress(silent_ms, arrived, received - _ask(socket, termios.FIONREAD))

    def _unsent_bytes(socket: tcp.socket) -> int:
        return _ask(socket, termios.TIOCOUTQ)

    def _ask(socket: tcp.socket, what: int) -> int:
        return int(_BYTES.unpack(fcntl.ioctl(socket.fileno(), what, bytes(_BYTES.size)))[0])

    def _discard_received(socket: tcp.socket) -> None:
        """Drain a socket that is shut down, or ZeroMQ would still read and buffer what the kernel holds."""
        while socket.recv(DROPPED_BYTES, tcp.MSG_TRUNC | tcp.MSG_DONTWAIT):
            pass

else:

    def _progress(socket: tcp.socket) -> Progress | None:
        return None

    def _unsent_bytes(socket: tcp.socket) -> int:
        return 0

    def _discard_received(socket: tcp.socket) -> None:
        """Do nothing: the shutdown has discarded it."""


def _with(descriptor: int, use: Callable[[tcp.socket], T]) -> T | None:
    """Call a function with the socket of a descriptor, and return its result; None if the descriptor is closed."""
    try:
        # Python uses the family only to size the address buffer, and an IPv4 address fits too.
        socket = tcp.socket(tcp.AF_INET6, tcp.SOCK_STREAM, 0, descriptor)
    except OSError:
        return None
    try:
        return use(socket)
    except OSError:
        return None
    finally:
        socket.detach()
