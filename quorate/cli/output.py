"""How a command ends with an error. Keep the imports light: every command may load this module."""

from __future__ import annotations

import os
import sys
from itertools import takewhile
from typing import Any, NoReturn

import click

ARGUMENTS = "quorate.arguments"  # the key of the whole command line in `click.Context.meta`
UNWRITABLE = 2
PIPE_CLOSED = 141  # the shell's exit code for a closed pipe


def print_json_error(kind: str, message: str, /, **details: Any) -> None:
    """Print the object that stands for an error under --json."""
    import json

    from quorate.actors.text import without_secrets

    click.echo(without_secrets(json.dumps({"ok": False, "error": kind, "message": message, **details})))


def exit_with_error(problem: object, code: int, text: str = "") -> NoReturn:
    """Print a problem on stderr, as `text` or in one line, and exit. Under --json, also print it as an object."""
    if not text:
        from quorate.actors.text import one_line  # imported lazily: it is slow to load

        text = f"quorate: {one_line(problem)}"
    # The error may be that the arguments cannot be parsed.
    context = click.get_current_context(silent=True)
    arguments = sys.argv if context is None else context.meta.get(ARGUMENTS, ())
    as_json = "--json" in takewhile("--".__ne__, arguments)
    if not as_json or sys.stdout is not sys.stderr:  # they are one while standard output carries a file
        click.echo(text, err=True)
    if as_json:
        cause = problem if isinstance(problem, Exception) else sys.exception()
        message = problem.format_message() if isinstance(problem, click.ClickException) else str(problem)
        print_json_error("CommandFailed" if cause is None else type(cause).__name__, message)
    sys.exit(code)


def end(error: OSError) -> NoReturn:
    """Exit after an output error: silently on a broken pipe, otherwise with an error message."""
    if error.filename:  # so it is not standard output that has failed
        exit_with_error(f"{error.filename}: {error.strerror or error}", UNWRITABLE)
    # Redirect stdout, so that Python does not fail again when it flushes stdout at exit.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError):
        sys.exit(PIPE_CLOSED)
    sys.stderr.write(f"quorate: the output: {error.strerror or error}\n")
    sys.exit(UNWRITABLE)
