"""`quorate debug`: inspect running daemons and change their log level."""

from __future__ import annotations

import json
import sys
from typing import TYPE_CHECKING

import click

from quorate.actors.text import one_line
from quorate.runtime.options import LOG_LEVELS

from .asking import NO, asks, complain, uses_default_endpoints

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.links import EndpointAnswer


_cluster = click.option(
    "--cluster", is_flag=True, help="Ask all members, not only --endpoints.  [default without --endpoints]"
)


@click.group("debug")
def command() -> None:
    """Inspect running daemons and change their log level.

    If the cluster uses keys, this needs a key with the admin role.

    \b
      quorate debug dump --endpoints db1:7201 > n1.json
      quorate debug log-level debug --endpoints db1:7201

    \b
    Exit codes:
      0  every daemon answered
      1  at least one daemon did not answer
      2  usage error
    """


@command.command()
@_cluster
@asks
def dump(client: Client, timeout: float, as_json: bool, cluster: bool) -> None:
    """Print a daemon's internal state as JSON, for troubleshooting.

    The dump has its status and settings, its mailbox queues, the messages in flight to each follower, its timers,
    thread stacks, event loop stalls, and its last 1,000 events. It names queues and schedules, but never contains other
    stored keys, values or secret keys. A member that fails writes the same dump to crash.json in its data directory.
    """
    found = client.cluster.debug_dump(timeout, all_members=_asks_all(cluster))
    nodes = [
        {"endpoint": each.endpoint, "problem": each.problem, **({} if each.value is None else json.loads(each.value))}
        for each in found
    ]
    click.echo(json.dumps({"ok": _is_complete(found), "nodes": nodes}, indent=None if as_json else 1))
    sys.exit(0 if _is_complete(found) else NO)


@command.command("log-level")
@click.argument("level", type=click.Choice(LOG_LEVELS), required=False)
@_cluster
@asks
def log_level(client: Client, timeout: float, as_json: bool, level: str | None, cluster: bool) -> None:
    """Set the log level until the daemon restarts. Without LEVEL, show the current level."""
    found = client.cluster.log_level(level, timeout, all_members=_asks_all(cluster))
    if as_json:
        nodes = [{"endpoint": each.endpoint, "problem": each.problem, "level": each.value} for each in found]
        click.echo(json.dumps({"ok": _is_complete(found), "nodes": nodes}))
    else:
        for each in found:
            if each.problem is None:
                click.echo(f"{each.endpoint} logs at level {one_line(each.value)}")
            else:
                complain(f"{each.endpoint}: {each.problem}")
    sys.exit(0 if _is_complete(found) else NO)


def _asks_all(cluster: bool) -> bool:
    return cluster or uses_default_endpoints()


def _is_complete(found: list[EndpointAnswer]) -> bool:
    return all(each.problem is None for each in found)
