"""Recognizes a variable that no shell, platform or template has replaced with its value."""

from __future__ import annotations

import os
import re

_VARIABLE = re.compile(
    r"""
    \$[A-Za-z_]\w* | \$\{[^}]*\}   # shells, Compose, systemd
    | \$\([^)]*\)                  # Kubernetes, make
    | %[A-Za-z_]\w{2,}%            # Windows; with fewer characters, it may be an escape from a URL, as in %C3%A9
    | \{\{[^}]*\}\}                # Helm, Ansible, Swarm
    """,
    re.VERBOSE,
)


def unexpanded(text: str) -> str:
    """Return the first variable in a string, or ""."""
    found = _VARIABLE.search(text)
    return found[0] if found else ""


def unexpanded_in_path(path: str) -> str:
    """Like `unexpanded`, but skip the names of files and directories that exist: one may already hold data."""
    for found in _VARIABLE.finditer(path):
        rest_of_name = path[found.end() :].replace(os.sep, "/").partition("/")[0]
        if not os.path.lexists(path[: found.end()] + rest_of_name):
            return found[0]
    return ""


def without_variable(variable: str) -> str:
    """Return what a setting must be instead, phrased to follow "must be"."""
    return f"free of variables, but nothing has expanded {variable}; write its value, or have a shell expand it"
