"""`quorate watch`: print each change to a key, or to the keys under a prefix."""

from __future__ import annotations

import json
import sys

import click

from quorate.cli.output import PIPE_CLOSED as PIPE_CLOSED
from quorate.client.client import Client
from quorate.client.mirrors import Mirror
from quorate.client.watches import Event, Watch

from .asking import as_key, as_line, as_value, asks, with_key


@click.command("watch")
@with_key
@click.option("--prefix", is_flag=True, help="Watch all keys that begin with KEY; an empty KEY matches every key.")
@click.option(
    "--from-revision",
    type=click.IntRange(min=1),
    metavar="N",
    help="First revision to print; changes are kept for a limited time.  [default: the next change]",
)
@click.option("--previous", is_flag=True, help="Also print the value that each change replaced; requires --json.")
@click.option(
    "--initial",
    is_flag=True,
    help="Print the existing keys first; requires --prefix. If the watch falls behind, it prints the net changes "
    "instead of failing.",
)
@asks
def command(
    client: Client,
    timeout: float,
    as_json: bool,
    key: bytes,
    prefix: bool,
    from_revision: int | None,
    previous: bool,
    initial: bool,
) -> None:
    """Print each change of KEY, one per line, until Ctrl-C.

    Lines are "REVISION put KEY VALUE" or "REVISION delete KEY", with unprintable characters escaped. With --json each
    line is an object; "value" is null for a deletion, and "last" is true for the last line of a transaction. The watch
    survives restarts of nodes and changes of leader, and prints every change exactly once. --timeout applies only to
    setting it up.

    \b
      quorate watch color
      quorate watch --prefix config/
      quorate watch --prefix --initial config/
      quorate watch --json --previous color

    \b
    Exit codes:
      2    usage error
      3    no answer in time
      4    outcome unknown: the cluster may not have started tracking revisions
      5    refused, for instance because changes from revision N on are gone
      130  interrupted by Ctrl-C
      141  the output pipe was closed
    """
    if previous and not as_json:
        raise click.UsageError("--previous requires --json")
    if initial and (not prefix or from_revision is not None):
        raise click.UsageError("--initial requires --prefix, and cannot be used with --from-revision")
    wanted = {"prefix": key} if prefix else {"key": key}
    events: Mirror | Watch
    if initial:
        events = client.mirror(key, timeout=timeout)
    else:
        events = client.watch(**wanted, from_revision=from_revision, previous=previous, timeout=timeout)
    with events:
        for event in events:
            click.echo(_as_json(event, previous) if as_json else _as_text(event))
            sys.stdout.flush()


def _as_json(event: Event, previous: bool) -> str:
    change = "delete" if event.value is None else "put"
    fields = {"revision": event.revision, "change": change, **as_key(event.key), **as_value(event.value)}
    if previous:
        fields |= {"previous": None} if event.previous is None else as_key(event.previous, "previous")
    return json.dumps({**fields, "last": event.last})


def _as_text(event: Event) -> str:
    if event.value is None:
        return f"{event.revision} delete {as_line(event.key)}"
    return f"{event.revision} put {as_line(event.key)} {as_line(event.value)}"
