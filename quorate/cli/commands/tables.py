"""Tables that are never truncated: long cells wrap on a terminal, and piped output has no width limit."""

from __future__ import annotations

from rich.console import Console

UNLIMITED = 100_000  # columns


def console(*, markup: bool = True) -> Console:
    """Return a console for standard output.

    Args:
        markup: whether to interpret rich markup, such as [red].
    """
    found = Console(highlight=False, markup=markup)
    if not found.is_terminal:
        found.width = UNLIMITED
    return found
