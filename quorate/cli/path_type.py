"""The click type for path arguments and options."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import click

from actors.paths import with_home


class PathType(click.Path):
    """A click path type that expands ~, which shells do not do in `--option=~/path` or in variables."""

    def __init__(self, path_type: type[str] | type[Path] = Path, **options: Any) -> None:
        super().__init__(path_type=path_type, **options)

    def convert(self, value: Any, parameter: click.Parameter | None, context: click.Context | None) -> Any:
        return super().convert(with_home(os.fspath(value)), parameter, context)
