"""Lets pytest import a service whose member takes its settings from production's environment.

While the sandbox is open, a member without a name and peers gets a temporary state instead of an error. Only the pytest
plugin opens it. Every run of pytest loads this module, so it imports nothing else of Quorate.
"""

from __future__ import annotations

import atexit
import os
import shutil
import tempfile
from pathlib import Path

is_open = False

_directories: list[Path] = []


def new_directory() -> Path:
    """Return the path of a data directory, which is deleted when the process exits. A member's start creates it."""
    directory = Path(tempfile.gettempdir(), f"quorate-test-{os.urandom(16).hex()}")
    _directories.append(directory)
    return directory


@atexit.register  # before any member's own handler is registered, so that it runs after that
def _delete_directories() -> None:
    for directory in _directories:
        shutil.rmtree(directory, ignore_errors=True)
