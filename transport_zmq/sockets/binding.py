"""Chooses the IP addresses to bind: `localhost` may be 127.0.0.1, ::1 or both, and a machine may lack one."""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable

from quorate.system import tcp
from quorate.transport_zmq.errors import CannotListen

from .address import Address, Resolve

IN_USE = "Address already in use"  # systems word this differently, and some obscurely


def hosts_of(address: Address, resolve: Resolve) -> list[str]:
    """Return the IP addresses to bind for an address, IPv4 first.

    `[::]` stands for all interfaces, so it works in a kernel without IPv6 too.

    Raises:
        CannotListen: the host name does not resolve.
    """
    if address.host == "::" and not _has_ipv6():
        return ["0.0.0.0"]
    hosts = [address.host] if address.is_literal else resolve(address.host)
    if not hosts:
        raise CannotListen.on_name(str(address), address.host)
    return sorted(hosts, key=lambda host: ":" in host)


def open_one[T](address: Address, resolve: Resolve, open: Callable[[str], T]) -> T:
    """Call `open` with each of the host's IP addresses, and return the first result that succeeds.

    Raises:
        CannotListen: the port is in use, or the address is not local.
    """
    problems = []
    for host in hosts_of(address, resolve):
        try:
            return open(host)
        except OSError as error:
            problems.append(error)
    problem = problems[0]
    why = IN_USE if problem.errno == errno.EADDRINUSE else problem.strerror or str(problem)
    raise CannotListen(str(address), why) from problem


def listen_tcp(address: Address, resolve: Resolve, backlog: int, new: Callable[[int], socket.socket]) -> socket.socket:
    """Return a non-blocking listening socket, which `new` creates for an address family.

    Raises:
        CannotListen: the port is in use, or the address is not local.
    """

    def listen(host: str) -> socket.socket:
        listening = new(socket.AF_INET6 if ":" in host else socket.AF_INET)
        try:
            tcp.allow_restart(listening)
            if host == "::":  # accept IPv4 whatever the system's default, as ZeroMQ's ports do
                listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            listening.bind((host, address.port))
            listening.listen(backlog)
        except OSError:
            listening.close()
            raise
        listening.setblocking(False)
        return listening

    return open_one(address, resolve, listen)


def _has_ipv6() -> bool:
    try:
        socket.socket(socket.AF_INET6).close()
    except OSError as error:
        return error.errno != errno.EAFNOSUPPORT
    return True
