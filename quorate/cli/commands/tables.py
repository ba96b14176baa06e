"""Tables that are never truncated: long cells wrap on a terminal, and piped output has no width limit."""

from __future__ import annotations

from rich.console import Console

from quorate.cli.console import plain_console

UNLIMITED = 100_000  # columns


def console() -> Console:
    """Return a console for standard output."""
    found = plain_console()
    if not found.is_terminal:
        found.width = UNLIMITED
    return found
