"""`quorate lease`: grant, renew, inspect and revoke leases."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING, Any, NoReturn

import click

from quorate.actors.errors import LeaseExpired, ResultNotKept, Unavailable
from quorate.actors.runtime.loop import run
from quorate.client.store.as_json import as_key
from quorate.client.store.types import LeaseInfo
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.machines.kv_transactions import MAX_NUMBER

from .asking import NO, as_line, asks, complain, pause, tell

if TYPE_CHECKING:
    from quorate.client.client import Client


LEASE_ID = click.IntRange(1, MAX_NUMBER)
MAX_INTERVAL_S = 10.0  # between renewals, so that keep-alive soon notices that a long lease was revoked
RETRY_S = 0.05

_ID = click.argument("id", type=LEASE_ID)


@click.group("lease")
def command() -> None:
    """Grant, renew, inspect and revoke leases.

    Locks and keys with a TTL have leases too. `quorate get --prefix KEY --json` shows the lease of a key.

    \b
      quorate lease grant 60
      quorate put workers/1 ready --lease 7
      quorate lease keep-alive 7
      quorate lease list
      quorate lease show 7
      quorate lease revoke 7

    \b
    Exit codes:
      0  done
      1  there is no such lease
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: the request may have taken effect, or still may
      5  refused; a retry would be refused too
    """


@command.command()
@click.argument("ttl", type=float)
@asks
def grant(client: Client, timeout: float, as_json: bool, ttl: float) -> None:
    """Create a lease, and print its id.

    The lease expires after TTL seconds, 0.1 to 31536000, unless it is renewed. Its keys are then deleted.
    """
    lease = client.grant(ttl, timeout)
    tell(as_json, {"lease": lease.id, "ttl_s": lease.ttl}, str(lease.id))


@command.command("keep-alive")
@_ID
@click.option("--once", is_flag=True, help="Renew the lease once, and exit.")
@asks
def keep_alive(client: Client, timeout: float, as_json: bool, id: int, once: bool) -> None:
    """Keep renewing lease ID until Ctrl-C.

    Only the first renewal is printed. Once this command stops, the lease expires within its TTL.

    The exit code is 1 when the lease has ended, and 3 or 4 if the cluster confirms no renewal for a whole TTL.
    """
    try:
        asked_s = time.monotonic()
        ttl = _renew(client, id, timeout)
        tell(as_json, {"lease": id, "found": True, "ttl_s": ttl}, f"renewed lease {id} for {ttl:.1f} s")
        if not once:
            _keep_renewing(client, id, ttl, asked_s, timeout)
    except LeaseExpired:
        tell(as_json, {"lease": id, "found": False}, missing(id))
        sys.exit(NO)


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
        tell(as_json, {"lease": id, "found": False}, missing(id))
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
    tell(as_json, {"lease": id, "revoked": revoked}, "ok" if revoked else missing(id))
    if not revoked:
        sys.exit(NO)


def _keep_renewing(client: Client, id: int, ttl: float, renewed_s: float, timeout: float) -> NoReturn:
    """Renew a lease until it ends, or may have. `renewed_s` is when the last confirmed renewal was requested."""
    interval_s = min(ttl / 3, MAX_INTERVAL_S)
    while True:
        pause(max(renewed_s + interval_s - time.monotonic(), min(interval_s, RETRY_S)))
        asked_s = time.monotonic()
        try:
            _renew(client, id, timeout)
            renewed_s = asked_s
        except Unavailable, OutcomeUnknown, ResultNotKept:
            if time.monotonic() >= renewed_s + ttl:
                complain(f"lease {id} may have expired: no renewal was confirmed within its TTL")
                raise


def _renew(client: Client, id: int, timeout: float) -> float:
    from quorate.client.store import operations  # `put` imports this module, and --help needs no client

    return run(operations.renew(client._async, id, timeout))


def _as_object(lease: LeaseInfo) -> dict[str, Any]:
    keys = [as_key(key) for key in lease.keys]
    return {"lease": lease.id, "ttl_s": lease.ttl, "remaining_s": lease.remaining, "keys": keys}


def _summary(lease: LeaseInfo) -> str:
    keys = "1 key" if len(lease.keys) == 1 else f"{len(lease.keys)} keys"
    return f"{lease.id}: {lease.remaining:.1f} s left of {lease.ttl:.1f} s, {keys}"


def missing(id: int) -> str:
    """Return the message for a lease that does not exist."""
    return f"there is no lease {id}; it may have expired or been revoked"
