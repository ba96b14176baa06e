"""`quorate token`: create and revoke the tokens of clients."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.cli.options import PathType
from quorate.client import environment
from quorate.raft.errors import InvalidConfig
from quorate.transport_zmq.errors import TransportError
from quorate.transport_zmq.security import account
from quorate.transport_zmq.security.allow_list import CLIENT
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import TOKEN_ROLES, Token

from .asking import asks, complain, fail, tell

if TYPE_CHECKING:
    from quorate.client.client import Client


@click.group("token")
def command() -> None:
    """Create and revoke the tokens of clients.

    A token is all that a client needs to connect to members that share a secret (quorate secret --help). Pass it in
    QUORATE_TOKEN, --token-file or Client(endpoints, token=...). It does not reveal the secret, but keep it private.

    \b
      quorate token create web --role client
      quorate token revoke web
      quorate token revoked

    \b
    Exit codes:
      0  done
      2  usage error, or the secret cannot be used
      3  timed out; nothing was changed
      4  outcome unknown; it is safe to repeat the command
      5  refused; a retry would be refused too
    """


@command.command()
@click.argument("name")
@click.option(
    "--role",
    type=click.Choice(TOKEN_ROLES),
    default=CLIENT,
    show_default=True,
    help="A reader reads, watches and queries; a client also writes; an admin also changes the cluster, takes backups "
    "and revokes tokens.",
)
@click.option(
    "--secret-file",
    type=PathType(),
    metavar="FILE",
    help="File with the members' secret.  [QUORATE_SECRET_FILE, or the secret in QUORATE_SECRET]",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object, for errors too.")
def create(name: str, role: str, secret_file: Path | None, as_json: bool) -> None:
    """Print the token for the client NAME.

    This needs the secret, but no running cluster. The same secret, name and role always give the same token, so a
    revoked name stays revoked: choose a new one, such as web-2. With several secrets, the token works under each.
    """
    try:
        secrets = environment.secrets() if secret_file is None else Secrets.load(secret_file)
        if secrets is None:
            secrets = account.secrets()
            complain(f"no secret is set, so this token is for this account's members that have none ({secrets.path})")
        token = Token.create(secrets, name, role).encode()
    except (TransportError, InvalidConfig) as error:
        fail(error, as_json)
    tell(as_json, {"name": name, "role": role, "token": token}, token)


@command.command()
@click.argument("name")
@asks
def revoke(client: Client, timeout: float, as_json: bool, name: str) -> None:
    """Revoke all tokens named NAME, and close their connections.

    This needs the secret or the admin role. Members keep no list of tokens, so they cannot detect a misspelt name.
    """
    client.cluster.revoke_token(name, timeout)
    tell(as_json, {"name": name, "revoked": True}, f"the tokens named {name} are revoked")


@command.command()
@click.argument("name")
@asks
def reinstate(client: Client, timeout: float, as_json: bool, name: str) -> None:
    """Undo the revocation of NAME.

    The revoked tokens work again, unless the secret has been rotated since. This needs the secret or the admin role.
    """
    client.cluster.reinstate_token(name, timeout)
    tell(as_json, {"name": name, "revoked": False}, f"the tokens named {name} are not revoked")


@command.command()
@asks
def revoked(client: Client, timeout: float, as_json: bool) -> None:
    """List the revoked names.

    This needs the secret or the admin role.
    """
    names = client.cluster.revoked_tokens(timeout)
    if as_json:
        tell(as_json, {"revoked": names}, "")
    elif names:
        click.echo("\n".join(names))
