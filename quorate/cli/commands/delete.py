"""`quorate delete`: delete a key."""

from __future__ import annotations

import sys

import click

from quorate.client.client import Client

from .asking import NO, as_key, as_line, asks, tell, with_key


@click.command("delete")
@with_key
@asks
def command(client: Client, timeout: float, as_json: bool, key: bytes) -> None:
    """Delete KEY and its value.

    \b
      quorate delete color

    \b
    Exit codes:
      0  deleted
      1  there was no such key
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been deleted, or may still be
      5  refused; a retry would be refused too
    """
    deleted = client.delete(key, timeout)
    tell(as_json, {**as_key(key), "deleted": deleted}, "ok" if deleted else f"there was no key {as_line(key)}")
    if not deleted:
        sys.exit(NO)
