"""`quorate debug`: look into running daemons, and change how much they log."""

from __future__ import annotations

import json
import sys

import click
from click.core import ParameterSource

from actors.text import one_line
from quorate.client.client import Client
from quorate.client.client_core import EndpointAnswer
from quorate.daemon.options import LOG_LEVELS

from .asking import NO, asks, complain

_cluster = click.option(
    "--cluster", is_flag=True, help="Ask all members, not only --endpoints.  [default without --endpoints]"
)


@click.group("debug")
def command() -> None:
    """Look into running daemons, and change how much they log.

    If the cluster uses keys, this needs a key with the role admin.

    \b
      quorate debug dump --endpoints db1:7201 > n1.json
      quorate debug log-level debug --endpoints db1:7201

    \b
    Exit codes:
      0  all asked daemons have answered
      1  one of them has not; the others have
      2  wrong command line
    """


@command.command()
@_cluster
@asks
def dump(client: Client, timeout: float, as_json: bool, cluster: bool) -> None:
    """Print what helps to find out why a daemon does what it does, as JSON.

    That is its status and settings, what waits in its mailboxes, what is under way to each follower, its timers, the
    stacks of its threads, when its event loop was blocked, and its last 1,000 events. Keys, values and secret keys are
    never in it.

    A member that fails leaves the same in its data directory, in crash.json.
    """
    found = client.debug_dump(timeout, cluster=_asks_all(cluster))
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
    """Log from LEVEL on, until the daemon restarts. Without LEVEL, show the level in force."""
    found = client.log_level(level, timeout, cluster=_asks_all(cluster))
    if as_json:
        nodes = [{"endpoint": each.endpoint, "problem": each.problem, "level": each.value} for each in found]
        click.echo(json.dumps({"ok": _is_complete(found), "nodes": nodes}))
    else:
        for each in found:
            if each.problem is None:
                click.echo(f"{each.endpoint} logs from {one_line(each.value)} on")
            else:
                complain(f"{each.endpoint}: {each.problem}")
    sys.exit(0 if _is_complete(found) else NO)


def _asks_all(cluster: bool) -> bool:
    source = click.get_current_context().get_parameter_source("endpoints")
    return cluster or source is ParameterSource.DEFAULT


def _is_complete(found: list[EndpointAnswer]) -> bool:
    return all(each.problem is None for each in found)
