"""Recognizes a path that has kept its quotes, because no shell has read it."""

from __future__ import annotations

import os
import re


def quoted_part(path: os.PathLike[str]) -> str:
    """Return a path up to its closing quote, if it has kept the quotes that a shell would remove; otherwise ""."""
    found = re.match(r"""(?:.*/)?(["']).*\1(?=/|$)""", os.fspath(path).replace(os.sep, "/"))
    return found[0] if found else ""
