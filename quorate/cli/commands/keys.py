"""`quorate keys`: create keys and manage the allow-list."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from quorate.actors.text import one_line
from quorate.cli.console import print_table
from quorate.cli.options import JSON, PathType
from quorate.system import shells
from quorate.system.paths import exists
from quorate.transport_zmq.errors import InvalidAllowList, TransportError
from quorate.transport_zmq.security.allow_list import CLIENT, PEER, ROLES, AllowList
from quorate.transport_zmq.security.allow_list_file import allow as put_on_list
from quorate.transport_zmq.security.allow_list_file import revoke as take_off_list
from quorate.transport_zmq.security.keys import KeyPair, is_key, is_key_file

from .settings_options import refuse

FILE = PathType(dir_okay=False)
AGAIN = "Copy the list to all hosts. Members reload it by themselves."


@click.group("keys")
def command() -> None:
    """Create keys and manage the allow-list.

    A shared secret takes fewer steps (quorate secret --help). Use an allow-list if no member may impersonate another.

    Every member and client has a file with its secret key. The file never leaves its host, and only its owner may read
    it. One allow-list, the same on all members, has the public keys and their roles:

    \b
      peer    a member; its name on the list is its id
      reader  reads, watches and queries
      client  reads and writes
      admin   reads and writes, and changes the cluster

    \b
    On each host, create a key; this prints the public key:
      quorate keys generate n1.key
    On one host, allow each member and client, then copy the list to all hosts:
      quorate keys allow allowed n1 --role peer --key PUBLIC_KEY
    Start every member with its key and the list:
      quorate serve --key-file n1.key --allow-list allowed ...

    To replace a key without downtime: generate a new one, allow it under the same name on all members, restart the
    member with the new key, and revoke the old key. Members reload a changed list within seconds, or on kill -HUP.
    """


@command.command()
@click.argument("file", type=FILE)
@JSON
def generate(file: Path, as_json: bool) -> None:
    """Create a key pair.

    The secret key is written to FILE, which only its owner can read (mode 600), and the public key is printed. An
    existing file is never overwritten.

    \b
      quorate keys generate n1.key

    \b
    Exit codes:
      0  created
      2  FILE exists or cannot be written
    """
    pair = KeyPair.generate()
    if exists(file):
        refuse(f"{file} exists, and keys are never overwritten; choose another file")
    with _errors_in_one_line():
        pair.save(file)
    if as_json:
        click.echo(json.dumps({"file": str(file), "public_key": pair.public}))
        return
    click.echo(f"{file}: a new secret key, readable by its owner only. Keep it on this host.")
    click.echo(f"public key: {pair.public}")
    if shells.can_quote(pair.public):
        key = f"--key {shells.quote(pair.public)}"
    else:
        key = f"--key-file {shells.quote(str(file))}"
    click.echo(f"Allow a member:   quorate keys allow LIST NAME --role {PEER} {key}")
    click.echo(f"Allow a client:   quorate keys allow LIST NAME --role {CLIENT} {key}")


@command.command()
@click.argument("file", type=FILE)
@JSON
def show(file: Path, as_json: bool) -> None:
    """Show the public key in a key file, or an allow-list.

    \b
      quorate keys show n1.key
      quorate keys show allowed

    \b
    Exit codes:
      0  shown
      2  FILE is neither, or the secret key is readable by other users
    """
    with _errors_in_one_line():
        try:
            names = AllowList(file).grants
        except InvalidAllowList:
            if not is_key_file(file):
                raise
            pair = KeyPair.load(file)
            click.echo(json.dumps({"public_key": pair.public}) if as_json else f"public key: {pair.public}")
            return
    rows = [(grant.name, sorted(grant.roles), key) for key, grant in names.items()]
    if as_json:
        click.echo(json.dumps([{"name": name, "roles": roles, "public_key": key} for name, roles, key in rows]))
        return
    print_table(("name", "roles", "public key"), [(one_line(name), ", ".join(roles), key) for name, roles, key in rows])


@command.command()
@click.argument("allowed", metavar="LIST", type=FILE)
@click.argument("name")
@click.option(
    "--role",
    "roles",
    type=click.Choice(ROLES),
    multiple=True,
    required=True,
    help="What the key may be used for; can be repeated.",
)
@click.option("--key", metavar="PUBLIC_KEY", help="The public key, which is not secret. Quote it for the shell.")
@click.option("--key-file", type=FILE, help="Instead of --key: the file of the secret key, if it is on this host.")
def allow(allowed: Path, name: str, roles: tuple[str, ...], key: str | None, key_file: Path | None) -> None:
    """Add a public key to an allow-list.

    The key is allowed under NAME. LIST is created if it does not exist. One name may have several keys, so that a key
    can be replaced without downtime. If LIST has the key under this name already, its roles are replaced. The file
    changes atomically: readers see the old list or the new one.

    \b
      quorate keys allow allowed n1 --role peer --key PUBLIC_KEY

    \b
    Exit codes:
      0  allowed
      2  LIST or the key cannot be used; nothing has changed
    """
    if (key is None) == (key_file is None):
        raise click.UsageError("give either --key or --key-file")
    if key is not None and not is_key(key):
        raise click.BadParameter(
            "expected a 40-character public key, as printed by quorate keys generate", param_hint="--key"
        )
    with _errors_in_one_line():
        public = KeyPair.load(key_file).public if key_file is not None else str(key)
        put_on_list(allowed, name, dict.fromkeys(roles), public)
    click.echo(f"{one_line(name)} is allowed as {', '.join(dict.fromkeys(roles))} with {public}. {AGAIN}")


@command.command()
@click.argument("allowed", metavar="LIST", type=FILE)
@click.argument("who", metavar="NAME_OR_KEY")
def revoke(allowed: Path, who: str) -> None:
    """Remove keys from an allow-list.

    Give a public key, or a name to remove all its keys. Write -- before a key that begins with a dash.

    \b
      quorate keys revoke allowed n1

    \b
    Exit codes:
      0  removed
      2  LIST cannot be used, or has no such name or key
    """
    with _errors_in_one_line():
        keys = take_off_list(allowed, who)
    for key in keys:
        click.echo(f"removed: {key}")
    click.echo(AGAIN)


@contextmanager
def _errors_in_one_line() -> Iterator[None]:
    """Report a key file error as one line on stderr, and exit."""
    try:
        yield
    except TransportError as error:
        refuse(error)
