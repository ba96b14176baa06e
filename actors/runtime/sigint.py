"""Makes Ctrl-C interrupt the program rather than a node, while a cluster is open.

Python raises `KeyboardInterrupt` in whatever code is running. When many greenlets share a thread, that is usually a
node or the event loop, so the node would die with a traceback. Between `hold` and `release`, the current batch finishes
first, and then the main greenlet gets the exception.

If the main greenlet is in the middle of a call to the cluster, it gets the exception when the call next waits or
returns. Anywhere else in the call, the exception could leak a slot of the session's window or lose an actor's wakeup.
"""

from __future__ import annotations

import signal
from functools import partial
from inspect import CORO_CREATED, getcoroutinestate
from types import CoroutineType, FrameType
from typing import Any

from gevent import get_hub, getcurrent

from . import loop
from .affinity import main_greenlet

_holders = 0
_in_transit: Any = None  # a pending call that will interrupt the main greenlet


def hold() -> bool:
    """Make Ctrl-C interrupt only the main greenlet, until the matching `release`.

    Returns:
        True if the handler is in place; call `release` only in that case. False outside the main thread, and if the
        program has its own SIGINT handler.
    """
    global _holders
    if not get_hub().main_hub:
        return False
    if _holders == 0:
        if signal.getsignal(signal.SIGINT) is not signal.default_int_handler:
            return False
        signal.signal(signal.SIGINT, _handle)
    _holders += 1
    return True


def release() -> None:
    """Undo one `hold`. The last release restores Python's Ctrl-C handling, unless the program has replaced it."""
    global _holders
    _holders -= 1
    if _holders == 0 and signal.getsignal(signal.SIGINT) is _handle:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def _handle(signal_number: int, frame: FrameType | None) -> None:
    global _in_transit
    hub, current, main = get_hub(), getcurrent(), main_greenlet()
    waiting = _in_transit is not None and _in_transit.pending
    # A second Ctrl-C in the same batch means that the batch is stuck, for example in a looping state machine.
    if (waiting and current is not hub) or (current is main and not _is_in_call(frame)):
        _close_unstarted_coroutine(frame)
        signal.default_int_handler(signal_number, frame)
    if not waiting:
        _in_transit = hub.loop.run_callback(main.throw, KeyboardInterrupt)
        loop.after_run = partial(_raise_deferred, main)


def _is_in_call(frame: FrameType | None) -> bool:
    """Whether `loop.run` is among the frame's callers."""
    while frame is not None and (frame := frame.f_back) is not None:
        if frame.f_code is loop.run.__code__:
            return True
    return False


def _raise_deferred(main: Any) -> None:
    if getcurrent() is main:  # other threads call `loop.run` too
        loop.after_run = None
        if _in_transit.pending:
            _in_transit.stop()
            raise KeyboardInterrupt


def _close_unstarted_coroutine(frame: FrameType | None) -> None:
    """Close the `coroutine` that an interrupted function such as `loop.run` was about to start.

    Python handles signals on entering a function, before any `try` in it. The traceback would then keep the coroutine
    alive until the program has caught the interrupt, and Python would blame the program for never awaiting it.
    """
    if frame is not None and frame.f_globals.get("__name__", "").startswith("quorate."):
        coroutine = frame.f_locals.get("coroutine")
        if isinstance(coroutine, CoroutineType) and getcoroutinestate(coroutine) == CORO_CREATED:
            coroutine.close()
