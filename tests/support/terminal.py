"""A pseudo-terminal that captures what a command writes to it."""

import os
import sys
from contextlib import suppress

from tests.support.children import Child

PLAIN = {"TERM": "dumb", "COLUMNS": "250"}  # a program that knows no colours writes no escape sequences of its own


def on_terminal(*arguments):
    """What `quorate` writes to a terminal, errors too, with line ends as a file has them; and its exit code."""
    screen, terminal = os.openpty()
    try:
        command = [sys.executable, "-m", "quorate", *arguments]
        child = Child(command, stdin=terminal, stdout=terminal, stderr=terminal, env={**os.environ, **PLAIN})
        os.close(terminal)
        code = child.wait()  # what it has written fits into the buffer of the terminal
        written = b""
        with suppress(OSError):  # how a terminal says that nobody writes to it any more
            while data := os.read(screen, 65536):
                written += data
    finally:
        os.close(screen)
    return written.replace(b"\r\n", b"\n").decode("utf-8", "replace"), code
