"""Refuses the features that this system cannot run."""

from __future__ import annotations

import sys


class UnsupportedSystem(Exception):
    """A feature does not run on this system."""


def require_unix(feature: str) -> None:
    """Raise `UnsupportedSystem` on Windows. Call this before the feature has had any effect."""
    if sys.platform == "win32":
        raise UnsupportedSystem(f"{feature} does not run on Windows; run it in WSL 2 or a Linux container")
