"""Makes Ctrl-C interrupt the program and not a node, while a cluster is open.

Python raises `KeyboardInterrupt` in the code that runs at the moment. If many greenlets share a thread, that is usually
a node or the event loop: the node would die, and its error would be printed. Between `hold` and `release` the current
turn ends first, and then the main greenlet gets the exception.
"""

from __future__ import annotations

import signal
from inspect import CORO_CREATED, getcoroutinestate
from types import CoroutineType, FrameType
from typing import Any

from gevent import get_hub, getcurrent

from .affinity import main_greenlet

_holders = 0
_on_its_way: Any = None  # a pending call that will interrupt the main greenlet


def hold() -> bool:
    """Make Ctrl-C interrupt only the main greenlet, until `release` has been called as often as this.

    Returns:
        True if it does; call `release` only then. False outside the main thread, and if the program already handles
        Ctrl-C in its own way.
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
    """Undo one `hold`. After the last one Python handles Ctrl-C again, unless the program has set its own handler."""
    global _holders
    _holders -= 1
    if _holders == 0 and signal.getsignal(signal.SIGINT) is _handle:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def _handle(signal_number: int, frame: FrameType | None) -> None:
    global _on_its_way
    hub, current, main = get_hub(), getcurrent(), main_greenlet()
    waiting = _on_its_way is not None and _on_its_way.pending
    # A second Ctrl-C in the same turn means that the turn does not end, for example because a state machine loops.
    if current is main or (waiting and current is not hub):
        _close_unstarted_coroutine(frame)
        signal.default_int_handler(signal_number, frame)
    if not waiting:
        _on_its_way = hub.loop.run_callback(main.throw, KeyboardInterrupt)


def _close_unstarted_coroutine(frame: FrameType | None) -> None:
    """Close the `coroutine` that an interrupted function such as `loop.run` was about to start.

    Python handles signals on entering a function, before any `try` in it. The traceback would then keep the coroutine
    alive until the program has caught the interrupt, and Python would blame the program for never awaiting it.
    """
    if frame is not None and frame.f_globals.get("__name__", "").startswith(("actors.", "transport_zmq.")):
        coroutine = frame.f_locals.get("coroutine")
        if isinstance(coroutine, CoroutineType) and getcoroutinestate(coroutine) == CORO_CREATED:
            coroutine.close()
