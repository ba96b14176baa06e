"""TCP ports, and ZeroMQ's connections, which are inspected and shut down through their file descriptors.

A descriptor may have been reused by the time it is handled here, so `end` also takes the expected remote address.
"""

from __future__ import annotations

import _socket
import os
import socket as tcp
import struct
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from functools import cache
from typing import Any, NamedTuple

CAN_END = sys.platform != "win32"
"""Whether `end` has an effect. On Windows, ZeroMQ aborts the process if one of its connections is shut down."""

DROPPED_BYTES = 64 * 1024 * 1024  # bytes discarded per `recv` call; MSG_TRUNC needs no buffer

_INFO = struct.Struct("@52x I 64x Q Q")  # the part of `struct tcp_info` up to the received bytes; since Linux 4.1
_BYTES = struct.Struct("@i")
_SO_NWRITE = 0x1024  # of macOS, which `socket` does not name
_NO_LINGER = struct.pack("@ii", 1, 0)  # SO_LINGER on, with a timeout of 0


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


class Binding(NamedTuple):
    """The addresses of a TCP or UDP socket. `peer` is None unless it is connected."""

    host: str
    port: int
    kind: int
    peer: Any


def allow_restart(listener: tcp.socket) -> None:
    """Let a socket bind a port whose earlier connections are still in TIME_WAIT."""
    if sys.platform != "win32":  # Windows allows that anyway, and with this option would bind a port that is in use
        listener.setsockopt(tcp.SOL_SOCKET, tcp.SO_REUSEADDR, 1)


@cache
def reports_progress() -> bool:
    """Whether this system has traffic counters for `progress_of`. Only Linux does, and not in every sandbox."""
    try:
        probe = _socket.socket()
    except OSError:  # out of descriptors, which says nothing about the system
        return sys.platform == "linux"
    with closing(probe), suppress(OSError):
        return _progress(probe) is not None
    return False


def retransmission_limit(ms: int) -> int:
    """Return the value for `zmq.TCP_MAXRT`. Under Wine, any limit makes connections fail."""
    return 0 if sys.platform == "win32" else ms


def peer_of(descriptor: int) -> Any:
    """Return the address and port of the other end; None if the connection has ended."""
    return _with(descriptor, _socket.socket.getpeername)


def progress_of(descriptor: int) -> Progress | None:
    """Return a connection's counters; None if it is closed, or the system does not report them."""
    return _with(descriptor, _progress)


def unsent_bytes(descriptor: int) -> int:
    """Return how many bytes the kernel still has to deliver to the other end; 0 if that is unknown."""
    return _with(descriptor, _unsent_bytes) or 0


def binding_of(descriptor: int) -> Binding | None:
    """Return a socket's addresses; None unless the descriptor is an IP socket."""

    def inspect(socket: _socket.socket) -> Binding | None:
        if not _is_ip(socket):
            return None
        host, port, *_ = socket.getsockname()
        return Binding(host, port, socket.getsockopt(tcp.SOL_SOCKET, tcp.SO_TYPE), peer_of(descriptor))

    return _with(descriptor, inspect)


def end(descriptor: int, peer: Any, *, at_once: bool = False) -> None:
    """Shut down the connection to `peer`; ZeroMQ notices and closes the descriptor.

    Args:
        peer: as returned by `peer_of`.
        at_once: whether to discard unsent data, which could otherwise arrive after a partition heals.
    """

    def shut_down(socket: _socket.socket) -> None:
        if socket.getpeername() == peer:
            if at_once:
                socket.setsockopt(tcp.SOL_SOCKET, tcp.SO_LINGER, _NO_LINGER)
            socket.shutdown(tcp.SHUT_RDWR)
            _discard_received(socket)

    if CAN_END:
        _with(descriptor, shut_down)


if sys.platform == "linux":
    import fcntl
    import termios

    _BORROWED = tcp.SOCK_STREAM | tcp.SOCK_NONBLOCK  # without the flag, a default timeout would change its mode

    def bindings() -> dict[int, Binding]:
        """Return this process's IP sockets by descriptor. Only Linux lists them."""
        try:
            descriptors = [int(name) for name in os.listdir("/proc/self/fd")]
        except OSError:
            return {}
        return {descriptor: binding for descriptor in descriptors if (binding := binding_of(descriptor))}

    def _is_ip(socket: _socket.socket) -> bool:
        return socket.getsockopt(tcp.SOL_SOCKET, tcp.SO_DOMAIN) in (tcp.AF_INET, tcp.AF_INET6)

    def _progress(socket: _socket.socket) -> Progress | None:
        info = socket.getsockopt(tcp.IPPROTO_TCP, tcp.TCP_INFO, _INFO.size)
        if len(info) < _INFO.size:
            return None
        silent_ms, arrived, received = _INFO.unpack(info)
        return Progress(silent_ms, arrived, received - _ask(socket, termios.FIONREAD))

    def _unsent_bytes(socket: _socket.socket) -> int:
        return _ask(socket, termios.TIOCOUTQ)

    def _ask(socket: _socket.socket, what: int) -> int:
        return int(_BYTES.unpack(fcntl.ioctl(socket.fileno(), what, bytes(_BYTES.size)))[0])

    def _discard_received(socket: _socket.socket) -> None:
        """Drain a socket that is shut down, or ZeroMQ would still read and buffer what the kernel holds."""
        while socket.recv(DROPPED_BYTES, tcp.MSG_TRUNC | tcp.MSG_DONTWAIT):
            pass

else:
    _BORROWED = tcp.SOCK_STREAM

    def bindings() -> dict[int, Binding]:
        """Return this process's IP sockets by descriptor. Only Linux lists them."""
        return {}

    def _is_ip(socket: _socket.socket) -> bool:
        return isinstance(socket.getsockname(), tuple)

    def _progress(socket: _socket.socket) -> Progress | None:
        return None

    def _unsent_bytes(socket: _socket.socket) -> int:
        return socket.getsockopt(tcp.SOL_SOCKET, _SO_NWRITE) if sys.platform == "darwin" else 0

    def _discard_received(socket: _socket.socket) -> None:
        """Do nothing: the shutdown has discarded it."""


def _with[T](descriptor: int, use: Callable[[_socket.socket], T]) -> T | None:
    """Call a function with the socket of a descriptor, and return its result; None if the descriptor is closed."""
    try:
        # Python uses the family only to size the address buffer, and an IPv4 address fits too.
        # `socket.socket` may be gevent's, which would make a socket of the host program non-blocking.
        socket = _socket.socket(tcp.AF_INET6, _BORROWED, 0, descriptor)
    except OSError:
        return None
    try:
        return use(socket)
    except OSError:
        return None
    finally:
        socket.detach()
