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
    """If a finalizer raises `KeyboardInterrupt` or `SystemExit`, raise it again at the next call."""
    previous = sys.unraisablehook

    def hook(lost: sys.UnraisableHookArgs) -> None:
        if isinstance(lost.exc_value, KeyboardInterrupt | SystemExit):
            sys.setprofile(partial(_raise_at_call, lost.exc_value))  # raised here, it would be lost again
        else:
            previous(lost)

    sys.unraisablehook = hook
    try:
        yield
    finally:
        sys.unraisablehook = previous


def _raise_at_call(error: BaseException, frame: FrameType, event: str, argument: object) -> None:
    if event in ("call", "c_call"):
        raise error  # Python then removes this profile function
