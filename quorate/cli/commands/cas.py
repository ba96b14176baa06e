"""`quorate cas`: store a value if the key holds the expected value."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from quorate.client.store.as_json import as_key

from .asking import NO, as_line, as_typed, asks, read_value, tell, with_key

if TYPE_CHECKING:
    from quorate.client.client import Client


@click.command("cas")
@with_key
@click.argument("values", metavar="[EXPECTED] VALUE", nargs=-1, required=True)
@click.option("--absent", is_flag=True, help="Store VALUE only if KEY does not exist.")
@click.option("--keep-lease", is_flag=True, help="Leave KEY on its lease, so that it still expires.")
@asks
def command(
    client: Client, timeout: float, as_json: bool, key: bytes, values: tuple[str, ...], absent: bool, keep_lease: bool
) -> None:
    """Store VALUE under KEY if the key holds EXPECTED (compare and set).

    If VALUE is -, it is read from standard input. Like put, this detaches KEY from its lease or TTL, unless
    --keep-lease is given.

    \b
      quorate cas KEY EXPECTED VALUE
      quorate cas KEY VALUE --absent

    \b
    Exit codes:
      0  stored
      1  not stored: the key holds another value or does not exist; with --absent, it exists
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been stored, or may still be
      5  refused, for example by a full store; a retry would be refused too
    """
    if len(values) != (1 if absent else 2):
        raise click.UsageError("expected KEY EXPECTED VALUE, or KEY VALUE --absent")
    if absent and keep_lease:
        raise click.UsageError("a key that does not exist has no lease to keep; remove --keep-lease or --absent")
    expected, value = None if absent else as_typed(values[0]), read_value(values[-1])
    stored = client.cas(key, expected, value, timeout, keep_lease=keep_lease)
    conflict = "" if stored or as_json else _conflict(client, key, expected, timeout)
    tell(as_json, {**as_key(key), "stored": stored}, "ok" if stored else f"not stored: {as_line(key)} {conflict}")
    if not stored:
        sys.exit(NO)


def _conflict(client: Client, key: bytes, expected: bytes | None, timeout: float) -> str:
    if expected is None:
        return "already exists"
    if client.get(key, timeout) is None:
        return "does not exist; to create it, use --absent instead of EXPECTED"
    return "holds another value"
