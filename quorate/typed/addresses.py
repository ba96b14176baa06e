"""Kinds for paths, IP addresses and URLs, which are encoded as strings."""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
    ip_address,
    ip_interface,
    ip_network,
)
from pathlib import Path, PurePath, PurePosixPath
from typing import Any

from .encoding import Encoding, Misfit, Unacceptable
from .kinds import Kind

MAX_ADDRESS_LENGTH = 8192  # in a request; twice Linux's limit for a path, and what web servers allow for a URL


class Address(Kind):
    """The serializer for values that are parsed from a string.

    Attributes:
        parse: builds a value from any of its spellings.
    """

    is_immutable = True

    def __init__(self, text: str, parse: Callable[[str], Any], *classes: type) -> None:
        super().__init__(text)
        self.parse = parse
        self._classes: tuple[Any, ...] = classes or (parse,)

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        if type(taken) not in self._classes and (encoding.is_strict or not self._is_related(taken)):
            raise Misfit(self.text, taken)
        return self._spell(taken)

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not str:
            raise Misfit(self.text, plain)
        if not encoding.is_request:
            return self.parse(plain)
        if len(plain) > MAX_ADDRESS_LENGTH:
            raise Unacceptable(f"has more than {MAX_ADDRESS_LENGTH:,} characters; send it as a str")
        try:
            value = self.parse(plain)
            if self._spell(value) == plain:  # versions of a parser differ on other spellings
                return value
        except ValueError:
            pass
        raise Unacceptable(f"must be a valid {self.text} in its normal form")

    def _is_related(self, value: Any) -> bool:
        return False

    def _spell(self, value: Any) -> str:
        return str(value)


class Paths(Address):
    """The serializer for a path."""

    def _is_related(self, value: Any) -> bool:
        return isinstance(value, PurePath)

    def _spell(self, value: Any) -> str:
        return str(value.as_posix())


class IpAddresses(Address):
    """The serializer for an IP address, interface or network."""

    def _spell(self, value: Any) -> str:
        if value.version == 4:
            return str(value)
        # Python versions print IPv4-mapped addresses differently.
        address, network = getattr(value, "network_address", value), getattr(value, "network", value)
        scope = f"%{address.scope_id}" if address.scope_id else ""
        prefix = f"/{network.prefixlen}" if hasattr(network, "prefixlen") else ""
        return f"{address.packed.hex(':', 2)}{scope}{prefix}"


class Urls(Address):
    """The serializer for one of pydantic's URL classes."""

    def _is_related(self, value: Any) -> bool:
        return isinstance(value, self._classes)


def is_url(cls: Any) -> bool:
    """Whether a class is one of pydantic's URL or DSN classes, in any version of pydantic."""
    return any(base.__module__.startswith("pydantic") and base.__name__.endswith("Url") for base in cls.__mro__)


ADDRESSES: dict[str, Address] = {
    kind.text: kind
    for kind in (
        *[Paths(cls.__name__, cls, type(cls())) for cls in (Path, PurePath, PurePosixPath)],
        *[IpAddresses(cls.__name__, cls) for cls in (IPv4Address, IPv4Interface, IPv4Network)],
        *[IpAddresses(cls.__name__, cls) for cls in (IPv6Address, IPv6Interface, IPv6Network)],
        IpAddresses("IPvAnyAddress", ip_address, IPv4Address, IPv6Address),
        IpAddresses("IPvAnyInterface", ip_interface, IPv4Interface, IPv6Interface),
        IpAddresses("IPvAnyNetwork", ip_network, IPv4Network, IPv6Network),
    )
}
