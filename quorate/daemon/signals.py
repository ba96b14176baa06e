"""Signals: the first SIGTERM or SIGINT starts a clean shutdown, the second exits immediately."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from types import FrameType

from gevent import get_hub

from quorate.system import signals, streams

ENDING = (signal.SIGTERM, signal.SIGINT)
DUPLICATE_SIGNAL_S = 0.1  # `timeout` and some supervisors signal both the process and its group, so it arrives twice
INSTRUCTION = b"quorate: exiting immediately on a second signal; nothing that was acknowledged is lost\n"


def prepare() -> None:
    """Until `listen` is called, make SIGTERM kill the process, even in a container, and block SIGHUP."""
    signals.block(signals.HANGUP)
    if signals.drops_unhandled():
        signal.signal(signal.SIGTERM, lambda number, frame: os._exit(128 + number))
    signals.unblock(ENDING)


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
            streams.try_write_stderr(INSTRUCTION)
            os._exit(128 + number)
        first, asked_s = number, time.monotonic()
        loop.run_callback_threadsafe(on_end, signal.Signals(number).name)

    def reload(number: int, frame: FrameType | None) -> None:
        loop.run_callback_threadsafe(on_reload)

    for number in ENDING:
        signal.signal(number, end)
    for number in signals.HANGUP:
        signal.signal(number, reload)
    signals.unblock((*ENDING, *signals.HANGUP))


def ignore() -> None:
    """Ignore signals from now on, because the daemon is about to exit."""
    for number in (*ENDING, *signals.HANGUP):
        signal.signal(number, signal.SIG_IGN)
