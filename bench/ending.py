"""Lets a signal end a measurement as an error would: what it has started ends, too."""

from __future__ import annotations

import signal
from types import FrameType

from gevent import get_hub

from actors.runtime.home import main_greenlet

SIGNALLED = 128  # a shell reports a signal as this plus its number


def end_on_signals() -> None:
    """Raise `KeyboardInterrupt` or `SystemExit` in the main greenlet when it waits next after a signal.

    The signals are SIGINT, SIGTERM, and SIGHUP unless the program runs under `nohup`.

    Raised at once, the exception could come between the start of a process and the moment when that is recorded.
    """
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _end)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, _end)


def _end(number: int, frame: FrameType | None) -> None:
    error = KeyboardInterrupt() if number == signal.SIGINT else SystemExit(SIGNALLED + number)
    get_hub().loop.run_callback_threadsafe(main_greenlet().throw, error)
