"""`quorate put`: store a value."""

from __future__ import annotations

import click

from quorate.client.client import Client

from .asking import as_key, asks, read_value, tell, with_key


@click.command("put")
@with_key
@click.argument("value")
@click.option("--ttl", type=float, metavar="SECONDS",
              help="Delete the key after this time, 0.1 to 31536000 seconds.  [default: never]")  # fmt: skip
@asks
def command(client: Client, timeout: float, as_json: bool, key: bytes, value: str, ttl: float | None) -> None:
    """Store VALUE under KEY.

    If VALUE is -, it is read from standard input. The write takes effect exactly once, even if it is sent again.

    With --ttl the key has a lease of its own, which ends when the key is overwritten or deleted. --json prints the
    revision of the write, and the id of that lease.

    \b
      quorate put color blue

    \b
    Exit codes:
      0  stored
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been stored, or may still be
      5  refused, for example by a full store; a retry would be refused too
    """
    data = read_value(value)
    if not as_json:
        client.put(key, data, timeout, ttl=ttl)
        click.echo("ok")
        return
    item = client.put_item(key, data, timeout, ttl=ttl)
    lease = {"lease": item.lease} if item.lease else {}
    tell(as_json, {**as_key(key), "revision": item.revision, **lease}, "")
