"""Hands records from Quorate's own threads to the host's log handlers, which may be slow (contract H2).

`logging.handlers.QueueListener` would not do: under gevent's monkey-patching, its thread is a greenlet of the caller.
"""

from __future__ import annotations

import atexit
import logging
import time
import traceback
from collections import deque
from collections.abc import Callable
from contextvars import copy_context
from functools import partial

from quorate.system import clocks

from .runtime.forks import on_fork, this_process
from .runtime.native_threads import NativeEvent, host_hub, is_own_thread, new_lock, start_thread

MAX_RECORDS = 5000  # further records are dropped and counted
WAIT_S = 0.05  # how much of each second our threads may spend waiting for handlers
FLUSH_S = 1.0


class _Queue:
    """The pending records. `put` blocks on no lock, since a finalizer may log in the middle of it."""

    def __init__(self, is_closed: bool = False) -> None:
        self._is_closed = is_closed
        self.pending: deque[tuple[Callable[[], None], NativeEvent]] = deque()  # the first is being handled
        self._dropped = 0
        self._draining = new_lock()
        self._waited = (0, 0.0)  # a second on the monotonic clock, and how much of it was spent waiting

    def put(self, logger: logging.Logger, record: logging.LogRecord) -> None:
        if self._is_closed or len(self.pending) >= MAX_RECORDS:
            self._dropped += 1
            return
        has_backlog, handled = bool(self.pending), NativeEvent()
        self.pending.append((partial(copy_context().run, self._handle, logger, record), handled))
        self._start_draining()
        if not has_backlog:
            self._wait_briefly(handled)

    def _wait_briefly(self, handled: NativeEvent) -> None:
        """Let a quick handler have a record before the call that caused it returns."""
        began_s = clocks.monotonic_s()
        second, waited_s = max(self._waited, (int(began_s), 0.0))
        handled.wait(max(0.0, WAIT_S - waited_s))
        self._waited = second, waited_s + clocks.monotonic_s() - began_s

    def _start_draining(self) -> None:
        if not (self.pending and self._draining.acquire(blocking=False)):
            return
        if (hub := host_hub()) is not None:  # monkey-patched handlers have locks and sockets that belong to this loop
            from gevent import spawn

            hub.loop.run_callback_threadsafe(spawn, self._drain)
            return
        try:
            start_thread(self._drain)
        except RuntimeError:  # out of threads, or exiting; the next record tries again
            self._draining.release()

    def _drain(self) -> None:
        try:
            while self.pending:
                deliver, handled = self.pending[0]
                try:
                    deliver()
                finally:
                    self.pending.popleft()
                    handled.set()
        except Exception:
            traceback.print_exc()
        finally:
            self._draining.release()
            self._start_draining()  # a handler may have raised, or a record come just before the release

    def _handle(self, logger: logging.Logger, record: logging.LogRecord) -> None:
        if self is not _queue:
            return
        logger.handle(record)
        if dropped := self._dropped:
            self._dropped -= dropped
            logger.warning("dropped %d log records, because a log handler is too slow", dropped)


_queue = _Queue()


def hand_over(logger: logging.Logger, record: logging.LogRecord) -> None:
    """Have a logger handle a record: through the queue in our own threads, and directly in the host's."""
    if is_own_thread():
        _queue.put(logger, record)
    else:
        logger.handle(record)


def flush() -> None:
    """Wait up to `FLUSH_S` until the handlers have all records."""
    this_process()
    until_s = clocks.monotonic_s() + FLUSH_S
    while _queue.pending and clocks.monotonic_s() < until_s:
        time.sleep(0.005)


def discard(is_final: bool = False) -> None:
    """Drop the pending records and, if this is final, all later ones."""
    global _queue
    _queue = _Queue(is_final)


on_fork(discard)
atexit.register(discard)  # after the flush: `logging.shutdown` waits for as long as a handler is busy
atexit.register(flush)
