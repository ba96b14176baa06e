"""`quorate quota`: show and set the limit on the size of the store."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING

import click

from .asking import asks, tell
from .sizes import format_size, parse_size

if TYPE_CHECKING:
    from quorate.client.client import Client


NONE = "none"
DEFAULT = "default"
MIN_BYTES = 1024  # anything less is a forgotten unit, and would refuse every write


@click.group("quota")
def command() -> None:
    """Show the size of the store, and set its quota.

    A store that has reached its quota refuses writes that would grow it. Reads, deletes and lease renewals still work.
    The quota is replicated: it applies to all members, and survives restarts.

    \b
      quorate quota show
      quorate quota set 512MiB
      quorate quota set none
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
    are shown with their own budget. --json always has those figures.
    """
    usage = client.usage(timeout)
    if as_json:
        tell(as_json, asdict(usage), "")
        return
    quota = NONE if usage.quota is None else f"{format_size(usage.quota)} ({usage.bytes / usage.quota:.0%} used)"
    click.echo(f"size:   {format_size(usage.bytes)}\nquota:  {quota}\nkeys:   {usage.keys}\nleases: {usage.leases}")
    if usage.eviction_budget is not None and (usage.evictable_bytes or usage.evictions):
        click.echo(f"evictable: {format_size(usage.evictable_bytes)} of {format_size(usage.eviction_budget)}")
        click.echo(f"evictions: {usage.evictions}")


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
@asks
def set_quota(client: Client, timeout: float, as_json: bool, size: int | None) -> None:
    """Set the quota to SIZE, or remove it with "none".

    SIZE is a number of bytes, or has a unit: KiB, MiB, GiB and TiB are powers of 1024; kB, MB, GB and TB are powers of
    1000. Each member needs several times the quota in memory; see "Store quota" in docs/operate.md.

    A quota below the store's size deletes nothing: the store refuses to grow until it fits again.

    If the cluster uses keys, this needs a key with the admin role.
    """
    client.cluster.set_quota(size, timeout)
    tell(as_json, {"quota": size}, "the store has no quota" if size is None else f"the quota is {format_size(size)}")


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
