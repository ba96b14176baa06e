"""The members' client addresses, taken from the settings or else announced by the members themselves."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorate.transport_zmq.errors import InvalidAddress
from quorate.transport_zmq.sockets.address import Address

from .ports import Peers

ANY_HOST = ("0.0.0.0", "::")


def reachable(address: Address) -> str:
    """Convert a listen address to a string that clients can dial; empty for a wildcard host or port 0."""
    return "" if address.host in ANY_HOST or address.port == 0 else str(address)


class ClientAddresses(Mapping[str, str]):
    """The known client addresses, by member id.

    Args:
        configured: addresses from the settings, which take precedence.
        transport: receives the addresses that other members announce.
    """

    def __init__(self, member: str, listen: Address | None, configured: Mapping[str, str], transport: Peers) -> None:
        self._member = member
        self._own = "" if listen is None else _announced(listen)
        self._configured = configured
        self._transport = transport

    def announce(self, listens: str) -> None:
        """Announce this member's client address to the other members: the configured one, or else the bound one."""
        self._own = _announced(Address.parse(listens))
        self._transport.set_client_address(self._configured.get(self._member, self._own))

    def __getitem__(self, member: str) -> str:
        """Return the client address of a member; raise `KeyError` if it is unknown."""
        if member in self._configured:
            return self._configured[member]
        transport = self._transport
        if member == self._member:
            return _complete(self._own, [transport.book.own])
        hosts = [transport.reached(member), *transport.book.addresses(member)]
        address = _complete(transport.client_addresses[member], hosts)
        if not address:
            raise KeyError(member)
        return address

    def __iter__(self) -> Iterator[str]:
        members = dict.fromkeys([self._member, *self._configured, *self._transport.client_addresses])
        return (member for member in members if member in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


def _announced(listen: Address) -> str:
    """Return a listen address as it is announced: `:port` for a wildcard host."""
    return f":{listen.port}" if listen.host in ANY_HOST else str(listen)


def _complete(announced: str, peer_addresses: list[str]) -> str:
    """Fill in an announced address's missing host from the first peer address; empty if the address is unusable."""
    if announced.startswith(":"):
        announced = next((address.rpartition(":")[0] for address in peer_addresses if address), "") + announced
    try:
        return reachable(Address.parse(announced))
    except InvalidAddress:
        return ""
