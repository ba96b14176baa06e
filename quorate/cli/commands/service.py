"""The service that the replicas' own variables describe: QUORATE_DISCOVER, and their secret."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.client import environment
from quorate.raft.errors import InvalidConfig
from quorate.transport_zmq.security.secret import Secrets

if TYPE_CHECKING:
    from quorate.client.settings import Service

CLIENT_PORT_VARIABLES = ("QUORATE_CLIENT_LISTEN", "QUORATE_CONFIG")  # with these, a member may have a client port
CONNECT_S = 1.0


def names_service() -> bool:
    """Whether QUORATE_DISCOVER is set."""
    return os.environ.get(environment.DISCOVER, "").strip() not in ("", "off")


def given_service(secret_file: Path | None) -> Service:
    """Return the service, with the secret from a file or else from the environment.

    Raises:
        InvalidConfig, InvalidSecret, KeyFileError: a variable or the file cannot be used.
    """
    # Imported here, so that --help and usage errors do not wait for them.
    from quorate.client.settings import Service
    from quorate.transport_zmq.errors import InvalidAddress
    from quorate.transport_zmq.sockets.address import Address

    text = os.environ.get(environment.DISCOVER, "").strip()
    try:
        address = Address.parse(text)
    except InvalidAddress:
        address = Address(text, 0)
    if not address.port or "$" in text:
        raise InvalidConfig(environment.DISCOVER, text, "the replicas' DNS name and peer port, for example web:7101")
    return Service(address, environment.secrets() if secret_file is None else Secrets.load(secret_file))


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
