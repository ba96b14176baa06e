"""Tables that are never cut off: a terminal folds long cells, and a pipe gets lines of any length."""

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
