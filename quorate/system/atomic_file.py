"""Writes a file so that its path holds either the old content or all of the new."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TextIO

from . import files
from .paths import exists, is_file


@contextmanager
def replacing(path: Path, *, private: bool = False, durable: bool = True) -> Iterator[TextIO]:
    """Yield a new UTF-8 file that replaces `path` when the block ends. If the block raises, the old file stays.

    Until then the file has a random name, its `name`, beside `path`. It is always newly created, so another user who
    can write to the directory cannot redirect the output with a link.

    Args:
        private: only the owner can read the file, from its creation on.
        durable: sync the file and its directory.

    Raises:
        OSError: the file cannot be written, or `path` exists and is not a regular file.
    """
    check_replaceable(path)
    part = path.parent / files.part_name()
    opener = partial(os.open, mode=0o600 if private else 0o666)
    try:
        with open(part, "x", encoding="utf-8", newline="\n", opener=opener) as stream:
            yield stream
            if durable:
                stream.flush()
                files.sync_all(stream.fileno())
        files.replace(part, path)
    except BaseException:
        with suppress(OSError):
            part.unlink()
        raise
    if durable:
        with suppress(PermissionError):  # a directory may be writable, but not readable
            files.sync_directory(path.parent)


def create_private(path: Path, text: str) -> None:
    """Durably create a file that only its owner can read. It appears whole, and never replaces another.

    Raises:
        FileExistsError: the path exists, or another process was faster.
        OSError: the file cannot be written.
    """
    part = path.parent / files.part_name()
    try:
        with open(part, "x", encoding="utf-8", newline="\n", opener=partial(os.open, mode=0o600)) as stream:
            stream.write(text)
            stream.flush()
            files.sync_all(stream.fileno())
        if sys.platform == "win32":
            os.rename(part, path)  # which replaces nothing there
        else:
            os.link(part, path)
    finally:
        with suppress(OSError):
            part.unlink()
    files.sync_directory(path.parent)


def check_replaceable(path: Path) -> None:
    """Raise `OSError` if `path` exists but is not a regular file: a device or pipe must not be replaced."""
    if exists(path) and not is_file(path):
        raise OSError(errno.EINVAL, "not a regular file")
