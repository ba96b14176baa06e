"""Paths that no shell has read, so that they have kept their quotes or white space."""

from __future__ import annotations

import os
import re


def quoted_part(path: os.PathLike[str]) -> str:
    """Return a path up to its closing quote, if it has kept the quotes that a shell would remove; otherwise ""."""
    found = re.match(r"""(?:.*/)?(["']).*\1(?=/|$)""", os.fspath(path).replace(os.sep, "/"))
    return found[0] if found else ""


def trimmed(path: str) -> str:
    """Return a path without surrounding white space, unless a file with that exact name exists."""
    return path if os.path.lexists(path) else path.strip()
