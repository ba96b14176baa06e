"""`quorate expire`: change when a key expires."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from quorate.client.store.as_json import as_key

from .asking import NO, as_line, asks, tell, with_key

if TYPE_CHECKING:
    from quorate.client.client import Client

NEVER = "never"


def _ttl(context: click.Context, parameter: click.Parameter, text: str) -> float | None:
    if text.lower() == NEVER:
        return None
    try:
        return float(text)
    except ValueError:
        raise click.BadParameter(f"{text!r} is not a number of seconds; to keep the key, use {NEVER}") from None


@click.command("expire")
@with_key
@click.argument("seconds", callback=_ttl)
@asks
def command(client: Client, timeout: float, as_json: bool, key: bytes, seconds: float | None) -> None:
    """Have KEY deleted after SECONDS, 0.1 to 31536000, or "never".

    The key keeps its value, but leaves its lease and gets a new revision.

    \b
      quorate expire alive/me 600
      quorate expire alive/me never

    \b
    Exit codes:
      0  changed
      1  there is no such key
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been changed, or may still be
      5  refused, for example by a full store; a retry would be refused too
    """
    found = client.expire(key, seconds, timeout=timeout)
    tell(as_json, {**as_key(key), "found": found}, "ok" if found else f"there is no key {as_line(key)}")
    if not found:
        sys.exit(NO)
