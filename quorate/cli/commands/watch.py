"""`quorate watch`: print each change to a key or to the keys under a prefix, or run a command for it."""

from __future__ import annotations

import base64
import json
import sys
from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING, Any

import click

from quorate.client.store.as_json import as_change
from quorate.system.jobs import Job, exit_with
from quorate.system.signals import Signals

from .asking import as_line, asks_servers_or_mesh, complain, with_key
from .jobs import WithTrailingCommand, require_executable, run_job

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.store.mirrors import Mirror
    from quorate.client.store.watches import Event, Watch


MAX_VARIABLE_BYTES = 32 * 1024  # well below the operating system's limit on one variable


@click.command("watch", cls=WithTrailingCommand)
@with_key
@click.argument("argv", nargs=-1, metavar="[-- COMMAND [ARG]...]")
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
@click.option(
    "--latest", is_flag=True, help="Begin with the current value, and skip values that are replaced while COMMAND runs."
)
@asks_servers_or_mesh(servers_only=("from_revision", "previous", "latest"))
def command(
    client: Client,
    timeout: float,
    as_json: bool,
    key: bytes,
    argv: tuple[str, ...],
    prefix: bool,
    from_revision: int | None,
    previous: bool,
    initial: bool,
    latest: bool,
) -> None:
    """Print each change of KEY, one per line, until Ctrl-C.

    Lines are "REVISION put KEY VALUE" or "REVISION delete KEY", with unprintable characters escaped. With --json each
    line is an object; "value" is null for a deletion, and "last" is true for the last line of a transaction. The watch
    survives restarts of nodes and changes of leader, and prints every change exactly once. --timeout applies only to
    setting it up.

    A mesh of boards keeps no history. Its watch may skip a value that is replaced quickly or during an outage, but
    never goes back to an older one. REVISION is then the log index at which the change was seen.

    With COMMAND, run it for each change instead, one at a time and without a shell. Its standard input is the value, or
    with --json the change's line. If it fails, the watch reports that and continues. Its environment has:

    \b
      QUORATE_WATCH_REVISION
      QUORATE_WATCH_CHANGE      put or delete
      QUORATE_WATCH_KEY         unset if the key contains NUL
      QUORATE_WATCH_KEY_BASE64
      QUORATE_WATCH_VALUE       unset if deleted, over 32 KiB or with NUL

    \b
      quorate watch color
      quorate watch --prefix config/
      quorate watch --prefix --initial config/
      quorate watch --json --previous color
      quorate watch --prefix config/ -- ./reload.sh
      quorate watch --latest version -- ./deploy.sh
      quorate watch -- -key-with-a-dash -- ./reload.sh

    \b
    Exit codes:
      2    usage error
      3    no answer in time
      4    outcome unknown: the cluster may not have started tracking revisions
      5    refused, for instance because changes from revision N on are gone
      126  COMMAND cannot be executed
      127  COMMAND was not found
      130  interrupted by Ctrl-C
      141  the output pipe was closed
    """
    if previous and not as_json:
        raise click.UsageError("--previous requires --json")
    if initial and (not prefix or from_revision is not None):
        raise click.UsageError("--initial requires --prefix, and cannot be used with --from-revision")
    if latest and (previous or from_revision is not None):
        raise click.UsageError("--latest cannot be used with --previous or --from-revision")
    from quorate.cli.changes import Backlog, latest_values  # imported lazily: --help need not load the client

    if argv:
        require_executable(argv[0], as_json)
    wanted = {"prefix": key} if prefix else {"key": key}
    events: Mirror | Watch | closing[Any]
    if latest and not prefix:
        events = closing(latest_values(client, key, timeout))
    elif initial or latest:
        events = client.mirror(key, timeout=timeout)
    else:
        events = client.watch(**wanted, from_revision=from_revision, previous=previous, timeout=timeout)
    with events as changes:
        backlog = Backlog(changes, latest)
        for event in backlog:
            if argv:
                stdin = f"{_as_json(event, previous)}\n".encode() if as_json else event.value or b""
                _run(argv, event, stdin, as_json, backlog.select)
            else:
                click.echo(_as_json(event, previous) if as_json else _as_text(event))
                sys.stdout.flush()


def _run(argv: tuple[str, ...], event: Event, stdin: bytes, as_json: bool, wait: Callable[..., Any]) -> None:
    """Run the command for one change. Exit if that was interrupted, or if nobody reads its output any more."""
    variables = {
        "QUORATE_WATCH_REVISION": b"%d" % event.revision,
        "QUORATE_WATCH_CHANGE": b"delete" if event.value is None else b"put",
        "QUORATE_WATCH_KEY": _as_variable(event.key),
        "QUORATE_WATCH_KEY_BASE64": base64.b64encode(event.key),
        "QUORATE_WATCH_VALUE": _as_variable(event.value),
    }
    with Signals() as signals:
        outcome = run_job(Job(argv, variables, signals, stdin=stdin), as_json, wait)
    code = outcome.returncode
    if signals.caught:
        exit_with(-signals.caught[0])
    if outcome.was_cancelled:
        exit_with(code, outcome.had_terminal)
    if code:
        failure = f"exited with code {code}" if code > 0 else f"was killed by signal {-code}"
        complain(f"{argv[0]} {failure} for revision {event.revision} of {as_line(event.key)}; still watching")


def _as_variable(data: bytes | None) -> bytes | None:
    """Return the data if an environment variable can hold it. A truncated copy would pass for the real thing."""
    return None if data is None or b"\0" in data or len(data) > MAX_VARIABLE_BYTES else data


def _as_json(event: Event, previous: bool) -> str:
    return json.dumps(as_change(event, previous=previous))


def _as_text(event: Event) -> str:
    if event.value is None:
        return f"{event.revision} delete {as_line(event.key)}"
    return f"{event.revision} put {as_line(event.key)} {as_line(event.value)}"
