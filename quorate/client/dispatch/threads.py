"""Dispatch for clients that any thread may use.

Sockets and event loops belong to one thread, so a client has up to two cores, each with its own connections and
session. The thread that created the client uses the first directly, which is fastest. All other threads share the
second, which lives in the background thread, so threads can come and go without leaking sockets.

A signal handler can run while the first core is in the middle of an update, or inside its event loop, so it uses the
second core too. Once a handler's exception has abandoned an update, the creating thread also switches to the second.

A forked child inherits its parent's sockets. It leaves them untouched and opens new connections.
"""

from __future__ import annotations

import sys
import threading
import weakref
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, NoReturn, TypeVar

from gevent import get_hub, sleep
from gevent._hub_local import get_hub_if_exists

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.runtime import background, sigint
from quorate.actors.runtime.affinity import Affinity
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.forks import on_fork, this_process
from quorate.actors.runtime.guarded_loop import GuardedLoop, is_interrupting, may_switch
from quorate.actors.runtime.loop import Loop
from quorate.actors.runtime.native_threads import new_lock
from quorate.client.connections import cluster
from quorate.client.connections.cluster import ClusterConnections
from quorate.client.core import Core, Era
from quorate.system import clocks
from quorate.transport_zmq.errors import ClientClosed
from quorate.transport_zmq.sockets.address import Resolve, resolve

from . import Dispatcher
from .background import BLOCKED, BackgroundDispatcher

T = TypeVar("T")

IDLE_REFRESHES = 1.5  # a loop counts as stopped after this many refresh intervals without a refresh
CONNECT_S = 6.0  # timeout for the background thread to create the shared core


class ThreadDispatcher(Dispatcher[ClusterConnections]):
    """Gives the creating thread a core of its own, and all other threads a shared one.

    Args:
        new_core: creates a core in the calling thread.
        closes_itself: for unpickled clients. A pool worker receives a copy with every task, and nothing closes those.
    """

    is_thread_safe = True
    era = Era()  # a client never passes to another cluster
    _process: object = None  # stays None if the constructor fails

    def __init__(
        self, new_core: Callable[[Loop, Resolve], Core[ClusterConnections]], closes_itself: bool = False
    ) -> None:
        self._new_core = new_core
        self._closes_itself = closes_itself
        self._is_closed = False
        self._start()

    def __getstate__(self) -> NoReturn:
        raise TypeError(
            "cannot pickle an object that uses a client's connections, such as a lock or a transaction; "
            "pass the Client to the other process, and create the object there"
        )

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        if self._closes_itself and not is_finalizing() and self._process is this_process():
            if self._own is not None:
                self._own.close()
            if self._shared is not None:
                background.spawn(self._shared.close)  # a finalizer must not wait

    def here(self) -> Dispatcher[ClusterConnections]:
        """Return the dispatcher for the calling thread, connecting first if necessary."""
        if self._process is not this_process():
            self._start_in_child()
        own = self._own
        if own is not None and own.hub is get_hub_if_exists() and may_switch() and not own.loop.is_damaged:
            return own
        return self._shared or self.shared()

    def shared(self) -> Dispatcher[ClusterConnections]:
        if self._process is not this_process():
            self._start_in_child()
        try:
            return self._shared or background.call(self._share, CONNECT_S)
        except background.Late:
            raise Unavailable("there was no answer", CONNECT_S, {}, BLOCKED) from None

    def close(self) -> None:
        """Close both cores, unless they belong to a parent process."""
        self._is_closed = True
        if self._process is not this_process():
            return
        if self._own is not None:
            self._own.close()
        if self._shared is not None:
            self._shared.close()

    def _start(self) -> None:
        process = this_process()  # first, so that a forked child has left the inherited event loop
        self._own: _OwnDispatcher | None = None
        self._shared: BackgroundDispatcher[ClusterConnections] | None = None
        has_loop = background.waits_by_gevent() or threading.current_thread() is threading.main_thread()
        if has_loop and may_switch():
            loop = GuardedLoop()
            self._own = _OwnDispatcher(self._new_core(loop, resolve), loop)
            self.core = self._own.core  # for inspection only
            _when_idle(self.core, self._share)  # the shared core keeps the member list current meanwhile
        else:
            self.core = background.call(self._share).core  # an event loop in this thread would leak its descriptors
        self._process = process

    def _share(self) -> Dispatcher[ClusterConnections]:
        # This runs only in the background thread, so it needs no lock.
        if self._shared is None:
            self._check_open()
            self._shared = BackgroundDispatcher(self._new_core(GEVENT, resolve))
            if self._is_closed:  # closed meanwhile, by a thread that may not have seen the new core
                self._shared.close()
                raise ClientClosed
        return self._shared

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClientClosed

    def _start_in_child(self) -> None:
        with _fork_lock:
            if self._process is this_process():
                return  # another thread has already done this
            self._check_open()
            _abandoned.append((self._own, self._shared))
            self._start()


class _OwnDispatcher(Dispatcher[ClusterConnections]):
    """Runs calls directly in the thread that created it. Any thread may call `do` and `close`."""

    def __init__(self, core: Core[ClusterConnections], loop: GuardedLoop) -> None:
        super().__init__(core)
        self.loop = loop
        self.hub: Any = get_hub()  # identifies the thread
        self._affinity = Affinity("client")
        self._holds_interrupts = sigint.hold()

    def run(
        self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False
    ) -> Coroutine[Any, Any, T]:
        return self.loop.guard(coroutine)

    def do(self, function: Callable[[], object]) -> None:
        if self._affinity.is_here and not is_interrupting():
            self.loop.call(function)
        elif not self._affinity.is_forked:
            self.hub.loop.run_callback_threadsafe(self.loop.call, function)

    def close(self) -> None:
        if not self.core.closed:
            self.core.links.closed = True  # the sockets close when the owner next runs its loop
            if self._affinity.thread.dead:
                self.core.links.release()  # the loop of a dead thread must not be touched
                self._affinity.leave()
            else:
                self.do(self._end)

    def _end(self) -> None:
        self.core.close()
        self._affinity.leave()
        if self._holds_interrupts:
            sigint.release()


def _when_idle(core: Core[ClusterConnections], method: Callable[[], object]) -> None:
    """Call a method once, in the background thread, when an open core misses a refresh of the member list.

    Its thread has then stopped running its event loop, and would not find a cluster whose members were replaced.
    Neither the core nor the method's object is kept alive.
    """
    if not core.links.refreshes:
        return
    core_ref, method_ref = weakref.ref(core), weakref.WeakMethod(method)

    def left_s() -> float | None:
        core = core_ref()
        if core is None or core.closed:
            return None
        return core.links.refreshed_s + IDLE_REFRESHES * cluster.REFRESH_S - clocks.monotonic_s()

    def watch() -> None:
        while (wait_s := left_s()) is not None and wait_s > 0:
            sleep(wait_s)
        if wait_s is not None and (call := method_ref()) is not None:
            with suppress(ClientClosed):
                call()

    with suppress(RuntimeError):  # no thread can start while the interpreter exits
        background.spawn(watch)


_fork_lock = new_lock()
_abandoned: list[Any] = []  # cores inherited from parent processes, which must not be garbage-collected


def _after_fork() -> None:
    global _fork_lock
    _fork_lock = new_lock()


on_fork(_after_fork)
