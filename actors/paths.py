"""Expands paths that no shell has expanded: in files, environment variables and `--option=~/path`."""

from __future__ import annotations

import os
import re


def with_home(path: str) -> str:
    """Expand a leading ~ to the home directory.

    The path is unchanged if there is no such user, or if a file with that literal name exists, since it may hold data.
    """
    return path if os.path.lexists(path) else os.path.expanduser(path)


def quoted_part(path: os.PathLike[str]) -> str:
    """Return a path up to its closing quote, if it has kept the quotes that a shell would remove; otherwise ""."""
    found = re.match(r"""(?:.*/)?(["']).*\1(?=/|$)""", os.fspath(path).replace(os.sep, "/"))
    return found[0] if found else ""
