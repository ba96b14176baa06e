"""`quorate put`: store a value."""

from __future__ import annotations

import click

from actors.client.deadline import Deadline
from quorate.client.client import Client
from raft.machines import kv_commands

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

    With --ttl the key has a lease of its own; --json prints its id.

    \b
      quorate put color blue

    \b
    Exit codes:
      0  stored
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been stored, or may still be
      5  refused; a retry would be refused too
    """
    data = read_value(value)
    if ttl is None:
        client.put(key, data, timeout)
        tell(as_json, as_key(key), "ok")
    else:
        kv_commands.put(key, data)  # validates the key and value before a lease is granted
        deadline = Deadline(timeout)
        lease = client.grant(ttl, deadline.left_s)
        client.put(key, data, deadline.left_s, lease=lease)
        tell(as_json, {**as_key(key), "lease": lease.id}, "ok")
