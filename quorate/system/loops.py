"""How threads and event loops wait, and how they are woken."""

from __future__ import annotations

import math
import select
import selectors
import socket
import sys
import time
from contextlib import suppress

MAX_BLOCK_S = 0.1 if sys.platform == "win32" else math.inf
"""How long the main thread may block at a time. On Windows, Ctrl-C interrupts neither a lock nor `select`."""

_RETRY_WRITE_S = 0.05


class Bell:
    """Lets any thread wake a selector. It is a pair of sockets, because Windows cannot select on a pipe."""

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        self._reader.setblocking(False)
        self._writer.setblocking(False)
        if sys.platform == "win32":  # the pair is a TCP connection, which would hold back a second byte
            self._writer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def fileno(self) -> int:
        """Return a descriptor that is readable from `ring` until `clear`."""
        return self._reader.fileno()

    def ring(self) -> None:
        with suppress(OSError):  # if it is full, it is ringing already; if it is closed, nobody is waiting
            self._writer.send(b"!")

    def clear(self) -> None:
        with suppress(BlockingIOError):
            self._reader.recv(4096)

    def close(self) -> None:
        self._writer.close()
        self._reader.close()


def new_selector() -> selectors.BaseSelector:
    """Return a selector for a few sockets, which needs no closing. It must have a socket before it waits."""
    if sys.platform == "win32":
        return selectors.SelectSelector()
    else:
        return selectors.PollSelector()


def wait_to_write(descriptor: int) -> None:
    """Wait until it is worth writing to a full, non-blocking pipe or terminal again."""
    if sys.platform == "win32":
        time.sleep(_RETRY_WRITE_S)
    else:
        select.select((), (descriptor,), ())


def prefer_libev() -> None:
    """Make libev gevent's default loop on Windows, as it is elsewhere. A node cannot run on libuv.

    Only the default changes: a program that has chosen a loop, or has started one, keeps it.
    """
    if sys.platform == "win32":
        import gevent

        gevent.config.settings["loop"].default = "libev-cext,libuv-cffi"
