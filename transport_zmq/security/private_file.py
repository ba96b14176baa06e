"""Atomic replacement of files that only their owner can read."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable
from pathlib import Path

from quorate.system import files
from quorate.transport_zmq.errors import KeyFileError


def replace(path: Path, text: str, prepare: Callable[[Path], object] = lambda new: None) -> None:
    """Replace a file atomically and durably, or create it.

    Args:
        prepare: called with the temporary file's path before the rename. If it raises, the old file stays.

    Raises:
        KeyFileError: the file cannot be written.
    """
    new = None
    try:
        descriptor, new = tempfile.mkstemp(prefix=path.name + ".", dir=path.parent)  # with mode 600
        with open(descriptor, "w", encoding="utf-8", newline="\n") as file:
            file.write(text)
            file.flush()
            prepare(Path(new))
            files.sync_all(file.fileno())
        files.replace(Path(new), path)
        new = None
    except OSError as error:
        raise KeyFileError(path, error.strerror or str(error)) from error
    finally:
        if new is not None:
            os.unlink(new)
