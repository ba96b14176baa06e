"""The rich console for all commands. Import it lazily where startup time matters: rich is slow to load."""

from __future__ import annotations

from collections.abc import Iterable

from rich.console import Console
from rich.table import Column, Table

UNLIMITED = 100_000  # columns


def plain_console(*, stderr: bool = False, quiet: bool = False) -> Console:
    """Return a console that prints strings verbatim. For color, pass `style=` or a `rich.text.Text`.

    By default rich would turn the `:a:` in an IPv6 address into an emoji, and drop the `[old]` in a path as markup.
    """
    return Console(stderr=stderr, quiet=quiet, markup=False, emoji=False, highlight=False)


def table_console() -> Console:
    """Return a console for standard output that wraps lines only on a terminal."""
    found = plain_console()
    if not found.is_terminal:
        found.width = UNLIMITED
    return found


def print_table(columns: Iterable[str], rows: Iterable[Iterable[str]]) -> None:
    """Print a table whose cells are folded rather than truncated, so that they can be copied."""
    table = Table(*(Column(column, overflow="fold") for column in columns))
    for row in rows:
        table.add_row(*row)
    table_console().print(table)


def figures_table(title: str | None, *columns: str) -> Table:
    """Return a table for labels and right-aligned figures."""
    return Table("", *(Column(column, justify="right") for column in columns), title=title, min_width=46)
