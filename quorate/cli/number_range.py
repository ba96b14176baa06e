"""The click type for floating-point options."""

from __future__ import annotations

import math
from typing import Any

import click


class NumberRange(click.FloatRange):
    """A click parameter type for a number within bounds. Unlike `click.FloatRange`, it rejects nan."""

    name = "number"  # as in "'30s' is not a valid number"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        number = float(super().convert(value, param, ctx))
        if math.isnan(number):
            self.fail("must be a number, not nan", param, ctx)
        return number
