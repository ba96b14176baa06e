"""Chooses the IP addresses to bind: `localhost` may be 127.0.0.1, ::1 or both, and a machine may lack one."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from quorate.transport_zmq.errors import CannotListen

from .address import Address, Resolve

T = TypeVar("T")


def hosts_of(address: Address, resolve: Resolve) -> list[str]:
    """Return the IP addresses to bind for an address, IPv4 first.

    Raises:
        CannotListen: the host name does not resolve.
    """
    hosts = [address.host] if address.is_literal else resolve(address.host)
    if not hosts:
        raise CannotListen.on_name(str(address), address.host)
    return sorted(hosts, key=lambda host: ":" in host)


def open_one(address: Address, resolve: Resolve, open: Callable[[str], T]) -> T:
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
    raise CannotListen(str(address), problems[0].strerror or str(problems[0])) from problems[0]
