"""Binds a cluster or client to the thread and process that created it.

A forked child inherits the event loop, and shares its descriptors with the parent. If that loop kept running, copies of
the parent's nodes would write to the same files and steal events from the parent. So the child abandons the inherited
loop and gets a new one.
"""

from __future__ import annotations

import gc
import threading
from typing import Any

import gevent.hub
from gevent import getcurrent, monkey
from gevent._hub_local import get_hub_if_exists, set_hub
from gevent.hub import Hub
from greenlet import greenlet

from quorate.actors.errors import WrongThread

from .forks import on_fork, this_process

_open: set[Affinity] = set()  # open clusters and clients, in all threads
_abandoned: list[Any] = []  # hubs inherited across a fork; garbage-collecting one would run it again


class Affinity:
    """Records the thread and process that created a cluster or client, to detect use from any other.

    Args:
        what: "cluster" or "client", for error messages.

    Attributes:
        thread: the main greenlet of the thread.
    """

    def __init__(self, what: str) -> None:
        self._what = what
        self._process = this_process()
        self.thread = main_greenlet()
        _open.add(self)

    @property
    def is_forked(self) -> bool:
        """Whether the caller is in a fork of the owning process."""
        return self._process is not this_process()

    @property
    def is_here(self) -> bool:
        """Whether the caller is in the owning thread and process."""
        return self._process is this_process() and main_greenlet() is self.thread

    def check(self) -> None:
        """Raise `WrongThread` if the caller is in another thread or process."""
        if self._process is not this_process():
            raise WrongThread(None, self._what)
        if main_greenlet() is not self.thread:
            raise WrongThread(threading.current_thread().name, self._what)

    def leave(self) -> None:
        """Record that the cluster or client has been closed. Idempotent."""
        _open.discard(self)


if not monkey.is_module_patched("threading"):
    # gevent assumes that the first thread to import it is the main thread, and delivers Ctrl-C only to its loop.
    gevent.hub.MAIN_THREAD_IDENT = threading.main_thread().ident  # type: ignore[attr-defined]


def main_greenlet() -> Any:
    """Return the root greenlet of this thread.

    The root greenlet identifies the thread. `threading` cannot: under gevent's monkey-patching it returns a different
    thread for each greenlet.
    """
    greenlet = getcurrent()
    while greenlet.parent is not None:
        greenlet = greenlet.parent
    return greenlet


def _take_over(abandoned: Any, fresh: Any) -> None:
    """After a fork, move the inherited gevent loop to a new hub, without the parent's watchers and callbacks."""
    loop = fresh.loop
    loop.reinit()
    callback: Any = type(loop.run_callback(int))
    watcher: Any = type(loop.timer(0)).__mro__[-2]  # the last class in the MRO is `object`
    for each in gc.get_objects():  # the loop does not list its watchers
        if isinstance(each, callback) or (isinstance(each, watcher) and each.loop is loop):
            each.stop()
        elif isinstance(each, greenlet) and each.parent is abandoned:
            each.parent = fresh  # control passes to the parent when a greenlet is killed


def _begin_in_child() -> None:
    current, main = getcurrent(), main_greenlet()
    inherited = [home for home in _open.copy() if home.is_forked]
    _open.difference_update(inherited)
    abandoned: Any = get_hub_if_exists()
    if abandoned is None or abandoned.loop is None:
        return
    if not any(home.thread is main for home in inherited):
        abandoned.loop.reinit()  # only the host's greenlets run here, but they must not share the parent's wake-ups
        return
    _abandoned.append(abandoned)
    if abandoned.loop.default and monkey.is_module_patched("subprocess"):
        # gevent's `subprocess` works only with the default loop, so the new hub must reuse it.
        fresh: Any = Hub(abandoned.loop)
        _take_over(abandoned, fresh)
    else:
        fresh = Hub(default=False)
    fresh.parent = main
    set_hub(fresh)
    if current is not main:
        current.parent = fresh  # control passes to the parent when a greenlet exits


on_fork(_begin_in_child, in_forking_thread=True)
