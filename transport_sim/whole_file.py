"""Atomic file replacement: a path holds either the old file or the complete new one, never a partial one."""

from __future__ import annotations

import errno
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TextIO

from quorate.system import files

MAX_NAME_LENGTH = 100  # characters of the target's name kept in the temporary name


@contextmanager
def replacing(path: Path) -> Iterator[TextIO]:
    """Yield a new file that replaces `path` at the end; if anything fails, the old file stays unchanged.

    The temporary file gets an unpredictable name and is always newly created. So another user with write access to the
    directory cannot redirect the output, for instance with a symbolic link.

    Raises:
        OSError: the file cannot be written, or `path` exists and is not a regular file.
    """
    check_replaceable(path)
    unfinished = path.with_name(f"{path.name[:MAX_NAME_LENGTH]}.{secrets.token_hex(8)}.part")
    stream = unfinished.open("x", encoding="utf-8", newline="\n")
    try:
        with stream:
            yield stream
            stream.flush()
            files.sync_all(stream.fileno())
        files.replace(unfinished, path)
    except BaseException:
        with suppress(OSError):
            unfinished.unlink()
        raise


def check_replaceable(path: Path) -> None:
    """Raise `OSError` if `path` exists but is not a regular file: a device or pipe must not be replaced."""
    if path.exists() and not path.is_file():
        raise OSError(errno.EINVAL, "not a regular file")
