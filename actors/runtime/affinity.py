"""The thread and process in which a cluster or client lives.

A forked process starts with a copy of everything, including the event loop, whose descriptors it shares with its
parent. If that loop ran on, copies of the parent's nodes would write to the same files, and take events from the
parent's loop. So the child abandons the copied loop, and its thread gets a new one.
"""

from __future__ import annotations

import gc
import os
import threading
from typing import Any

import gevent.hub
from gevent import get_hub, getcurrent, monkey
from gevent._hub_local import set_hub
from gevent.hub import Hub
from greenlet import greenlet

from actors.errors import WrongThread

_process = object()  # differs in every process
_open: set[Home] = set()  # of clusters and clients, in all threads
_abandoned: list[Any] = []  # the hubs of parents; they would run once more if they were collected


class Home:
    """The thread and process in which something was made.

    Args:
        what: "cluster" or "client", for error messages.

    Attributes:
        thread: the main greenlet of the thread.
    """

    def __init__(self, what: str) -> None:
        self._what = what
        self._process = _process
        self.thread = main_greenlet()
        _open.add(self)

    @property
    def is_forked(self) -> bool:
        """Whether the caller is in a fork of the process in which it was made."""
        return self._process is not _process

    @property
    def is_here(self) -> bool:
        """Whether the caller is in the thread and process in which it was made."""
        return self._process is _process and main_greenlet() is self.thread

    def check(self) -> None:
        """Raise `WrongThread` if the caller is in another thread or process."""
        if self._process is not _process:
            raise WrongThread(None, self._what)
        if main_greenlet() is not self.thread:
            raise WrongThread(threading.current_thread().name, self._what)

    def leave(self) -> None:
        """Report that nothing of it runs any longer; may be called again."""
        _open.discard(self)


if not monkey.is_module_patched("threading"):
    # gevent takes the thread that imports it first for the main one. Only the loop of that one hears of Ctrl-C.
    gevent.hub.MAIN_THREAD_IDENT = threading.main_thread().ident  # type: ignore[attr-defined]


def main_greenlet() -> Any:
    """Return the greenlet in which this thread began, the root of all its other greenlets.

    It identifies the thread. `threading` does not if the program uses gevent's monkey-patching: then it returns a
    different thread for each greenlet.
    """
    greenlet = getcurrent()
    while greenlet.parent is not None:
        greenlet = greenlet.parent
    return greenlet


def this_process() -> object:
    """Return an object that stands for this process; a fork has another one."""
    return _process


def _take_over(abandoned: Any, fresh: Any) -> None:
    """Let a fresh hub run a copied loop, from which all is removed that the greenlets of the parent wait for."""
    loop = fresh.loop
    loop.reinit()
    callback: Any = type(loop.run_callback(int))
    watcher: Any = type(loop.timer(0)).__mro__[-2]  # the last one is `object`
    for each in gc.get_objects():  # the loop has no list of them
        if isinstance(each, callback) or (isinstance(each, watcher) and each.loop is loop):
            each.stop()
        elif isinstance(each, greenlet) and each.parent is abandoned:
            each.parent = fresh  # continues there when it is ended


def _begin_in_child() -> None:
    global _process
    _process = object()
    current, main = getcurrent(), main_greenlet()
    is_inhabited = any(home.thread is main for home in _open)
    _open.clear()
    if not is_inhabited:
        return  # gevent is used by others only, who may call gevent.reinit
    abandoned: Any = get_hub()
    _abandoned.append(abandoned)
    if abandoned.loop.default and monkey.is_module_patched("subprocess"):
        # gevent's `subprocess` works only with the default loop, and there is only one.
        fresh: Any = Hub(abandoned.loop)
        _take_over(abandoned, fresh)
    else:
        fresh = Hub(default=False)
    fresh.parent = main
    set_hub(fresh)
    if current is not main:
        current.parent = fresh  # continues there when it ends


os.register_at_fork(after_in_child=_begin_in_child)
