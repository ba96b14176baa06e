"""Signals. Windows delivers only SIGINT, for Ctrl-C, and has no masks."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterable

HANGUP: tuple[signal.Signals, ...] = ()
"""SIGHUP, where there is one."""

if sys.platform != "win32":
    HANGUP = (signal.SIGHUP,)


def block(numbers: Iterable[int]) -> None:
    """Keep signals pending until `unblock`."""
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


def unblock(numbers: Iterable[int]) -> None:
    """Deliver signals again, beginning with those that are pending."""
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_UNBLOCK, numbers)


def drops_unhandled() -> bool:
    """Whether this process receives only the signals that it has a handler for, as PID 1 in a container does."""
    return os.getpid() == 1
