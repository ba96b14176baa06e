"""`quorate put`: store a value."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from quorate.actors.errors import LeaseExpired
from quorate.client.store.as_json import Json, as_key

from .asking import NO, asks_servers_or_mesh, read_value, tell, with_key
from .lease import LEASE_ID, missing

if TYPE_CHECKING:
    from quorate.client.client import Client


@click.command("put")
@with_key
@click.argument("value")
@click.option("--ttl", type=float, metavar="SECONDS",
              help="Delete the key after this time, 0.1 to 31536000 seconds.  [default: never]")  # fmt: skip
@click.option("--lease", type=LEASE_ID, metavar="ID", help="Delete the key when this lease ends; see quorate lease.")
@click.option("--value-json", is_flag=True, help="With --mesh, VALUE is JSON: a number, boolean, list or object.")
@asks_servers_or_mesh(servers_only=("ttl", "lease"), mesh_only=("value_json",))
def command(
    client: Client,
    timeout: float,
    as_json: bool,
    key: bytes,
    value: str,
    ttl: float | None,
    lease: int | None,
    value_json: bool,
) -> None:
    """Store VALUE under KEY.

    If VALUE is -, it is read from standard input. The write takes effect exactly once, even if it is sent again.

    With --ttl the key has a lease of its own, which ends when the key is overwritten or deleted. --json prints the
    revision of the write, and the id of that lease.

    A mesh of boards stores VALUE as text, even if it looks like a number, unless you give --value-json.

    \b
      quorate put color blue
      quorate put --mesh client.json --value-json setpoint 21.5

    \b
    Exit codes:
      0  stored
      1  there is no such lease; nothing was changed
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been stored, or may still be
      5  refused, for example by a full store; a retry would be refused too
    """
    if ttl is not None and lease is not None:
        raise click.UsageError("give either --ttl or --lease; a lease has its own TTL")
    data = Json(read_value(value)) if value_json else read_value(value)
    if not as_json and lease is None:
        client.put(key, data, timeout=timeout, ttl=ttl)
        click.echo("ok")
        return
    try:
        item = client.put_item(key, data, timeout=timeout, ttl=ttl, lease=lease or 0)
    except LeaseExpired:
        tell(as_json, {**as_key(key), "lease": lease, "stored": False}, f"not stored: {missing(lease or 0)}")
        sys.exit(NO)
    attached = {"lease": item.lease} if item.lease else {}
    tell(as_json, {**as_key(key), "revision": item.revision, **attached}, "ok")
