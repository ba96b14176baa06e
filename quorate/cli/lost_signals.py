"""Keeps a finalizer from swallowing Ctrl-C or SIGTERM.

Python runs a signal handler in whatever code is running. If that is a `__del__` method or a weak reference's callback,
which every import has, Python prints the handler's exception and carries on as if no signal had come.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from types import FrameType


@contextmanager
def raising_lost_signals() -> Iterator[None]:
    """If a finalizer swallows the exception of a signal handler, raise it again at the next call."""
    previous = sys.unraisablehook

    def hook(lost: sys.UnraisableHookArgs) -> None:
        if lost.exc_value is not None and _is_from_signal(lost.exc_value):
            sys.setprofile(partial(_raise_again, lost.exc_value))  # raised here, it would be lost again
        else:
            previous(lost)

    sys.unraisablehook = hook
    try:
        yield
    finally:
        sys.unraisablehook = previous


def _is_from_signal(error: BaseException) -> bool:
    """Tell the exit of one of our handlers from that of a user's finalizer, which Python ignores."""
    if not isinstance(error, SystemExit):
        return isinstance(error, KeyboardInterrupt)
    last = error.__traceback__
    while last is not None and last.tb_next is not None:
        last = last.tb_next
    return last is not None and last.tb_frame.f_globals.get("__name__", "").startswith("quorate.")


def _raise_again(error: BaseException, frame: FrameType, event: str, argument: object) -> None:
    """Raise where Python itself handles signals. Before a built-in call, that could skip the release of a lock."""
    if event in ("call", "c_return") and frame.f_globals is not globals():
        raise error  # Python then removes this profile function
