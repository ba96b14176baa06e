"""Signals: the first SIGTERM or SIGINT starts a clean shutdown, the second exits immediately."""

from __future__ import annotations

import os
import select
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from types import FrameType

from gevent import get_hub

ENDING = (signal.SIGTERM, signal.SIGINT)
DUPLICATE_SIGNAL_S = 0.1  # `timeout` and some supervisors signal both the process and its group, so it arrives twice
INSTRUCTION = b"quorate: exiting immediately on a second signal; nothing that was acknowledged is lost\n"


def prepare() -> None:
    """Until `listen` is called, make SIGTERM kill the process, even in a container, and block SIGHUP.

    PID 1 in a container only receives signals that it has a handler for.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGHUP,))
    if os.getpid() == 1:
        signal.signal(signal.SIGTERM, lambda number, frame: os._exit(128 + number))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDING)


def listen(on_end: Callable[[str], object], on_reload: Callable[[], object]) -> None:
    """Handle signals from now on.

    These are Python handlers, not event loop watchers, so that the second signal works even if the loop is blocked.

    Args:
        on_end: called in the loop with the name of the first shutdown signal.
        on_reload: called in the loop for each SIGHUP.
    """
    loop = get_hub().loop
    first, asked_s = 0, 0.0

    def end(number: int, frame: FrameType | None) -> None:
        nonlocal first, asked_s
        if number == first and time.monotonic() - asked_s < DUPLICATE_SIGNAL_S:
            return
        if first:
            with suppress(OSError):  # the log's reader may be gone
                if select.select((), (2,), (), 0)[1]:  # otherwise the write would block
                    os.write(2, INSTRUCTION)
            os._exit(128 + number)
        first, asked_s = number, time.monotonic()
        loop.run_callback_threadsafe(on_end, signal.Signals(number).name)

    def reload(number: int, frame: FrameType | None) -> None:
        loop.run_callback_threadsafe(on_reload)

    for number in ENDING:
        signal.signal(number, end)
    signal.signal(signal.SIGHUP, reload)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, (*ENDING, signal.SIGHUP))


def ignore() -> None:
    """Ignore signals from now on, because the daemon is about to exit."""
    for number in (*ENDING, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
