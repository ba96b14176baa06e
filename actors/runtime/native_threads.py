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

from quorate.raft.errors import UsageError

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
    """Call a function in a new daemon thread; raise `UsageError` under eventlet, where it would hang the program."""
    eventlet = sys.modules.get("eventlet.patcher")
    if eventlet is not None and eventlet.is_monkey_patched("thread"):
        raise UsageError("Quorate needs real threads, which eventlet has replaced; use gevent, threads or asyncio")
    hub = host_hub()

    def run() -> None:
        _this_thread.host_hub = hub
        function(*arguments)

    original("_thread", "start_new_thread")(run, ())


def is_own_thread() -> bool:
    """Whether `start_thread` has started the caller's thread."""
    return hasattr(_this_thread, "host_hub")


def host_hub() -> Any:
    """Return the main thread's gevent hub if the program's threads are greenlets on it, or else None."""
    if is_own_thread():
        return _this_thread.host_hub
    monkey = sys.modules.get("gevent.monkey")
    if monkey is None or not monkey.is_module_patched("threading"):
        return None
    hub = sys.modules["gevent"].get_hub()
    return hub if hub.main_hub else None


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


_this_thread = original("_thread", "_local")()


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
