"""Child processes that run in the background until their parent stops them."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import IO

# What users of this system call `terminate` and `kill`.
if sys.platform == "win32":
    TERMINATE_NAME = "Ctrl-C"
    KILL_NAME = "TerminateProcess"
    KILL_COMMAND = "taskkill /f /t /pid"
else:
    TERMINATE_NAME = "SIGTERM"
    KILL_NAME = "SIGKILL"
    KILL_COMMAND = "kill -9"


def start(argv: Sequence[str], environment: Mapping[str, str], output: IO[bytes]) -> subprocess.Popen[bytes]:
    """Start a process that the terminal's Ctrl-C does not reach. Its `terminate` lets it shut down cleanly."""
    if sys.platform == "win32":
        from .windows_processes import Detached

        return Detached(argv, environment, output)
    else:
        return subprocess.Popen(
            argv, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
