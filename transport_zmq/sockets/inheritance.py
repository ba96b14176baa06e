"""Keeps ports and connections from living on in forked children. It works only on Linux.

ZeroMQ's thread opens and closes descriptors before it reports them, so their numbers may be the host program's by now.
Sockets are therefore recognized by their addresses.
"""

from __future__ import annotations

import socket
from collections.abc import Collection
from contextlib import suppress
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from quorate.actors.runtime import forks
from quorate.system import tcp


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
    binding = tcp.binding_of(descriptor)
    if binding and binding.peer and binding.peer[1] == peer_port:
        withhold(owner, Port(*binding))
    else:
        withhold(owner)


def _ports_of(binding: tcp.Binding) -> set[Port]:
    """Return every `Port` that stands for a socket."""
    host, number, kind, peer = binding
    wildcard = "::" if ":" in host else "0.0.0.0"
    return {Port(host, number, kind), Port(wildcard, number, kind), Port(host, number, kind, peer)}


def _begin_in_child() -> None:
    if ports := {port for ports in _withheld.values() for port in ports}:
        with suppress(OSError):
            for descriptor, binding in tcp.bindings().items():
                if ports & _ports_of(binding):
                    forks.disown(descriptor)
    _withheld.clear()


forks.on_fork(_begin_in_child)
