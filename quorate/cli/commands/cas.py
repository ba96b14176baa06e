"""`quorate cas`: store a value if the key holds the expected value."""

from __future__ import annotations

import sys

import click

from quorate.client.client import Client
from quorate.client.kv_results import checked
from raft.machines import kv_commands
from raft.machines.kv import DONE

from .asking import NO, as_key, as_line, as_typed, asks, read_value, tell, with_key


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
    if keep_lease:
        stored = client.cas(key, expected, value, timeout, keep_lease=True)
        conflict = "" if stored else _conflict(expected, client.get(key, timeout))
    else:
        # Unlike `Client.cas`, the command's own result says what the key held.
        result = checked(client.propose(kv_commands.cas(key, expected, value), timeout))
        stored, conflict = result.outcome == DONE, _conflict(expected, result.value)
    tell(as_json, {**as_key(key), "stored": stored}, "ok" if stored else f"not stored: {as_line(key)} {conflict}")
    if not stored:
        sys.exit(NO)


def _conflict(expected: bytes | None, held: bytes | None) -> str:
    if expected is None:
        return "already exists"
    if held is None:
        return "does not exist; to create it, use --absent instead of EXPECTED"
    return "holds another value"
