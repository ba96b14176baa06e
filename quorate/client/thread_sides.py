"""The connections of a client that any thread may use.

Sockets and event loops work in one thread only. So a client has two sets of connections. The thread that made it uses
the first one directly, which is quickest. All other threads share the second one, which lives in the background thread:
threads may come and go, and leave nothing behind. Each set has a session of its own.

A forked process starts with copies of sockets that belong to its parent. It leaves them alone, and connects anew.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Coroutine
from functools import partial
from inspect import CORO_CREATED, getcoroutinestate
from typing import Any, TypeVar

from gevent import get_hub
from gevent._hub_local import get_hub_if_exists

from actors.client.deadline import Deadline
from actors.client.in_time import in_time
from actors.runtime import background, sigint
from actors.runtime.affinity import Home, this_process
from actors.runtime.loop import GEVENT, run
from actors.runtime.native_threads import new_lock
from transport_zmq.errors import ClientClosed
from transport_zmq.sockets.address import resolve

from .client_core import ClientCore
from .sides import Make, Side

T = TypeVar("T")

CONNECT_S = 5.0  # the longest time for the background thread to begin a second set of connections


class ThreadSides:
    """See above.

    Args:
        make: makes the calls of a client on new connections, in the thread that will use them.
    """

    def __init__(self, make: Make) -> None:
        self._make = make
        self._is_closed = False
        self._begin()

    @property
    def core(self) -> ClientCore:
        """See `Sides`."""
        side = self._own or self._shared
        assert side is not None, "there is always one"
        return side.core

    def here(self) -> Side:
        """See `Sides`."""
        own = self._own
        if own is not None and own.hub is get_hub_if_exists():
            return own
        return self._elsewhere()

    def close(self) -> None:
        """See `Sides`. In a fork of the process that used them last, this leaves the connections alone."""
        self._is_closed = True
        if self._process is not this_process():
            return
        if self._own is not None:
            self._own.close()
        if self._shared is not None:
            self._shared.close()

    def _begin(self) -> None:
        self._own: _OwnSide | None = None
        self._shared: _SharedSide | None = None
        if background.waits_by_gevent() or threading.current_thread() is threading.main_thread():
            self._own = _OwnSide(self._make)
        else:
            background.call(self._share)  # a loop in this thread would leave its descriptors behind
        self._process = this_process()

    def _elsewhere(self) -> Side:
        if self._process is not this_process():
            self._begin_in_child()
            return self.here()
        return self._shared or in_time(self._share, CONNECT_S, is_read=True)

    def _share(self) -> Side:
        # Only the background thread does this, so it is never done twice.
        if self._shared is None:
            self._check_open()
            self._shared = _SharedSide(self._make)
            try:
                self._check_open()
            except ClientClosed:  # meanwhile, by a thread that may not have seen these connections
                self._shared.close()
                raise
        return self._shared

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClientClosed

    def _begin_in_child(self) -> None:
        with _beginning:
            if self._process is this_process():
                return  # another thread was quicker
            self._check_open()
            _abandoned.append((self._own, self._shared))
            self._begin()


class _OwnSide:
    """The connections of the thread that made this.

    Attributes:
        hub: of gevent, in this thread; a fork of the process has another one.
    """

    is_direct = True

    def __init__(self, make: Make) -> None:
        self.core = make(GEVENT, resolve)
        self.home = Home("client")
        self.hub: Any = get_hub()
        self._holds_interrupts = sigint.hold()

    def run(self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False) -> T:
        """See `Side`."""
        return run(coroutine)

    def do(self, call: Callable[[], object]) -> None:
        """See `Side`."""
        if self.home.is_here:
            call()
        elif not self.home.is_forked:
            self.hub.loop.run_callback_threadsafe(call)

    def close(self) -> None:
        """Close the connections, as soon as the thread runs its loop."""
        if not self.core.closed:
            self.core.closed = True  # for all threads at once
            if self.home.thread.dead:
                self.core.end()  # nothing else, since its loop must not be touched
                self.home.leave()
            else:
                self.do(self._end)

    def _end(self) -> None:
        self.core.leave()
        self.core.end()
        self.home.leave()
        if self._holds_interrupts:
            sigint.release()


class _SharedSide:
    """Connections that live in the background thread; make this there."""

    is_direct = False

    def __init__(self, make: Make) -> None:
        self.core = make(GEVENT, resolve)
        self._process = this_process()

    def run(self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False) -> T:
        """See `Side`."""
        call = partial(run, coroutine)
        if deadline is None:
            return background.call(call)
        try:
            return in_time(call, deadline.left_s, is_read=is_read)
        finally:
            if getcoroutinestate(coroutine) == CORO_CREATED:
                coroutine.close()  # Python warns of those that never run

    def do(self, call: Callable[[], object]) -> None:
        """See `Side`."""
        if self._process is this_process():
            background.call(call)

    def close(self) -> None:
        """Close the connections."""
        self.do(self._end)

    def _end(self) -> None:
        if not self.core.closed:
            self.core.leave()
            self.core.end()


_beginning = new_lock()
_abandoned: list[Any] = []  # connections of parent processes, which must not be collected


def _begin_in_child() -> None:
    global _beginning
    _beginning = new_lock()


os.register_at_fork(after_in_child=_begin_in_child)
