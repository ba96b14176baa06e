"""Counts the signals that ask `quorate work` to stop."""

from __future__ import annotations

import math
import os
import signal
import time
from collections.abc import Callable

from quorate.system import processes

REPEAT_S = 0.5  # a wrapper such as `timeout` or `uv run` forwards a signal that its child has also received


class Interrupted(SystemExit):
    """Like `KeyboardInterrupt`, but gevent passes it on without printing a traceback."""


class StopSignals:
    """Handles SIGTERM and SIGINT: the first asks to stop, the second interrupts, and the third kills the process.

    Attributes:
        is_polled: whether the program watches `count`. Until it does, the first signal interrupts too.
        interrupt: interrupts the program; by default with `Interrupted`.
    """

    def __init__(self) -> None:
        self.count = 0
        self.is_polled = False
        self.interrupt: Callable[[], object] = _raise_interrupt
        self._last_s = -math.inf
        processes.register_at_fork(after_in_child=self._uninstall)  # a job must be able to terminate its children

    def install(self) -> None:
        signal.signal(signal.SIGTERM, self._handle)
        signal.signal(signal.SIGINT, self._handle)

    def _uninstall(self) -> None:
        for number in (signal.SIGTERM, signal.SIGINT):
            if signal.getsignal(number) == self._handle:
                signal.signal(number, signal.SIG_DFL)

    def _handle(self, number: int, frame: object) -> None:
        now_s = time.monotonic()
        if now_s < self._last_s + REPEAT_S:
            return
        self._last_s = now_s
        self.count += 1
        if self.count > 2:
            os._exit(128 + number)
        if self.count == 2 or not self.is_polled:
            self.interrupt()


def _raise_interrupt() -> None:
    raise Interrupted
