"""The background thread: a separate event loop that keeps running whatever other threads do.

    background.call(lambda: client.get("greeting"))

Each process has at most one, started on first use. It holds the connections of clients that are shared between threads,
and can host clusters. A forked child starts its own.
"""

from __future__ import annotations

import atexit
import os
import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from typing import Any, Protocol, TypeVar

import gevent
from gevent import get_hub, monkey
from gevent._hub_local import get_hub_if_exists
from gevent.event import Event

from raft.errors import PortableError

from .guarded_loop import may_switch
from .loop import Stop, TimedOut
from .native_threads import MAX_WAIT_S, new_lock, start_thread

T = TypeVar("T")

END_S = 1.0  # how long process exit waits for the thread


class Late(TimedOut, PortableError):
    """A call to the background thread timed out.

    Attributes:
        has_begun: whether the function started. If not, it never will, because something else is blocking the thread.
    """

    def __init__(self, timeout: float | None, has_begun: bool) -> None:
        super().__init__(f"{timeout} seconds")
        self.has_begun = has_begun


def call(function: Callable[[], T], timeout: float | None = None) -> T:
    """Run a function in the background thread, and return its result or raise its error.

    The function runs in its own greenlet and may make gevent calls that block. If the caller's thread uses gevent, its
    other greenlets run in the meantime, unless `may_switch` forbids it. If the caller is interrupted, for example by
    Ctrl-C, the function is killed at its next wait. In the background thread itself, this simply calls the function.

    Raises:
        Late: there was no result within `timeout` seconds. The function is killed at its next wait.
    """
    if sys.is_finalizing():  # no other thread can run any more
        raise Late(timeout, has_begun=False)
    thread = _running()
    if thread.is_here():
        return function()
    work = _Work(function, new_alarm())
    try:
        thread.do(work.start)
        if not work.alarm.wait(timeout):
            raise Late(timeout, has_begun=not work.take())
    except BaseException:
        thread.do(work.stop)
        raise
    if work.error is not None:
        try:
            raise work.error
        finally:
            del work  # break the reference cycle through the traceback
    result: T = work.result
    return result


def spawn(function: Callable[[], object]) -> Stop:
    """Start a function in the background thread, in its own greenlet. Errors that it raises are printed.

    Returns:
        A thread-safe, idempotent function that kills the greenlet.
    """
    thread = _running()
    work = _Work(function, None)
    thread.do(work.start)
    return lambda: thread.do(work.stop)


def is_here() -> bool:
    """Whether the caller runs in the background thread."""
    return bool(_current) and _current[0].is_here()


def waits_by_gevent() -> bool:
    """Whether waiting in this thread is cooperative, so that its other greenlets keep running."""
    # In a monkey-patched program each "thread" is a greenlet, and blocking would stop them all.
    return get_hub_if_exists() is not None or monkey.is_module_patched("threading")


def new_alarm() -> _Alarm:
    """Return a one-shot signal that this thread can wait for, cooperatively if it uses gevent. It must be rung."""
    return _GeventAlarm() if waits_by_gevent() and may_switch() else _BlockingAlarm()


class _Alarm(Protocol):
    """A one-shot signal with which one thread wakes another."""

    def ring(self) -> None:
        """Wake the waiter; called once, by the other thread."""

    def wait(self, timeout: float | None) -> bool:
        """Wait for `ring`; return False on timeout."""


class _BlockingAlarm:
    """A cross-thread signal whose `wait` blocks the whole thread."""

    def __init__(self) -> None:
        self._lock = new_lock()
        self._lock.acquire()

    def ring(self) -> None:
        self._lock.release()

    def wait(self, timeout: float | None) -> bool:
        return self._lock.acquire(timeout=MAX_WAIT_S if timeout is None else min(timeout, MAX_WAIT_S))


class _GeventAlarm:
    """A cross-thread signal whose `wait` yields to other greenlets."""

    def __init__(self) -> None:
        self._rung = Event()
        self._bell: Any = get_hub().loop.async_()
        self._bell.start(self._on_ring)

    def ring(self) -> None:
        with suppress(ValueError):  # the waiting thread has given up and destroyed its loop
            self._bell.send()

    def wait(self, timeout: float | None) -> bool:
        try:
            return bool(self._rung.wait(timeout))
        finally:
            self._bell.ref = False  # after the caller gives up, this watcher must not keep the loop alive

    def _on_ring(self) -> None:
        self._bell.close()  # closed only here, so that `ring` never uses a closed watcher
        self._rung.set()


class _Work:
    """A function call submitted to the background thread, which calls `start` and `stop`."""

    def __init__(self, function: Callable[[], object], alarm: _Alarm | None) -> None:
        self.error: BaseException | None = None
        self.result: Any = None
        self._alarm = alarm
        self._function = function
        self._context = copy_context()
        self._greenlet: Any = None
        self._untaken = [None]

    def take(self) -> bool:
        """Claim this call atomically; only the first caller gets True. The function runs only if `_run` wins."""
        try:
            self._untaken.pop()
        except IndexError:
            return False
        return True

    @property
    def alarm(self) -> _Alarm:
        """The signal that fires when the function has finished."""
        assert self._alarm is not None
        return self._alarm

    def start(self) -> None:
        self._greenlet = gevent.spawn(self._run)

    def stop(self) -> None:
        if self._greenlet is not None:  # an interrupt may come just before `start` was queued
            self._greenlet.kill(block=False)

    def _run(self) -> None:
        if not self.take():
            return
        if self._alarm is None:
            self._context.run(self._function)
            return
        try:
            self.result = self._context.run(self._function)
        except BaseException as error:
            self.error = error
        self._alarm.ring()


class _Thread:
    """The background thread and its event loop."""

    def __init__(self) -> None:
        self._orders: deque[Callable[[], object]] = deque()
        self._hub: Any = None
        self._bell: Any = None  # signaled by other threads when they queue a call
        self._is_over: Any = None
        self._problem: BaseException | None = None  # why the event loop could not be created
        self._started, self._ended = new_lock(), new_lock()
        self._started.acquire()
        self._ended.acquire()
        start_thread(self._serve)
        self._started.acquire()
        if self._problem is not None:
            raise self._problem

    def is_here(self) -> bool:
        return get_hub_if_exists() is self._hub

    def do(self, order: Callable[[], object]) -> None:
        """Queue a call on the thread's event loop. Calls run in order, and must not block."""
        self._orders.append(order)
        self._bell.send()

    def end(self) -> None:
        """Stop the thread, and wait briefly for it to exit."""
        self.do(self._is_over.set)
        self._ended.acquire(timeout=END_S)

    def _serve(self) -> None:
        try:
            self._hub = get_hub()
            self._bell = self._hub.loop.async_()
            self._bell.start(self._run_orders)
            self._is_over = Event()
        except BaseException as problem:
            self._problem = problem
            return
        finally:
            self._started.release()
        self._is_over.wait()
        self._ended.release()

    def _run_orders(self) -> None:
        while self._orders:
            self._orders.popleft()()


_current: list[_Thread] = []  # the first is this process's thread
_abandoned: list[_Thread] = []  # inherited from parent processes; their greenlets must not be collected


def _running() -> _Thread:
    if not _current:
        # No lock: a signal handler that interrupted its holder would deadlock. The loser of a race stops its thread.
        new = _Thread()
        _current.append(new)
        if _current[0] is not new:
            _current.remove(new)
            new.end()
    return _current[0]


def _begin_in_child() -> None:
    _abandoned.extend(_current)
    _current.clear()


class _Shutdown:
    """Stops the thread, which could crash the process if it still ran greenlets during interpreter shutdown.

    Exit handlers may need the thread, and those registered before this module was imported run after its own. So the
    handler does nothing: `atexit` releases all handlers once the last has returned, and that runs the finalizer.
    """

    def __call__(self) -> None:
        pass

    def __del__(self) -> None:
        if _current:
            _current[0].end()
            _current.clear()


os.register_at_fork(after_in_child=_begin_in_child)
atexit.register(_Shutdown())
