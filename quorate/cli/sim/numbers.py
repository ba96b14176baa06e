"""Number types for command-line options."""

from __future__ import annotations

from quorate.cli.number_range import NumberRange


class Positive(NumberRange):
    """A click parameter type for a number above 0.

    Args:
        most: the upper bound, inclusive.
    """

    def __init__(self, most: float | None = None) -> None:
        super().__init__(min=0, min_open=True, max=most)
