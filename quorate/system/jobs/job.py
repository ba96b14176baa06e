"""A command to run, and how it ended."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from quorate.system.signals import Signals

GRACE_S = 2.0

Select = Callable[..., tuple[Sequence[object], Sequence[object], Sequence[object]]]
"""`select.select`, or a version of it that does other work meanwhile."""


class Job(NamedTuple):
    """A command that runs without a shell. Its group is a process group, or on Windows a job object.

    Attributes:
        variables: changes to the environment; None removes a variable.
        signals: the signals to forward to the group.
        stdin: the command's input; None to share this process's.
        deadline: returns the time, in seconds of `clocks.now_ms`, at which the group must be dead, which may advance;
            None to terminate it now.
        grace_s: the time between SIGTERM and SIGKILL, and the time for which the group may outlive the command.
    """

    argv: Sequence[str]
    variables: Mapping[str, bytes | None]
    signals: Signals
    stdin: bytes | None = None
    deadline: Callable[[], float | None] = lambda: math.inf
    grace_s: float = GRACE_S


class Outcome(NamedTuple):
    """How a command and its group ended."""

    returncode: int  # negative for a signal, as in `subprocess`
    missed_deadline: bool = False
    had_terminal: bool = False  # if so, Ctrl-C reached only the command's group
    has_survivors: bool = False  # killing the group did not empty it
    was_cancelled: bool = False  # from the keyboard, or because nobody reads its output any more
