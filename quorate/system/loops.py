"""What event loops need from the system."""

from __future__ import annotations

import math
import selectors
import sys

MAX_BLOCK_S = 0.1 if sys.platform == "win32" else math.inf
"""How long the main thread may block at a time. On Windows, Ctrl-C interrupts neither a lock nor `select`."""


def new_selector() -> selectors.BaseSelector:
    """Return a selector for a few sockets, which needs no closing. It must have a socket before it waits."""
    if sys.platform == "win32":
        return selectors.SelectSelector()
    else:
        return selectors.PollSelector()


def prefer_libev() -> None:
    """Have gevent use libev on Windows too. Its default there, libuv, does not report when it waits."""
    if sys.platform == "win32":
        import gevent

        gevent.config.loop = "libev-cext"
