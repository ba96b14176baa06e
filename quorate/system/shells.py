"""Commands that we print for users to paste: into a POSIX shell, or on Windows into either cmd or PowerShell."""

from __future__ import annotations

import re
import shlex
import sys

_PLAIN_ON_WINDOWS = re.compile(r"[\w./\\:-]+", re.ASCII)  # not the comma, which makes a list in PowerShell
_SPECIAL_IN_WINDOWS_QUOTES = re.compile('["“”„$`%!]')


def quote(argument: str) -> str:
    """Return an argument as it must be typed; see also `can_quote`."""
    if sys.platform == "win32":
        return argument if _PLAIN_ON_WINDOWS.fullmatch(argument) else f'"{argument}"'
    else:
        return shlex.quote(argument)


def can_quote(argument: str) -> bool:
    """Whether `quote` is right for every shell. For a few characters, cmd and PowerShell share no spelling."""
    return sys.platform != "win32" or not _SPECIAL_IN_WINDOWS_QUOTES.search(argument)


def variable_prefix(name: str, value: str) -> str:
    """Return the prefix that sets an environment variable for one command; empty if the shells have none."""
    return "" if sys.platform == "win32" else f"{name}={quote(value)} "
