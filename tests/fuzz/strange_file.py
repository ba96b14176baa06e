"""Temporary files for parsers that take a path, on an in-memory file system where there is one."""

import tempfile
from pathlib import Path

MEMORY = Path("/dev/shm")
FOLDER = tempfile.TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None)


def file_of(name):
    """The path of a file that is gone when the process ends."""
    return Path(FOLDER.name) / name
