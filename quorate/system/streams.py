"""Standard output and standard error, for a process that Quorate owns."""

from __future__ import annotations

import errno
import io
import os
import select
import signal
import sys
import time
from contextlib import suppress
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

_STDERR = 2


def make_output_portable() -> None:
    """Make redirected output behave as on Linux: UTF-8, bare line feeds, and `BrokenPipeError` for a closed pipe."""
    if sys.platform == "win32":
        sys.stdout = _portable(sys.stdout)
        sys.stderr = _portable(sys.stderr)


def stderr_shows_colors() -> bool:
    """Whether stderr is a terminal that interprets escape codes. A Windows console may print them instead."""
    return sys.platform != "win32" and sys.stderr.isatty()


def make_stderr_best_effort(timeout_s: float) -> None:
    """Make `sys.stderr` drop what it cannot write in time. Windows cannot poll a pipe, so there it still blocks.

    Call this before opening any file, which could otherwise take descriptor 0, 1 or 2.
    """
    while (opened := os.open(os.devnull, os.O_RDWR)) <= _STDERR:
        pass
    os.close(opened)
    if sys.platform != "win32":
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # otherwise a background write to a terminal may stop the process
        stream = _BestEffortStream(_reopen_terminal(), timeout_s)
        sys.stderr = io.TextIOWrapper(stream, encoding="utf-8", errors="backslashreplace", write_through=True)


def try_write_stderr(line: bytes) -> None:
    """Write a short line to stderr, unless that could block."""
    with suppress(OSError):  # the reader may be gone
        if sys.platform == "win32":
            has_room = os.isatty(_STDERR)
        else:
            has_room = bool(select.select((), (_STDERR,), (), 0)[1])
        if has_room:
            os.write(_STDERR, line)


if sys.platform == "win32":

    def _portable(stream: TextIO) -> TextIO:
        if not isinstance(stream, io.TextIOWrapper):
            return stream
        if not isinstance(getattr(stream.buffer, "raw", stream.buffer), io.FileIO):
            return stream  # a console, which takes any character
        return io.TextIOWrapper(
            io.BufferedWriter(_Redirected(stream.fileno(), "w", closefd=False)),
            encoding="utf-8",
            errors="backslashreplace",
            newline="\n",
            line_buffering=stream.line_buffering or stream.write_through,
        )

    class _Redirected(io.FileIO):
        """A pipe, a file or NUL."""

        def isatty(self) -> bool:
            return False  # Windows calls NUL a terminal

        def write(self, data: ReadableBuffer) -> int:
            try:
                return super().write(data)
            except OSError as error:
                if error.errno == errno.EINVAL:  # how Windows reports that the reader is gone
                    raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE)) from None
                raise

else:

    def _reopen_terminal() -> int:
        """Return the file descriptor to use for stderr output.

        `select` reports a terminal as writable as soon as it can accept a single byte, so writes must be non-blocking.
        The terminal is reopened for that, because stderr's flags are shared with the shell.
        """
        try:
            return os.open(os.ttyname(_STDERR), os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY)
        except OSError:  # not a terminal, or another user's terminal
            return _STDERR

    class _BestEffortStream(io.RawIOBase):
        """An output stream that never fails: data that cannot be written in time is dropped."""

        def __init__(self, descriptor: int, timeout_s: float) -> None:
            self._descriptor = descriptor
            self._timeout_s = timeout_s

        def fileno(self) -> int:
            return _STDERR

        def isatty(self) -> bool:
            return os.isatty(_STDERR)

        def writable(self) -> bool:
            return True

        def write(self, data: ReadableBuffer) -> int:
            left = memoryview(data)
            size = len(left)
            with suppress(OSError):  # there is nowhere to report the error
                while left and (taken := self._write_some(left[: select.PIPE_BUF])):  # more could block on a pipe
                    left = left[taken:]
            return size

        def _write_some(self, data: memoryview) -> int:
            """Write as much as the descriptor accepts, and return the number of bytes written; 0 on timeout."""
            end = time.monotonic() + self._timeout_s
            while (left_s := end - time.monotonic()) > 0 and select.select((), (self._descriptor,), (), left_s)[1]:
                with suppress(BlockingIOError):  # another writer filled the buffer first
                    return os.write(self._descriptor, data)
            return 0
