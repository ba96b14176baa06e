"""`quorate delete`: delete a key, or all keys with a prefix."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from quorate.client.store.as_json import as_key

from .asking import NO, as_line, asks_servers_or_mesh, tell, with_key

if TYPE_CHECKING:
    from quorate.client.client import Client


@click.command("delete")
@with_key
@click.option("--prefix", is_flag=True, help="Delete all keys that begin with KEY.")
@click.option("--allow-empty", is_flag=True, help="With --prefix, accept an empty KEY, which deletes every key.")
@asks_servers_or_mesh(servers_only=("prefix", "allow_empty"))
def command(client: Client, timeout: float, as_json: bool, key: bytes, prefix: bool, allow_empty: bool) -> None:
    """Delete KEY and its value.

    With --prefix, up to 1,000 keys are deleted atomically. More are deleted in batches, each with its own --timeout, so
    a command that fails may have deleted some of them; it is safe to repeat. --json prints their number as "count".

    \b
      quorate delete color
      quorate delete --prefix jobs/

    \b
    Exit codes:
      0  deleted
      1  there was no such key
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been deleted, or may still be
      5  refused; a retry would be refused too
    """
    if allow_empty and not prefix:
        raise click.UsageError("--allow-empty needs --prefix")
    if prefix and not key and not allow_empty:  # typically an unset shell variable
        raise click.UsageError("the prefix is empty, which matches every key; to delete them all, add --allow-empty")
    if prefix:
        count = client.delete_prefix(key, timeout, allow_empty=allow_empty)
        deleted = count > 0
        text = f"deleted {count} key{'' if count == 1 else 's'}" if deleted else f"no key begins with {as_line(key)}"
        tell(as_json, {**as_key(key, "prefix"), "deleted": deleted, "count": count}, text)
    else:
        deleted = client.delete(key, timeout)
        tell(as_json, {**as_key(key), "deleted": deleted}, "ok" if deleted else f"there was no key {as_line(key)}")
    if not deleted:
        sys.exit(NO)
