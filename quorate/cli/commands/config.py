"""`quorate config`: show a daemon's effective settings without starting it."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

import click

from quorate.actors.text import one_line
from quorate.cli.console import print_table
from quorate.runtime.errors import SettingsError
from quorate.runtime.options import BY_NAME, Unreadable
from quorate.runtime.settings import SECRET, Given, settle

from .asking import USAGE, complain
from .settings_options import gathered, misspelt_variables, with_options


@click.group("config")
def command() -> None:
    """Show the settings of a daemon.

    \b
      quorate config show --config node.toml
    """


@command.command()
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object with the value and source of each option.")
@with_options
def show(as_json: bool, **flags: Any) -> None:
    """Show the settings that `quorate serve` would use, and where each comes from.

    Takes the same flags, environment variables and file. Flags override environment variables, which override the file,
    which overrides the defaults. Secrets and keys are never shown, only the paths of their files.

    This only checks the settings. The key files, the data directory, the state machine and the ports are checked when
    the daemon starts. So are the settings required only for a new directory or for a daemon without keys.

    \b
      quorate config show --config node.toml

    \b
    Exit codes:
      0  the settings are valid
      2  they are not; stderr says why
    """
    given = gathered(flags)
    for problem in misspelt_variables():
        complain(problem)
    if as_json:
        shown = {name: {"value": _shown(name, what), "source": what.source} for name, what in given.items()}
        click.echo(json.dumps(shown))
    else:
        _print(given)
    try:
        settle(given)
    except SettingsError as error:
        complain(error)  # under --json, the settings are the one object
        sys.exit(USAGE)


def _shown(name: str, given: Given) -> str | None:
    """Format an option's value, making paths absolute and hiding a secret key given in place of a path."""
    if given.text is None:
        return None
    if name == SECRET:
        return "***"
    try:
        value = BY_NAME[name].value_of(given.text)
    except Unreadable as error:
        return error.shown
    return str(value.absolute()) if isinstance(value, Path) else given.text


def _print(given: dict[str, Given]) -> None:
    rows = [(name, one_line(_shown(name, what) or "-"), one_line(what.source)) for name, what in given.items()]
    print_table(("option", "value", "from"), rows)
