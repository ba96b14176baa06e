"""What a replica with `discover` finds out from its host, so that all replicas can have the same settings."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from pathlib import Path

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.storage.ownership import identity_of
from quorate.raft.membership import MAX_ID_LENGTH
from quorate.raft.storage.errors import StorageError
from quorate.transport_zmq.sockets.address import Address, look_up

_ANY_PORT = 9


def data_directory(service: Address) -> Path:
    """Return the default directory. Each service has its own, since processes that share one share a member."""
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return Path(state, "quorate", f"{service.host}-{service.port}")


def member_name(directory: Path) -> str:
    """Return the name in a data directory, since a volume may outlive its container, or else the host's."""
    with suppress(OSError, StorageError):  # the member reports the damage when it starts
        if stored := identity_of(directory):
            return stored.node
    return socket.gethostname()[:MAX_ID_LENGTH]


def all_interfaces() -> str:
    """Return the wildcard address. That of IPv6 accepts IPv4 too."""
    return "::" if socket.has_dualstack_ipv6() else "0.0.0.0"


class SystemResolver:
    """The `Resolver` of a real process."""

    async def look_up(self, name: str) -> list[str]:
        return await GEVENT.in_thread(look_up, name)

    def source_for(self, host: str) -> str:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((host, _ANY_PORT))  # picks a route, and sends nothing
                return str(probe.getsockname()[0])
        except OSError:
            return ""
