"""`quorate quota`: show and set the limits on the size of the store and of a typed machine."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Any

import click

from .asking import asks, tell
from .sizes import format_size, format_usage, parse_size

if TYPE_CHECKING:
    from quorate.client.client import Client


NONE = "none"
DEFAULT = "default"
STATUS_TIMEOUT_S = 2.0  # a member that is down must not delay the answer for long
MIN_BYTES = 1024  # anything less is a forgotten unit, and would refuse every write


@click.group("quota")
def command() -> None:
    """Show the size of the state, and set its quotas.

    A store that has reached its quota refuses writes that would grow it. Reads, deletes and lease renewals still work.
    A typed machine has a quota of its own, beyond which it runs only queries and the commands marked frees=True.
    Each quota is replicated: it applies to all members, and survives restarts.

    \b
      quorate quota show
      quorate quota set 512MiB
      quorate quota set none
      quorate quota set --machine 1GiB
      quorate quota set-eviction-budget 128MiB

    \b
    Exit codes:
      0  done
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been set, or may still be
      5  refused; a retry would be refused too
    """


@command.command()
@asks
def show(client: Client, timeout: float, as_json: bool) -> None:
    """Show the store's size, its quota, and its numbers of keys and leases.

    The size includes a fixed overhead for each key and each lease. It leaves out evictable keys: if there are any, they
    are shown with their own budget, and by group in `quorate status`. --json always has the totals. A typed machine
    gets a line of its own.
    """
    usage = client.usage(timeout)
    machine = _machine_usage(client, timeout)
    if as_json:
        tell(as_json, asdict(usage) | ({"machine": machine} if machine else {}), "")
        return
    quota = NONE if usage.quota is None else f"{format_size(usage.quota)} ({usage.bytes / usage.quota:.0%} used)"
    click.echo(f"size:   {format_size(usage.bytes)}\nquota:  {quota}\nkeys:   {usage.keys}\nleases: {usage.leases}")
    if usage.eviction_budget is not None and (usage.evictable_bytes or usage.evictions):
        click.echo(f"evictable: {format_size(usage.evictable_bytes)} of {format_size(usage.eviction_budget)}")
        click.echo(f"evictions: {usage.evictions}")
    if machine:
        click.echo(f"machine: {format_usage(machine)}")


def _machine_usage(client: Client, timeout: float) -> dict[str, Any] | None:
    """Return a typed machine's size and quota, from the most advanced member that answers."""
    nodes = [each.node for each in client.status(min(timeout, STATUS_TIMEOUT_S)) if each.node]
    nodes.sort(key=lambda node: node.get("applied_index", 0), reverse=True)
    return next((node["sizes"]["machine"] for node in nodes if "machine" in node.get("sizes", {})), None)


def _quota(context: click.Context, parameter: click.Parameter, text: str) -> int | None:
    return None if text.lower() == NONE else _size(text, f"use {NONE} for no quota")


def _budget(context: click.Context, parameter: click.Parameter, text: str) -> int | None:
    return None if text.lower() == DEFAULT else _size(text, f"use {DEFAULT}")


def _size(text: str, alternative: str) -> int:
    size = parse_size(text)
    if size is None:
        raise click.BadParameter(f"{text!r} is not a size; write it like 512MiB or 2GB, or {alternative}")
    if size < MIN_BYTES:
        raise click.BadParameter(f"must be at least 1KiB; add a unit, as in 512MiB, or {alternative}")
    return size


@command.command("set")
@click.argument("size", callback=_quota)
@click.option("--machine", is_flag=True, help="Set the quota of the typed machine, not that of the store.")
@asks
def set_quota(client: Client, timeout: float, as_json: bool, size: int | None, machine: bool) -> None:
    """Set a quota to SIZE, or remove it with "none".

    SIZE is a number of bytes, or has a unit: KiB, MiB, GiB and TiB are powers of 1024; kB, MB, GB and TB are powers of
    1000. Each member needs several times the quota in memory; see "Store quota" in docs/operate.md.

    The quota is the store's, unless you pass --machine. One below the current size deletes nothing: the store refuses
    to grow, and a typed machine refuses commands that are not marked frees=True, until the data fits again.

    If the cluster uses keys, this needs a key with the admin role.
    """
    if machine:
        client.cluster.set_machine_quota(size, timeout)
        text = "the machine has no quota" if size is None else f"the machine's quota is {format_size(size)}"
        tell(as_json, {"quota": size}, text)
        return
    client.cluster.set_quota(size, timeout)
    text = "the store has no quota" if size is None else f"the quota is {format_size(size)}"
    tell(as_json, {"quota": size}, text)


@command.command("set-eviction-budget", short_help="Set how much space the evictable keys may take.")
@click.argument("size", callback=_budget)
@asks
def set_eviction_budget(client: Client, timeout: float, as_json: bool, size: int | None) -> None:
    """Let the evictable keys take up to SIZE, or return to the "default".

    The keys under quorate/evictable/, such as Django's cache and rate limits, count against this budget and not against
    the quota. Beyond it, the store deletes some of them. The default is a fifth of the quota, or 64 MiB without one.

    If the cluster uses keys, this needs a key with the admin role.
    """
    client.cluster.set_eviction_budget(size, timeout)
    shown = "the default" if size is None else format_size(size)
    tell(as_json, {"eviction_budget": size}, f"the eviction budget is {shown}")
