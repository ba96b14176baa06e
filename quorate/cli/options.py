"""Parameter types and options that many commands share."""

from __future__ import annotations

import math
import os
from pathlib import Path
from typing import Any

import click

JSON = click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")


class PathType(click.Path):
    """A click path type that expands ~, which shells do not do in `--option=~/path` or in variables."""

    def __init__(self, path_type: type[str] | type[Path] = Path, **options: Any) -> None:
        super().__init__(path_type=path_type, **options)

    def convert(self, value: Any, parameter: click.Parameter | None, context: click.Context | None) -> Any:
        return super().convert(os.path.expanduser(value), parameter, context)


class NumberRange(click.FloatRange):
    """A click parameter type for a number within bounds. Unlike `click.FloatRange`, it rejects nan."""

    name = "number"  # as in "'30s' is not a valid number"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        number = float(super().convert(value, param, ctx))
        if math.isnan(number):
            self.fail("must be a number, not nan", param, ctx)
        return number
