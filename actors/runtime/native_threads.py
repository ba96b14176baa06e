"""Operating system threads, locks and queues, with or without gevent's monkey-patching.

After `gevent.monkey.patch_all()`, `threading` creates greenlets. Some work still needs a real thread: a slow disk must
not block the event loop. Programs may patch before or after importing this module, so each function looks up the
original when called. Nothing here imports gevent, because CLI commands run without it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any, Protocol

MAX_WAIT_S = 1e6  # locks reject infinite and very large timeouts


class NativeLock(Protocol):
    """A lock that blocks the whole thread."""

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """Acquire the lock; return False on timeout."""

    def release(self) -> None:
        """Release the lock; may be called from any thread."""

    def __enter__(self) -> bool: ...

    def __exit__(self, *_: object) -> None: ...


def start_thread(function: Callable[..., object], *arguments: Any) -> None:
    """Call a function in a new daemon thread."""
    original("_thread", "start_new_thread")(function, arguments)


def new_lock() -> NativeLock:
    """Return a native lock, even if gevent has patched `threading`."""
    lock: NativeLock = original("_thread", "allocate_lock")()
    return lock


def new_queue() -> Any:
    """Return a `queue.SimpleQueue` whose `get` blocks the whole thread."""
    return original("queue", "SimpleQueue")()


def original(module: str, name: str) -> Any:
    """Return the original standard library function or class, even if gevent has patched it."""
    monkey = sys.modules.get("gevent.monkey")
    return getattr(import_module(module), name) if monkey is None else monkey.get_original(module, name)


class NativeEvent:
    """An event that blocks the whole thread. It supports one waiter at a time."""

    def __init__(self) -> None:
        self._is_set = False
        self._lock = new_lock()  # held while the event is not set
        self._lock.acquire()

    def set(self) -> None:
        if not self._is_set:
            self._is_set = True
            self._lock.release()

    def clear(self) -> None:
        """Reset the event; no thread may be waiting."""
        if self._is_set:
            self._is_set = False
            self._lock.acquire()

    def wait(self, seconds: float) -> bool:
        """Wait for the event; return False on timeout."""
        if self._lock.acquire(timeout=seconds):
            self._lock.release()
            return True
        return False
