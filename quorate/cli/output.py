"""Ends a command whose output cannot be written. It imports little, because every command may need it."""

from __future__ import annotations

import os
import sys
from typing import NoReturn

UNWRITABLE = 2
PIPE_CLOSED = 141  # the exit code of shells for a closed pipe


def end(error: OSError) -> NoReturn:
    """End the command: quietly if the reader of a pipe has seen enough, else with the reason."""
    # Python must not fail again when it flushes the rest at its end.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError):
        sys.exit(PIPE_CLOSED)
    sys.stderr.write(f"quorate: {error.filename or 'the output'}: {error.strerror or error}\n")
    sys.exit(UNWRITABLE)
