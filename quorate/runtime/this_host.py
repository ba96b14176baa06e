"""What a replica with `discover` finds out from its host, so that all replicas can have the same settings."""

from __future__ import annotations

import socket
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.native_threads import original
from quorate.actors.storage.ownership import identity_of
from quorate.raft.membership import MAX_ID_LENGTH
from quorate.raft.storage.errors import StorageError
from quorate.system import accounts
from quorate.transport_zmq.sockets.address import Address, look_up

_ANY_PORT = 9


def data_directory(service: Address) -> Path:
    """Return the default directory. Each service has its own, since processes that share one share a member."""
    return accounts.state_folder() / f"{service.host}-{service.port}"


def member_name(directory: Path) -> str:
    """Return the name in a data directory, since a volume may outlive its container, or else the host's."""
    with suppress(OSError, StorageError):  # the member reports the damage when it starts
        if stored := identity_of(directory):
            return stored.node
    return socket.gethostname()[:MAX_ID_LENGTH]


def all_interfaces() -> str:
    """Return the wildcard address. That of IPv6 accepts IPv4 too."""
    return "::" if socket.has_dualstack_ipv6() else "0.0.0.0"


class Lookup(NamedTuple):
    """What the name server says about the name of a service.

    Attributes:
        name: the name with the search domain in which it was found, which tells two namespaces apart.
        problem: why there are no hosts, with the remedy; or "".
    """

    name: str
    hosts: list[str]
    problem: str = ""


def plain_name(name: str) -> str:
    """Return a DNS name in the form in which names are compared."""
    return name.lower().removesuffix(".")


def find(name: str) -> Lookup:
    """Look the name of a service up. This blocks."""
    plain = plain_name(name)
    try:
        found = original("socket", "getaddrinfo")(name, None, type=socket.SOCK_STREAM, flags=socket.AI_CANONNAME)
    except (OSError, UnicodeError) as error:  # UnicodeError: a malformed name, such as "db1..example"
        if isinstance(error, OSError) and error.errno in (socket.EAI_AGAIN, socket.EAI_FAIL):
            problem = f"the name server does not answer for {name}; check this host's DNS, since the name may be right"
        else:
            problem = (
                f"the name server does not know {name}; check QUORATE_DISCOVER for a typo, and that the name lists "
                "all replicas, including those that are not ready yet"
            )
        return Lookup(plain, [], problem)
    canonical = plain_name(found[0][3]) if found else ""
    hosts = list(dict.fromkeys(str(each[4][0]) for each in found))
    return Lookup(canonical if canonical.startswith(f"{plain}.") else plain, hosts)


class SystemResolver:
    """The `Resolver` of a real process."""

    async def look_up(self, name: str) -> list[str]:
        return await GEVENT.in_thread(look_up, name)

    async def find(self, name: str) -> Lookup:
        return await GEVENT.in_thread(find, name)

    def source_for(self, host: str) -> str:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((host, _ANY_PORT))  # picks a route, and sends nothing
                return str(probe.getsockname()[0])
        except OSError:
            return ""
