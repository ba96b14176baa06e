"""The members' client addresses, taken from the settings or else announced by the members themselves."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from transport_zmq.errors import InvalidAddress
from transport_zmq.peers.transport import PeerTransport
from transport_zmq.sockets.address import Address

ANY_HOST = ("0.0.0.0", "::")


def reachable(address: Address) -> str:
    """Return a listen address as a string to dial; empty for a wildcard host or port 0."""
    return "" if address.host in ANY_HOST or address.port == 0 else str(address)


class ClientAddresses(Mapping[str, str]):
    """The known client addresses, by member id.

    Args:
        configured: addresses from the settings, which take precedence.
        transport: receives the addresses that other members announce.
    """

    def __init__(self, member: str, listen: Address, configured: Mapping[str, str], transport: PeerTransport) -> None:
        self._fixed = {member: reachable(listen), **configured}
        self._transport = transport

    def announce(self, listens: str) -> None:
        """Announce this member's client port to the other members."""
        address = Address.parse(listens)
        self._transport.set_client_address(f":{address.port}" if address.host in ANY_HOST else listens)

    def __getitem__(self, member: str) -> str:
        """Return the client address of a member; raise `KeyError` if it is unknown."""
        if member in self._fixed:
            return self._fixed[member]
        said = self._transport.client_addresses[member]
        host = ""
        if said.startswith(":"):
            places = [self._transport.reached(member), *self._transport.book.addresses(member)]
            host = next((place.rpartition(":")[0] for place in places if place), "")
        try:
            return str(Address.parse(host + said))
        except InvalidAddress:
            raise KeyError(member) from None

    def __iter__(self) -> Iterator[str]:
        return (
            member for member in {**self._fixed, **self._transport.client_addresses} if self.get(member) is not None
        )

    def __len__(self) -> int:
        return sum(1 for _ in self)
