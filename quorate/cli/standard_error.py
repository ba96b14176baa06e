"""The command's stderr. A daemon's may be an unread pipe, a stopped terminal, a file on a full disk, or closed.

Output that cannot be written in time is silently dropped. Otherwise a daemon that fails to start could hang while
printing the error, or exit with the wrong code.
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
TIMEOUT_S = 2.0  # write timeout


def set_up() -> None:
    """Replace `sys.stderr` with a best-effort stream.

    Call this before opening any file, which could otherwise take descriptor 0, 1 or 2.
    """
    while (opened := os.open(os.devnull, os.O_RDWR)) <= NUMBER:
        pass
    os.close(opened)
    signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # otherwise a background write to a terminal may stop the process
    sys.stderr = io.TextIOWrapper(
        _BestEffortStream(_opened()), encoding="utf-8", errors="backslashreplace", write_through=True
    )


def hide_secrets() -> None:
    """Mask secrets and tokens in everything that this process prints on `sys.stderr`, including tracebacks."""
    if sys.stderr is not None:
        sys.stderr = _Redacting(sys.stderr)


class _Redacting:
    buffer = None  # click would write to it directly if the encoding is ASCII

    def __init__(self, stream: Any) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        from quorate.actors.text import without_secrets  # imported lazily: most commands print no error

        self._stream.write(without_secrets(text))
        return len(text)


def _opened() -> int:
    """Return the file descriptor to use for stderr output.

    `select` reports a terminal as writable as soon as it can accept a single byte, so writes must be non-blocking. The
    terminal is reopened for that, because stderr's flags are shared with the shell.
    """
    try:
        return os.open(os.ttyname(NUMBER), os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY)
    except OSError:  # not a terminal, or another user's terminal
        return NUMBER


class _BestEffortStream(io.RawIOBase):
    """An output stream that never fails: data that cannot be written in time is dropped."""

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
        with suppress(OSError):  # there is nowhere to report the error
            while left and (taken := self._write_some(left[: select.PIPE_BUF])):  # a larger write could block on a pipe
                left = left[taken:]
        return size

    def _write_some(self, data: memoryview) -> int:
        """Write as much as the descriptor accepts, and return the number of bytes written; 0 on timeout."""
        end = time.monotonic() + TIMEOUT_S
        while (left_s := end - time.monotonic()) > 0 and select.select((), (self._descriptor,), (), left_s)[1]:
            with suppress(BlockingIOError):  # another writer filled the buffer first
                return os.write(self._descriptor, data)
        return 0
