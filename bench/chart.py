"""Draws columns and bars as text."""

from __future__ import annotations

ROWS = 8


def columns(values: list[int], mark: str = "█") -> list[str]:
    """Return the rows of a column chart, top first. Values must be non-negative and not all zero."""
    heights = [round(ROWS * value / max(values)) for value in values]
    return ["".join(mark if height >= row else " " for height in heights) for row in range(ROWS, 0, -1)]


def bars(values: dict[str, float], width: int = 60, mark: str = "█") -> list[str]:
    """Return one labelled bar per value, the longest `width` characters wide. At least one value must be positive."""
    longest, names = max(values.values()), max(map(len, values))
    return [f"{name:{names}} {mark * round(width * value / longest)} {value:,.0f}" for name, value in values.items()]
