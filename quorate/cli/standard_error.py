"""The standard error of a daemon, which may be a pipe that nobody reads, a stopped terminal, a full disk, or closed.

What cannot be written soon is lost, and that is no error. Otherwise a daemon that cannot start would hang while it says
why, or end with another exit code.
"""

from __future__ import annotations

import io
import os
import select
import signal
import sys
import time
from contextlib import suppress
from typing import Any

NUMBER = 2
PATIENCE_S = 2.0  # until a write is given up


def set_up() -> None:
    """Replace `sys.stderr`. Call it before anything else opens a file, which could get the number of a closed one."""
    while (opened := os.open(os.devnull, os.O_RDWR)) <= NUMBER:
        pass
    os.close(opened)
    signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # a terminal may stop the whole process when it writes
    sys.stderr = io.TextIOWrapper(_Patient(_opened()), encoding="utf-8", errors="backslashreplace", write_through=True)


def _opened() -> int:
    """Return the descriptor to write to.

    A terminal is called writable when it has room for one byte, so it needs a descriptor that does not block. That must
    be a new one: the shell shares the mode of the standard error.
    """
    try:
        return os.open(os.ttyname(NUMBER), os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY)
    except OSError:  # no terminal, or that of another user
        return NUMBER


class _Patient(io.RawIOBase):
    """Takes everything, and writes what can be written."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def fileno(self) -> int:
        return NUMBER

    def isatty(self) -> bool:
        return os.isatty(NUMBER)

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        left = memoryview(data)
        size = len(left)
        with suppress(OSError):  # nobody is there to be told
            while left and (taken := self._write_some(left[: select.PIPE_BUF])):  # a pipe takes so much without a wait
                left = left[taken:]
        return size

    def _write_some(self, data: memoryview) -> int:
        """Return how many bytes were written; 0 if none could be in time."""
        end = time.monotonic() + PATIENCE_S
        while (left_s := end - time.monotonic()) > 0 and select.select((), (self._descriptor,), (), left_s)[1]:
            with suppress(BlockingIOError):  # another writer was quicker
                return os.write(self._descriptor, data)
        return 0
