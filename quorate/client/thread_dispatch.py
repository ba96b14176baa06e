"""Dispatch for clients that any thread may use.

Sockets and event loops belong to one thread, so a client has up to two cores, each with its own connections and
session. The thread that created the client uses the first directly, which is fastest. All other threads share the
second, which lives in the background thread, so threads can come and go without leaking sockets.

A signal handler can run while the first core is in the middle of an update, or inside its event loop, so it uses the
second core too. Once a handler's exception has abandoned an update, the creating thread also switches to the second.

A forked child inherits its parent's sockets. It leaves them untouched and opens new connections.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from inspect import CORO_CREATED, getcoroutinestate
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

from gevent import get_hub
from gevent._hub_local import get_hub_if_exists

from actors.client.deadline import Deadline
from actors.client.in_time import in_time
from actors.runtime import background, sigint
from actors.runtime.affinity import Affinity, this_process
from actors.runtime.default_loop import GEVENT
from actors.runtime.guarded_loop import GuardedLoop, is_interrupting, may_switch
from actors.runtime.loop import Loop, run
from actors.runtime.native_threads import new_lock
from transport_zmq.errors import ClientClosed
from transport_zmq.sockets.address import Resolve, resolve

from .dispatch import C, Dispatcher, Runner
from .idle_thread import when_idle

if TYPE_CHECKING:
    from .client_core import ClientCore

T = TypeVar("T")

CONNECT_S = 5.0  # timeout for the background thread to create the shared core


class ThreadDispatcher(Dispatcher["ClientCore"]):
    """Gives the creating thread a core of its own, and all other threads a shared one.

    Args:
        new_core: creates a core in the calling thread.
    """

    is_thread_safe = True

    def __init__(self, new_core: Callable[[Loop, Resolve], ClientCore]) -> None:
        self._new_core = new_core
        self._is_closed = False
        self._start()

    def __getstate__(self) -> NoReturn:
        raise TypeError(
            "cannot pickle an object that uses a client's connections, such as a lock or a transaction; "
            "pass the Client to the other process, and create the object there"
        )

    @property
    def core(self) -> ClientCore:
        """Either core, for inspection only."""
        runner = self._own or self._shared
        assert runner is not None, "there is always one"
        return runner.core

    def here(self) -> Runner[ClientCore]:
        """Return the runner for the calling thread, connecting first if necessary."""
        own = self._own
        if own is not None and own.hub is get_hub_if_exists() and may_switch() and not own.loop.is_damaged:
            return own
        if self._process is not this_process():
            self._start_in_child()
            return self.here()
        return self._shared or in_time(self._share, CONNECT_S, is_read=True)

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
        self._own: _OwnRunner | None = None
        self._shared: BackgroundRunner[ClientCore] | None = None
        has_loop = background.waits_by_gevent() or threading.current_thread() is threading.main_thread()
        if has_loop and may_switch():
            loop = GuardedLoop()
            self._own = _OwnRunner(self._new_core(loop, resolve), loop)
            when_idle(self._own.core, self._share)  # the shared core keeps the member list current meanwhile
        else:
            background.call(self._share)  # an event loop in this thread would leak its descriptors
        self._process = this_process()

    def _share(self) -> Runner[ClientCore]:
        # This runs only in the background thread, so it needs no lock.
        if self._shared is None:
            self._check_open()
            self._shared = BackgroundRunner(self._new_core(GEVENT, resolve))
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


class SelfClosingDispatcher(ThreadDispatcher):
    """For unpickled clients: a pool worker receives a copy with every task, and nothing closes those copies."""

    _process: object = None  # stays None if the constructor fails

    def __del__(self) -> None:
        if self._process is this_process() and not sys.is_finalizing():
            if self._own is not None:
                self._own.close()
            if self._shared is not None:
                background.spawn(self._shared.close)  # a finalizer must not wait


class _OwnRunner(Runner["ClientCore"]):
    """Runs calls directly in the thread that created it. Any thread may call `do` and `close`."""

    def __init__(self, core: ClientCore, loop: GuardedLoop) -> None:
        super().__init__(core)
        self.loop = loop
        self.hub: Any = get_hub()  # identifies the thread and the process: a forked child has another hub
        self._affinity = Affinity("client")
        self._holds_interrupts = sigint.hold()

    def call(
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
            self.core.closed = True  # visible to all threads now; the sockets close when the owner next runs its loop
            if self._affinity.thread.dead:
                self.core.end()  # the loop of a dead thread must not be touched
                self._affinity.leave()
            else:
                self.do(self._end)

    def _end(self) -> None:
        self.core.leave()
        self.core.end()
        self._affinity.leave()
        if self._holds_interrupts:
            sigint.release()


class BackgroundRunner(Runner[C]):
    """Runs calls from any thread on a core that lives in the background thread."""

    is_direct = False

    def __init__(self, core: C) -> None:
        super().__init__(core)
        self._process = this_process()

    @property
    def is_in_process(self) -> bool:
        """Whether the core's thread runs: False in a forked child, and while the interpreter exits."""
        return self._process is this_process() and not sys.is_finalizing()

    async def call(
        self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False
    ) -> T:
        """Run a coroutine in the background thread, and time out even if that thread is blocked."""
        call = partial(run, coroutine)
        if deadline is None:
            return background.call(call)
        try:
            return in_time(call, deadline.left_s, is_read=is_read)
        finally:
            if getcoroutinestate(coroutine) == CORO_CREATED:
                with suppress(ValueError):  # the background thread has just started it
                    coroutine.close()  # avoids the warning "never awaited"

    def do(self, function: Callable[[], object]) -> None:
        """Call a function in the background thread; do nothing in a forked child or once that thread has stopped."""
        if self.is_in_process:
            background.call(function)

    def close(self) -> None:
        """Close the core."""
        self.do(self.core.close)


_fork_lock = new_lock()
_abandoned: list[Any] = []  # cores inherited from parent processes, which must not be garbage-collected


def _after_fork() -> None:
    global _fork_lock
    _fork_lock = new_lock()


os.register_at_fork(after_in_child=_after_fork)
