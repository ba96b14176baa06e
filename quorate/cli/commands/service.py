"""The service that the replicas' own variables describe: QUORATE_DISCOVER, and their secret."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.client import environment
from quorate.raft.errors import InvalidConfig
from quorate.transport_zmq.errors import InvalidAddress
from quorate.transport_zmq.security.secret import Secrets

if TYPE_CHECKING:
    from quorate.client.settings import Service
    from quorate.transport_zmq.sockets.address import Address

CLIENT_PORT_VARIABLES = ("QUORATE_CLIENT_LISTEN", "QUORATE_CONFIG")  # with these, a member may have a client port
CONNECT_S = 1.0


def names_service() -> bool:
    """Whether QUORATE_DISCOVER is set."""
    return os.environ.get(environment.DISCOVER, "").strip() not in ("", "off")


def service_address() -> Address:
    """Return the value of QUORATE_DISCOVER; raise `InvalidConfig`."""
    from quorate.transport_zmq.sockets.address import Address  # imported lazily, so that --help need not wait

    text = os.environ.get(environment.DISCOVER, "").strip()
    with suppress(InvalidAddress):
        address = Address.parse(text)
        if address.port and "$" not in text:
            return address
    raise InvalidConfig(environment.DISCOVER, text, "the replicas' DNS name and peer port, for example web:7101")


def given_secrets(file: Path | None) -> Secrets | None:
    """Return the replicas' secrets from a file, or else from the environment; raise `InvalidSecret`, `KeyFileError`."""
    return environment.secrets() if file is None else Secrets.load(file)


def given_service(secret_file: Path | None) -> Service:
    """Return the service as a client takes it; raises the errors of the two functions above."""
    from quorate.client.settings import Service
    from quorate.runtime.this_host import find

    return Service(service_address(), given_secrets(secret_file), find)


def has_local_client_port() -> bool:
    """Whether the command runs beside a member that was given the default client port.

    Such a service may have a firewall that admits its client ports, but not its guest ports.
    """
    if not any(os.environ.get(name) for name in CLIENT_PORT_VARIABLES):
        return False
    import socket

    host, _, port = environment.DEFAULT_ENDPOINTS.rpartition(":")
    try:
        socket.create_connection((host, int(port)), CONNECT_S).close()
    except OSError:
        return False
    return True
