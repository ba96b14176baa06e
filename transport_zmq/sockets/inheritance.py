"""Keeps ports and connections from living on in forked children. It works only on Linux.

ZeroMQ's thread opens and closes descriptors before it reports them, so their numbers may be the host program's by now.
Sockets are therefore recognized by their addresses.
"""

from __future__ import annotations

import _socket
import socket
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from quorate.actors.runtime import forks

_DESCRIPTORS = Path("/proc/self/fd")
_WILDCARDS: dict[int, str] = {socket.AF_INET: "0.0.0.0", socket.AF_INET6: "::"}


class Port(NamedTuple):
    """A local address. It stands for every socket that has it, or only for the one that is connected to `peer`."""

    host: str
    number: int
    kind: int = socket.SOCK_STREAM
    peer: Any = None


_withheld: WeakKeyDictionary[object, Collection[Port]] = WeakKeyDictionary()


def withhold(owner: object, *ports: Port) -> None:
    """Keep sockets from forked children, instead of the owner's earlier ones."""
    forks.this_process()
    _withheld[owner] = ports


def withhold_connection(owner: object, descriptor: int, peer_port: int) -> None:
    """Like `withhold`, for the outgoing connection that ZeroMQ has reported, unless it is gone already."""
    withhold(owner, *(port for port in _ports_of(descriptor) if port.peer and port.peer[1] == peer_port))


@contextmanager
def _borrowed(descriptor: int) -> Iterator[_socket.socket]:
    # gevent's class would make the host's socket non-blocking. Without the flag, so would a default timeout.
    borrowed = _socket.socket(socket.AF_INET6, socket.SOCK_STREAM | socket.SOCK_NONBLOCK, 0, descriptor)
    try:
        yield borrowed
    finally:
        borrowed.detach()


def _ports_of(descriptor: int) -> set[Port]:
    """Return every `Port` that stands for a descriptor."""
    ports: set[Port] = set()
    if sys.platform == "linux":
        with suppress(OSError), _borrowed(descriptor) as each:
            if wildcard := _WILDCARDS.get(each.getsockopt(socket.SOL_SOCKET, socket.SO_DOMAIN)):
                host, number, *_ = each.getsockname()
                kind = each.getsockopt(socket.SOL_SOCKET, socket.SO_TYPE)
                ports = {Port(host, number, kind), Port(wildcard, number, kind)}
                ports.add(Port(host, number, kind, each.getpeername()))
    return ports


def _begin_in_child() -> None:
    ports = {port for ports in _withheld.values() for port in ports}
    with suppress(OSError):
        for descriptor in [int(path.name) for path in _DESCRIPTORS.iterdir()] if ports else ():
            if ports & _ports_of(descriptor):
                forks.disown(descriptor)
    _withheld.clear()


forks.on_fork(_begin_in_child)
