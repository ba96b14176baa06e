"""The rich console for all commands. Import it lazily where startup time matters: rich is slow to load."""

from __future__ import annotations

from rich.console import Console


def plain_console(*, stderr: bool = False, quiet: bool = False) -> Console:
    """Return a console that prints strings verbatim. For color, pass `style=` or a `rich.text.Text`.

    By default rich would turn the `:a:` in an IPv6 address into an emoji, and drop the `[old]` in a path as markup.
    """
    return Console(stderr=stderr, quiet=quiet, markup=False, emoji=False, highlight=False)
