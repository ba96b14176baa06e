"""The background thread: a separate event loop that keeps running whatever other threads do.

    background.call(lambda: client.get("greeting"))

Each process has at most one, started on first use. It holds the connections of clients that are shared between threads,
and can host clusters. A forked child starts its own. Whatever other threads want from it is `Work` in its one queue.
"""

from __future__ import annotations

import atexit
import os
import sys
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from importlib import import_module
from itertools import groupby
from operator import itemgetter
from typing import Any, Protocol

import gevent
from gevent import get_hub, monkey
from gevent._hub_local import get_hub_if_exists, set_hub
from gevent.event import Event
from gevent.hub import Hub

from quorate.raft.errors import PortableError
from quorate.system import clocks
from quorate.system.loops import MAX_BLOCK_S

from .forks import cached_pid, on_fork, this_process
from .gevent_actor import GeventFuture
from .guarded_loop import may_switch
from .loop import Stop, TimedOut
from .native_threads import MAX_WAIT_S, original, start_thread

END_S = 1.0  # how long process exit waits for the thread

_new_lock = original("_thread", "allocate_lock")  # looked up once, because every call needs one


class Late(TimedOut, PortableError):
    """A call to the background thread timed out.

    Attributes:
        has_begun: whether the function started. If not, it never will, because something else is blocking the thread.
    """

    def __init__(self, timeout: float | None, has_begun: bool) -> None:
        super().__init__(f"{timeout} seconds")
        self.has_begun = has_begun


def call[T](function: Callable[[], T], timeout: float | None = None, *, must_finish: bool = False) -> T:
    """Run a function in the background thread, and return its result or raise its error.

    The function runs in its own greenlet and may make gevent calls that block. If the caller's thread uses gevent, its
    other greenlets run in the meantime, unless `may_switch` forbids it. If the caller is interrupted, for example by
    Ctrl-C, the function is killed at its next wait, unless it `must_finish`. In the background thread itself, this
    simply calls the function.

    Raises:
        Late: there was no result within `timeout` seconds. The function is killed at its next wait.
    """
    if is_here():
        return function()
    work = Function(function, must_finish=must_finish)
    if not work.run(timeout):
        raise Late(timeout, work.abandon())
    result: T = work.take_result()
    return result


def spawn(function: Callable[[], object]) -> Stop:
    """Start a function in the background thread, in its own greenlet. Errors that it raises are printed.

    Returns:
        A thread-safe, idempotent function that kills the greenlet.
    """
    work = _Detached(function)
    work.submit()
    return work.abandon


def call_soon(function: Callable[[], object]) -> None:
    """Have the background thread's loop call a function that does not block. Calls keep their order."""
    if not sys.is_finalizing():
        _running().queue(lambda _: function(), None)


def is_here() -> bool:
    """Whether the caller runs in the background thread."""
    return bool(_current) and _current[0].hub is get_hub_if_exists()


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
        self._lock = _new_lock()
        self._lock.acquire()

    def ring(self) -> None:
        self._lock.release()

    def wait(self, timeout: float | None) -> bool:
        left_s = MAX_WAIT_S if timeout is None else min(timeout, MAX_WAIT_S)
        if left_s > MAX_BLOCK_S:
            until_s = clocks.monotonic_s() + left_s
            while left_s > MAX_BLOCK_S:
                if self._lock.acquire(timeout=MAX_BLOCK_S):
                    return True
                left_s = max(0.0, until_s - clocks.monotonic_s())
        return bool(self._lock.acquire(timeout=left_s))


class _GeventAlarm:
    """A cross-thread signal whose `wait` yields to other greenlets."""

    def __init__(self) -> None:
        this_process()  # an inherited event loop would share its wake-ups with the parent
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


class Work(GeventFuture[Any]):
    """Something to do in the background thread, and the future for its outcome. Any thread may wait for it.

    Attributes:
        cancel: set by the background thread if the work runs in a greenlet, which it kills.
        must_finish: whether an interrupted caller waits for the work instead of abandoning it, in order to undo it.
    """

    cancel: Stop | None = None
    must_finish = False
    _is_abandoned = False
    _thread: _Thread | None = None
    _alarms: list[_Alarm] | None = None  # one for each waiting caller; most calls of a pipeline have none

    @property
    def starter(self) -> Callable[[Sequence[Any]], None]:
        """The function that starts this work, together with all that is queued next to it and has the same one."""
        raise NotImplementedError

    def submit(self) -> None:
        """Queue the work."""
        if not sys.is_finalizing():  # no other thread can run any more
            self._thread = _running()
            self._thread.queue(self.starter, self)

    def run(self, timeout: float | None) -> bool:
        """Queue the work and wait for it; return False on timeout. If the caller is interrupted, abandon it."""
        try:
            self.submit()
            return self.wait(timeout)
        except BaseException:
            if self.abandon() and self.must_finish:
                self.wait(None)
            raise

    def begin(self) -> bool:
        """Record that the work takes effect from now on; return False if it must not, because it was abandoned."""
        # `setdefault` is atomic, so this and `abandon` agree on which came first.
        return bool(vars(self).setdefault("_has_begun", True)) and (self.must_finish or not self._is_abandoned)

    def abandon(self) -> bool:
        """Stop the work at its next wait, and return whether it has begun. If not, it never will."""
        has_begun: bool = vars(self).setdefault("_has_begun", False)
        self._is_abandoned = True
        if has_begun and self._thread is not None and not self.must_finish:
            self._thread.queue(_cancel_all, self)
        self._ring()
        return has_begun

    def finish(self, error: BaseException | None, result: Any) -> None:
        """Set the outcome, and wake the callers."""
        self._settle(result, error)

    def take_result(self) -> Any:
        """Like `get`, for the only caller. It breaks the reference cycle through an error's traceback."""
        try:
            return self.get()
        finally:
            self._error = None

    def wait(self, timeout: float | None) -> bool:
        """Wait for the outcome; return False on timeout."""
        if not self._is_set and not sys.is_finalizing():
            alarm = new_alarm()
            alarms = vars(self).setdefault("_alarms", [])
            alarms.append(alarm)
            if self.is_done:  # just now, so `finish` may have missed the alarm
                self._ring()
            if not alarm.wait(None if timeout is None else max(0.0, timeout)):
                with suppress(ValueError):  # another thread is ringing it
                    alarms.remove(alarm)
                    alarm.ring()
        return self._is_set

    def _settle(self, value: Any, error: BaseException | None) -> None:
        try:
            super()._settle(value, error)
        finally:  # even if the callback of `when_done` raises
            if self._alarms:
                self._ring()

    def _ring(self) -> None:
        while self._alarms:
            try:
                self._alarms.pop().ring()
            except IndexError:  # another thread has taken the last one
                return


class Function(Work):
    """Work that calls a function in a greenlet of its own, with the caller's context variables."""

    def __init__(self, function: Callable[[], object], *, must_finish: bool = False) -> None:
        self._function, self._context = function, copy_context()
        self.must_finish = must_finish

    @property
    def starter(self) -> Callable[[Sequence[Any]], None]:
        return _spawn_all

    def perform(self) -> None:
        """Call the function in this greenlet, and set the outcome."""
        if self.begin():
            try:
                result = self._context.run(self._function)
            except BaseException as error:
                self.finish(error, None)
            else:
                self.finish(None, result)


class _Detached(Function):
    """Nobody waits for it, so gevent prints its errors."""

    def perform(self) -> None:
        if self.begin():
            self._context.run(self._function)


def _spawn_all(works: Sequence[Function]) -> None:
    for work in works:
        work.cancel = partial(gevent.spawn(work.perform).kill, block=False)


def _cancel_all(works: Sequence[Work]) -> None:
    for work in works:
        if work.cancel is not None:
            work.cancel()


class _Thread:
    """The background thread and its event loop."""

    def __init__(self) -> None:
        self._queue: deque[tuple[Callable[[Sequence[Any]], object], Work | None]] = deque()
        self.pid = os.getpid()
        self.hub: Any = None
        self._bell: Any = None  # signaled by other threads when they queue a call
        self._is_over: Any = None
        self._problem: BaseException | None = None  # why the event loop could not be created
        self._started, self._ended = _new_lock(), _new_lock()
        self._started.acquire()
        self._ended.acquire()
        start_thread(self._serve)
        self._started.acquire()
        if self._problem is not None:
            raise self._problem

    def queue(self, function: Callable[[Sequence[Any]], object], work: Work | None) -> None:
        """Have the thread's event loop pass work to a function, which must not block. The order is kept."""
        self._queue.append((function, work))
        self._bell.send()  # this wakes the thread only if no wake-up is pending

    def end(self) -> None:
        """Stop the thread, and wait briefly for it to exit."""
        self.queue(lambda _: self._is_over.set(), None)
        self._ended.acquire(timeout=END_S)

    def _serve(self) -> None:
        try:
            self.hub = _new_hub()
            self._bell = self.hub.loop.async_()
            self._bell.start(self._take)
            self._is_over = Event()
        except BaseException as problem:
            self._problem = problem
            return
        finally:
            self._started.release()
        self._is_over.wait()
        self._ended.release()

    def _take(self) -> None:
        # No more than is queued now, since callers may add work as fast as it is taken.
        taken = [self._queue.popleft() for _ in range(len(self._queue))]
        for function, group in groupby(taken, itemgetter(0)):
            try:
                function([work for _, work in group])
            except Exception:  # the rest belongs to other callers
                self.hub.handle_error(function, *sys.exc_info())


def _new_hub() -> Hub:
    """Start this thread's event loop. Nodes need libev, whichever loop the program's own threads use."""
    if "libuv" in gevent.config.loop.__module__:
        libev = import_module("gevent.libev.corecext")
        set_hub(Hub(libev.loop(default=False)))
    return get_hub()


at_exit: list[Callable[[], object]] = []  # called after the host's exit handlers, while the thread still runs
_current: list[_Thread] = []  # the first is this process's thread
_abandoned: list[_Thread] = []  # inherited from parent processes; their greenlets must not be collected


def _running() -> _Thread:
    for thread in _current:
        if thread.pid == (cached_pid[0] or os.getpid()):  # cheaper than `this_process`, and every call comes this way
            return thread
    this_process()  # a forked child forgets the thread of its parent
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
        this_process()
        while at_exit:
            at_exit.pop()()
        if _current:
            _current[0].end()
            _current.clear()


on_fork(_begin_in_child)
atexit.register(_Shutdown())
