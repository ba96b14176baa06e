"""Pipes on which only the calling greenlet waits. Windows cannot poll a pipe, so there the whole thread does."""

from __future__ import annotations

import os
import sys


def set_blocking(pipe: int, blocking: bool) -> None:
    """Like `os.set_blocking`. `read` and `write` need a pipe that does not block."""
    if sys.platform != "win32":
        os.set_blocking(pipe, blocking)


def read(pipe: int, limit: int) -> bytes:
    """Like `os.read`."""
    if sys.platform == "win32":
        return os.read(pipe, limit)
    else:
        from gevent.os import nb_read

        return nb_read(pipe, limit)


def write(pipe: int, data: memoryview) -> int:
    """Like `os.write`."""
    if sys.platform == "win32":
        return os.write(pipe, data)
    else:
        from gevent.os import nb_write

        return nb_write(pipe, data)
