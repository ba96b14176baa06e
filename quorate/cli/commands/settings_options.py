"""The daemon's options as click options. Values stay strings here; `daemon/settings.py` parses them."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

import click
from click.shell_completion import CompletionItem

from quorate.cli.output import exit_with_error
from quorate.client.environment import VARIABLES, misspelt
from quorate.runtime.errors import WRONG_SETTINGS, SettingsError, variable
from quorate.runtime.options import LOG_FORMATS, LOG_LEVELS, OPTIONS, Option, flag, flag_or_auto
from quorate.runtime.settings import Given, gather

_PATHS = {"DIR": "dir", "FILE": "file"}
_WORDS = {"log-level": LOG_LEVELS, "log-format": LOG_FORMATS, "sync": ("always", "interval(", "never")}


def with_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add all daemon options to a command, which receives the ones that were set as keyword arguments."""
    for option in reversed(OPTIONS):
        function = _option(option)(function)
    file = click.option(
        "--config",
        metavar="FILE",
        type=click.Path(),
        help=f"TOML file with any of these options, named without the dashes.  [{variable('config')}]",
    )
    return file(function)


def gathered(flags: dict[str, Any]) -> dict[str, Given]:
    """Return each option's raw value and source; exit with an error if the settings file cannot be read."""
    if flags.pop("no_join", None):
        flags["join"] = False
    texts = {name.replace("_", "-"): _text(value) for name, value in flags.items() if value is not None}
    try:
        return gather(texts, os.environ)
    except SettingsError as error:
        refuse(error)


def misspelt_variables() -> Iterator[str]:
    """Yield a warning for each environment variable that looks like a misspelt option."""
    return misspelt([variable("config"), *(variable(option.name) for option in OPTIONS), *VARIABLES])


def refuse(problem: object, code: int = WRONG_SETTINGS) -> NoReturn:
    """Print the problem as one line on stderr and exit."""
    exit_with_error(problem, code)


def _text(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _option(option: Option) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    default = f"; default: {option.default}" if option.default and option.read is not flag else ""
    help = f"{option.help}  [{variable(option.name)}{default}]"
    if option.read is flag:
        return click.option(f"--{option.name}/--no-{option.name}", default=None, help=help)
    if option.read is flag_or_auto:
        on = click.option(f"--{option.name}", is_flag=False, flag_value="true", metavar=option.metavar, help=help)
        off = click.option(f"--no-{option.name}", is_flag=True, help=f"The same as --{option.name}=false.")
        return lambda function: on(off(function))
    return click.option(f"--{option.name}", metavar=option.metavar, help=help, shell_complete=_completion(option))


def _completion(option: Option) -> Callable[[click.Context, click.Parameter, str], list[CompletionItem]]:
    """Return the shell completion function for an option's value."""

    def complete(context: click.Context, parameter: click.Parameter, begun: str) -> list[CompletionItem]:
        if option.metavar in _PATHS:
            return [CompletionItem(begun, type=_PATHS[option.metavar])]
        return [CompletionItem(word) for word in _WORDS.get(option.name, ()) if word.startswith(begun)]

    return complete
