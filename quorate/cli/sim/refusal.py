"""Exit with an error message."""

from __future__ import annotations

import sys
from typing import NoReturn

import click

UNUSABLE = 2


def refuse(command: str, problem: object) -> NoReturn:
    """Print the problem in one line on stderr and exit with code 2; control characters in it are escaped."""
    from actors.text import one_line  # imported lazily: it is slow to load

    click.echo(f"quorate sim {command}: {one_line(problem)}", err=True)
    sys.exit(UNUSABLE)
