"""Signals. Windows delivers only SIGINT, for Ctrl-C, and has no masks."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterable
from typing import Self

HANGUP: tuple[signal.Signals, ...] = ()
"""SIGHUP, where there is one."""

FATAL: tuple[signal.Signals, ...] = (signal.SIGINT, signal.SIGTERM)
"""The signals that users send, and that end a process unless it handles them."""

if sys.platform != "win32":
    HANGUP = (signal.SIGHUP,)
    FATAL += (signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)


def block(numbers: Iterable[int]) -> None:
    """Keep signals pending until `unblock`."""
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


def blocked() -> set[int]:
    """Return the signals that this thread keeps pending."""
    if sys.platform == "win32":
        return set()
    else:
        return set(signal.pthread_sigmask(signal.SIG_BLOCK, ()))


def unblock(numbers: Iterable[int]) -> None:
    """Deliver signals again, beginning with those that are pending."""
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_UNBLOCK, numbers)


def drops_unhandled() -> bool:
    """Whether this process receives only the signals that it has a handler for, as PID 1 in a container does."""
    return os.getpid() == 1


class Signals:
    """Catches signals during a `with` block. A signal that is ignored, as under nohup, stays ignored.

    Attributes:
        caught: the signals so far, in order.
    """

    def __init__(self, numbers: Iterable[int] = FATAL) -> None:
        self.caught: list[int] = []
        self._numbers = [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]
        self._taken = 0

    def __enter__(self) -> Self:
        self._previous = {number: signal.signal(number, self._catch) for number in self._numbers}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._previous.items():
            signal.signal(number, handler)

    def take(self) -> list[int]:
        """Return the signals that were caught since the last call."""
        new = self.caught[self._taken :]
        self._taken += len(new)
        return new

    def _catch(self, number: int, _: object) -> None:
        self.caught.append(number)
