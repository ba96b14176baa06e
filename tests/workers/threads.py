"""Threads in virtual time, on which the shipped `Member` runs unchanged.

A thread is a greenlet that runs until it waits. So races within one function are not simulated.
"""

from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

from gevent import get_hub
from greenlet import GreenletExit, getcurrent, greenlet

from quorate.actors.runtime import background
from quorate.actors.runtime.loop import run
from quorate.client.dispatch import background as dispatch
from quorate.member import base, changes, leadership, lifecycle, member


class Thread(greenlet):
    """Like `threading.Thread`. By default it belongs to the caller's process.

    Args:
        is_background: whether it is a greenlet of the background thread, and so stalls with the member's loop.
    """

    def __init__(self, target, args=(), name="", daemon=True, *, app=None, is_background=False):
        super().__init__()
        self.app = app or getcurrent().app
        self.name = name
        self.is_background = is_background
        self.loop = self.app.loop if is_background else self.app.host_loop
        self.gr_context = self.loop._context.copy()
        self._target = partial(target, *args)
        self._has_ended = Event()

    def start(self):
        if self.name and getattr(getcurrent(), "is_background", False):  # under gevent, it would run in that thread
            self.app.require("H2", False, f"starts the thread {self.name!r} from its background thread")
        if self.name in self.app.refused_threads:
            self.app.refused_threads.remove(self.name)
            raise RuntimeError("can't start new thread")
        self.app.threads.append(self)
        self.loop.call_next(self.resume)
        return self

    def run(self):
        try:
            self._target()
        finally:
            self.app.threads.remove(self)
            self._has_ended.set()

    def resume(self):
        if self.app.is_alive and not self.dead:
            self.parent = getcurrent()
            self.switch()

    def unwind(self):
        self.parent = getcurrent()
        self.throw()

    def kill(self, block):
        self.loop.call_next(self.unwind)

    def join(self, timeout=None):
        if self is getcurrent():
            raise RuntimeError("cannot join current thread")
        self._has_ended.wait(timeout)

    def is_alive(self):
        return not self.dead


class Event:
    """Like gevent's `Event`, and like the alarms of `background`."""

    def __init__(self):
        self._is_set = False
        self._waiters = []

    def set(self):
        self._is_set = True
        for waiter in self._waiters:
            waiter.set()

    ring = set

    def linkcount(self):
        return len(self._waiters)

    def wait(self, timeout=None):
        if not self._is_set:
            loop = getcurrent().loop
            waiter = loop.event()
            self._waiters.append(waiter)
            run(loop.wait(waiter, timeout))
            self._waiters.remove(waiter)
        return self._is_set


def sleep(seconds):
    run(getcurrent().loop.sleep(seconds))


def block_on(wait):
    """Implement `CoroutineTasks.block_on`."""
    thread = getcurrent()
    if not isinstance(thread, Thread):
        return False
    if not thread.app.is_alive:
        raise GreenletExit  # again, if a handler has swallowed it
    wait.resume = thread.resume
    thread.parent.switch()
    return True


class _BackgroundThread:
    def __init__(self):
        self._app = getcurrent().app

    def queue(self, function, work):
        Thread(function, [[work]], app=self._app, is_background=True).start()


def _spawn(function):
    return Thread(function, is_background=True).start()


def _in_threads(simulated, real):
    """Return a function that leaves other callers alone, such as a real background thread from an earlier test."""
    return lambda *arguments: (simulated if isinstance(getcurrent(), Thread) else real)(*arguments)


def _end_log(how):
    getcurrent().app.log_ending = how


def _is_child_of_master():
    parent = getcurrent().app.forked_from
    return parent is not None and parent.is_master


def simulated_threads(now_s, write):
    """Return a context in which the member's modules get their threads, clock and process from the simulator."""
    get_hub()  # now, or it would belong to the first simulated thread that needs it
    threading = SimpleNamespace(Thread=Thread, Event=Event, current_thread=getcurrent)
    clocks = SimpleNamespace(monotonic_s=now_s)
    os = SimpleNamespace(getpid=_in_threads(lambda: getcurrent().app.pid, lifecycle.os.getpid), write=write)
    replaced = {
        background: {
            "_running": _in_threads(_BackgroundThread, background._running),
            "is_here": _in_threads(lambda: getcurrent().is_background, background.is_here),
            "new_alarm": _in_threads(Event, background.new_alarm),
            "gevent": SimpleNamespace(spawn=_in_threads(_spawn, background.gevent.spawn)),
        },
        lifecycle: {
            "clocks": clocks,
            "os": os,
            "gevent": SimpleNamespace(sleep=sleep),
            "log_queue": SimpleNamespace(
                flush=lambda: _end_log("flushed"), discard=lambda is_final: _end_log("discarded")
            ),
            "_abandoned": [],
            "is_child_of_master": _in_threads(_is_child_of_master, lambda: False),
            "is_child_of_reloader": _in_threads(lambda: getcurrent().app.reloader is not None, lambda: False),
        },
        base: {"clocks": clocks},
        changes: {"clocks": clocks, "threading": threading, "Event": Event},
        dispatch: {"os": os},
        leadership: {"threading": threading},
        member: {"clocks": clocks},
    }
    patches = ExitStack()
    for module, names in replaced.items():
        patches.enter_context(patch.multiple(module, **names))
    return patches
