"""Parses comma-separated lists in settings and options."""

ALL = "*"  # in a list, it stands for every possible item


def parts(text: str) -> list[str]:
    """Split a comma-separated list, ignoring surrounding whitespace and empty items."""
    return [part for part in map(str.strip, text.split(",")) if part]
