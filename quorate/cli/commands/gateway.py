"""`quorate gateway`: serve a cluster as HTTP and JSON."""

from __future__ import annotations

import re
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import click

from quorate.actors.client.deadline import Deadline
from quorate.cli.options import PathType
from quorate.client.settings import settings_from
from quorate.raft.errors import RaftError
from quorate.runtime.errors import CANNOT_LISTEN, MissingLibrary
from quorate.runtime.options import Unreadable, hosts
from quorate.system.support import require_unix
from quorate.transport_zmq.errors import CannotListen, InvalidAddress
from quorate.transport_zmq.security.tokens import ANONYMOUS, Token
from quorate.transport_zmq.sockets.address import Address

from .asking import credentials, destination, given_flags, option_value, with_connection_options
from .settings_options import refuse

# The extra "gateway": each library's lowest version, and the first that is too new.
LIBRARIES = {
    "fastapi": ("0.135", "1"),
    "httptools": ("0.9", "1"),
    "pydantic": ("2.14", "3"),
    "starlette": ("0.46", "2"),
    "uvicorn": ("0.59", "0.60"),
    "uvloop": ("0.23", "1"),
}

_ORIGIN = re.compile(r"[a-z][a-z0-9+.-]*://([a-z0-9._-]+|\[[0-9a-f:.]+\])(:[0-9]{1,5})?")
_DEFAULT_PORT = re.compile(r"^(http://.*):80$|^(https://.*):443$")


def _address(context: click.Context, parameter: click.Parameter, text: str) -> Address:
    try:
        return Address.parse(text)
    except InvalidAddress as error:
        raise click.BadParameter(str(error)) from None


def _hosts(context: click.Context, parameter: click.Parameter, given: tuple[str, ...]) -> tuple[str, ...]:
    try:
        return hosts(",".join(given))
    except Unreadable:
        raise click.BadParameter("give a name without a scheme or port, such as api.example, or * for any") from None


def _origins(context: click.Context, parameter: click.Parameter, given: tuple[str, ...]) -> list[str]:
    """Return the origins as browsers spell them."""
    origins = [_DEFAULT_PORT.sub(r"\1\2", text.lower().removesuffix("/")) for text in given]
    if not all(map(_ORIGIN.fullmatch, origins)):
        raise click.BadParameter("give a scheme, a host and an optional port, such as https://app.example:8443")
    return origins


@click.command("gateway")
@click.option(
    "--listen",
    default="127.0.0.1:7401",
    show_default=True,
    metavar="HOST:PORT",
    callback=_address,
    help="Address for HTTP. Any but the loopback needs TLS and --require-token.",
)
@click.option("--tls-cert", type=PathType(), metavar="FILE", help="Serve HTTPS with this PEM certificate chain.")
@click.option("--tls-key", type=PathType(), metavar="FILE", help="The certificate's private key, in PEM.")
@click.option(
    "--require-token", is_flag=True, help="Reject requests without a bearer token, and use no credentials of its own."
)
@click.option(
    "--allow-host",
    multiple=True,
    metavar="NAME",
    callback=_hosts,
    help="A name to accept in the Host header besides IP addresses and localhost, or * for any. Repeatable.",
)
@click.option(
    "--allow-origin",
    multiple=True,
    metavar="ORIGIN",
    callback=_origins,
    help="Let web pages from this origin use the gateway, such as https://app.example. Repeatable.",
)
@with_connection_options
def command(
    listen: Address,
    tls_cert: Path | None,
    tls_key: Path | None,
    require_token: bool,
    allow_host: tuple[str, ...],
    allow_origin: list[str],
    timeout: float,
) -> None:
    """Serve a cluster as HTTP and JSON.

    The gateway is an ordinary client, so any number may run, and it may start before the cluster.

    \b
      quorate gateway &
      curl -X PUT --data-binary hello http://127.0.0.1:7401/v1/kv/greeting
      curl http://127.0.0.1:7401/v1/kv/greeting
      curl http://127.0.0.1:7401/openapi.json

    A request with the header "Authorization: Bearer TOKEN" acts with that token, from quorate token create. Any other
    request acts with the gateway's own token or key. A gateway that has neither serves such requests only for its own
    account, unless the members have --insecure-bind. --timeout applies to each call to the cluster.

    SIGTERM and Ctrl-C end all streams, and give other requests two seconds to finish. The certificate is reloaded
    when its files change, and on SIGHUP.

    \b
    Exit codes:
      0  clean shutdown
      2  invalid options, keys or certificate, or the extra "gateway" is not installed
      4  the port is in use
    """
    require_unix("the gateway")
    if (tls_cert is None) != (tls_key is None):
        raise click.UsageError("--tls-cert and --tls-key must be used together")
    if not listen.is_loopback and not (tls_cert and require_token):
        refuse(
            f"{listen} can be reached from other machines, which needs both TLS and tokens; "
            "give --tls-cert, --tls-key and --require-token, or listen on 127.0.0.1"
        )
    _check_libraries()

    # Imported here, so that --help is quick and works without the extra.
    from quorate.client.async_client import AsyncClient
    from quorate.client.connections.remote import AnyMachine
    from quorate.daemon import logs
    from quorate.gateway import server
    from quorate.gateway.server import Certificate

    endpoints = option_value("endpoints")
    discover = not option_value("no_discover")
    try:
        Deadline(timeout)
        own = _no_credentials() if require_token else credentials()
        place: dict[str, Any] = {"endpoints": endpoints, "discover": discover} if require_token else destination()
        settings_from(endpoints, None, own.get("keys"), own.get("server_keys", ()), None, own.get("token"))
    except RaftError as error:
        refuse(error)

    def connect(token: Token | None) -> AsyncClient:
        if token is None:
            return AsyncClient(machine=AnyMachine, **place, **own)
        identity: dict[str, Any] = {"token": token}
        if token is ANONYMOUS:
            return AsyncClient(machine=AnyMachine, **place, **identity)
        return AsyncClient(endpoints, machine=AnyMachine, discover=discover, **identity)  # a token needs a client port

    has_credentials = any(own.values())
    certificate = Certificate(tls_cert, tls_key) if tls_cert and tls_key else None
    log = logs.set_up("gateway", "info", "human")
    try:
        server.run(
            server.Settings(
                listen, connect, timeout, certificate, require_token, has_credentials, allow_host, allow_origin
            )
        )
    except CannotListen as error:
        refuse(error, CANNOT_LISTEN)
    except RaftError as error:
        refuse(error)
    finally:
        log.close()


def _check_libraries() -> None:
    from importlib.metadata import PackageNotFoundError, version

    for library, (lowest, beyond) in LIBRARIES.items():
        if find_spec(library) is None:
            refuse(MissingLibrary("the gateway", "gateway", library))
        with suppress(PackageNotFoundError):  # a bundled program may have no metadata
            if not _numbers(lowest) <= _numbers(found := version(library)) < _numbers(beyond):
                refuse(
                    f"the gateway needs {library} >={lowest},<{beyond}, but {found} is installed; "
                    "run pip install 'quorate-raft[gateway]'"
                )


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall("[0-9]+", version)]


def _no_credentials() -> dict[str, Any]:
    """Reject flags that would have no effect. Credentials in the environment may be meant for other commands."""
    for flag in given_flags("token_file", "secret_file", "key_file", "server_key"):
        raise click.UsageError(f"with --require-token each request brings its own token; remove {flag}")
    return {}
