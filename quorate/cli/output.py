"""Exits a command whose output cannot be written. Keep the imports light: every command may load this module."""

from __future__ import annotations

import os
import sys
from typing import NoReturn

UNWRITABLE = 2
PIPE_CLOSED = 141  # the shell's exit code for a closed pipe


def end(error: OSError) -> NoReturn:
    """Exit after an output error: silently on a broken pipe, otherwise with an error message."""
    # Redirect stdout, so that Python does not fail again when it flushes stdout at exit.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError):
        sys.exit(PIPE_CLOSED)
    sys.stderr.write(f"quorate: {error.filename or 'the output'}: {error.strerror or error}\n")
    sys.exit(UNWRITABLE)
