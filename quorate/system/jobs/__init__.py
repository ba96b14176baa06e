"""Runs a user's command, so that neither it nor its descendants outlive a deadline or this process."""

import sys

from .job import Job, Outcome

if sys.platform == "win32":
    from .windows import NOT_A_PROGRAM, SHELL_EXAMPLE, Run, exit_with
else:
    from .posix import NOT_A_PROGRAM, SHELL_EXAMPLE, Run, exit_with

__all__ = ["NOT_A_PROGRAM", "SHELL_EXAMPLE", "Job", "Outcome", "Run", "exit_with"]
