"""The host names under which the HTTP port answers.

This guards against DNS rebinding (see etcd's CVE-2018-1099). A browser only lets a page read responses from the page's
own host name. But an attacker can point that name at this port after a victim has opened the page, which can then read
everything served here. Such a request still has the attacker's name in its `Host` header, so the port accepts only
names that an attacker cannot register.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from quorate.actors.lists import ALL

# Suffixes that nobody can register: RFC 6761 and 8375, ICANN's "internal", appendix G of RFC 6762, and Kubernetes
# service names.
_PRIVATE = (
    "localhost",
    "local",
    "internal",
    "svc",
    "home.arpa",
    "intranet",
    "private",
    "corp",
    "home",
    "lan",
)


class HostNames:
    """The host names that the HTTP server accepts in a `Host` header.

    IP addresses are always accepted.

    Args:
        names: additional names; "*" for any.
        private: whether to accept names without a dot, and names with a private suffix.
    """

    def __init__(self, names: Iterable[str] = (), *, private: bool = True) -> None:
        self._private = private
        self._names = frozenset(name.lower().removesuffix(".") for name in names)

    def knows(self, host: str) -> bool:
        """Return whether to accept a `Host` header. An empty one is accepted: only non-browser clients omit it."""
        name = name_in(host)
        return (
            not host
            or ALL in self._names
            or name in self._names
            or (self._private and _is_private(name))
            or _is_address(name)
        )


def name_in(host: str) -> str:
    """Return the name or the address in a `Host` header, without the port."""
    name, colon, port = host.strip().lower().rpartition(":")
    has_port = colon and (port.isdigit() or not port) and (":" not in name or name.endswith("]"))
    return (name if has_port else host.strip().lower()).removesuffix(".")


def _is_private(name: str) -> bool:
    return "." not in name.strip("[]") or name.endswith(tuple(f".{end}" for end in _PRIVATE))


def _is_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name.removeprefix("[").removesuffix("]"))
    except ValueError:
        return False
    return True
