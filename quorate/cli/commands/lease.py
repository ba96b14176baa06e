"""`quorate lease`: list, inspect and revoke leases."""

from __future__ import annotations

import sys
from typing import Any

import click

from actors.errors import LeaseExpired
from quorate.client.client import Client
from quorate.client.kv_types import LeaseInfo
from raft.machines.kv_transactions import MAX_NUMBER

from .asking import NO, as_key, as_line, asks, complain, tell

_ID = click.argument("id", type=click.IntRange(1, MAX_NUMBER))


@click.group("lease")
def command() -> None:
    """List, inspect and revoke leases.

    Locks and keys with a TTL have leases too. `quorate get --prefix KEY --json` shows the lease of a key.

    \b
      quorate lease list
      quorate lease show 7
      quorate lease revoke 7

    \b
    Exit codes:
      0  done
      1  there is no such lease
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been revoked, or may still be
      5  refused; a retry would be refused too
    """


@command.command("list")
@asks
def list_leases(client: Client, timeout: float, as_json: bool) -> None:
    """List all leases, one per line, with their remaining time and number of keys."""
    leases = client.leases(timeout)
    if as_json:
        tell(as_json, {"leases": [_as_object(lease) for lease in leases]}, "")
    elif leases:
        click.echo("\n".join(map(_summary, leases)))
    else:
        complain("there are no leases")


@command.command()
@_ID
@asks
def show(client: Client, timeout: float, as_json: bool, id: int) -> None:
    """Show the remaining time and the keys of lease ID."""
    try:
        lease = client.lease_info(id, timeout)
    except LeaseExpired:
        tell(as_json, {"lease": id, "found": False}, _missing(id))
        sys.exit(NO)
    if as_json:
        tell(as_json, {**_as_object(lease), "found": True}, "")
    else:
        click.echo("\n".join([_summary(lease), *(f"  {as_line(key)}" for key in lease.keys)]))


@command.command()
@_ID
@asks
def revoke(client: Client, timeout: float, as_json: bool, id: int) -> None:
    """End lease ID now, and delete its keys. Whoever holds a lock with this lease loses the lock."""
    revoked = client.revoke(id, timeout)
    tell(as_json, {"lease": id, "revoked": revoked}, "ok" if revoked else _missing(id))
    if not revoked:
        sys.exit(NO)


def _as_object(lease: LeaseInfo) -> dict[str, Any]:
    keys = [as_key(key) for key in lease.keys]
    return {"lease": lease.id, "ttl_s": lease.ttl, "remaining_s": lease.remaining, "keys": keys}


def _summary(lease: LeaseInfo) -> str:
    keys = "1 key" if len(lease.keys) == 1 else f"{len(lease.keys)} keys"
    return f"{lease.id}: {lease.remaining:.1f} s left of {lease.ttl:.1f} s, {keys}"


def _missing(id: int) -> str:
    return f"there is no lease {id}; it may have expired or been revoked"
