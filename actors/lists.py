"""Parses comma-separated lists in settings and options."""


def parts(text: str) -> list[str]:
    """Split a comma-separated list, ignoring surrounding whitespace and empty items."""
    return [part for part in map(str.strip, text.split(",")) if part]
