"""`add_reader` for asyncio loops that lack it, such as the default one on Windows.

A thread waits until a socket is readable, and reports that to the loop. It then pauses until the loop has run the
callbacks, since the socket stays readable until then. Only the loop's thread reads from the sockets.
"""

from __future__ import annotations

import selectors
import weakref
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial

from quorate.actors.runtime.loop import Loop, Stop
from quorate.actors.runtime.native_threads import new_lock, new_queue, start_thread
from quorate.system.loops import Bell, new_selector


class Readers:
    """Calls functions on a loop while their sockets are readable.

    It is closed when the last socket is no longer watched, or when it is garbage-collected.
    """

    def __init__(self, loop: Loop) -> None:
        self._calls: dict[int, Callable[[], None]] = {}
        # The thread must not keep a client alive that was never closed.
        on_ready = weakref.WeakMethod(self._on_ready)
        call_on_loop = loop.from_threads()
        self._thread = _SelectorThread(lambda ready: call_on_loop(partial(_call_if_alive, on_ready, ready)))
        self._close = weakref.finalize(self, self._thread.stop)
        self._close.atexit = False  # exit handlers may still use their clients

    @property
    def is_closed(self) -> bool:
        return not self._close.alive

    def watch(self, descriptor: int, call: Callable[[], None]) -> Stop:
        """See `Loop.watch`. The socket may be closed as soon as the watch is stopped."""
        with self._thread.interrupted() as selector:
            selector.register(descriptor, selectors.EVENT_READ)
        self._calls[descriptor] = call
        return partial(self._unwatch, descriptor)

    def _unwatch(self, descriptor: int) -> None:
        if self._calls.pop(descriptor, None) is not None:
            with self._thread.interrupted() as selector:
                selector.unregister(descriptor)
        if not self._calls:
            self._close()

    def _on_ready(self, descriptors: list[int]) -> None:
        try:
            for descriptor in descriptors:
                if descriptor in self._calls:
                    self._calls[descriptor]()
        finally:  # if a callback raises, the thread reports the remaining sockets again
            self._thread.resume()


def _call_if_alive(method: Callable[[], Callable[[list[int]], None] | None], descriptors: list[int]) -> None:
    if call := method():
        call(descriptors)


class _SelectorThread:
    """Reports the readable sockets, and pauses after each report until `resume`."""

    def __init__(self, report: Callable[[list[int]], object]) -> None:
        self._report = report
        self._bell = Bell()
        self._selector = new_selector()
        self._selector.register(self._bell, selectors.EVENT_READ)
        self._selecting = new_lock()
        self._resumed = new_queue()
        self._is_stopped = False
        start_thread(self._run)

    @contextmanager
    def interrupted(self) -> Iterator[selectors.BaseSelector]:
        """Keep the thread out of `select`. Windows does not allow closing a socket that a thread is waiting for."""
        self._bell.ring()
        with self._selecting:
            yield self._selector

    def resume(self) -> None:
        if not self._is_stopped:
            self._bell.clear()
            self._resumed.put(None)

    def stop(self) -> None:
        """Have the thread exit. This never waits, so a finalizer may call it."""
        self._bell.ring()
        self._is_stopped = True
        self._resumed.put(None)

    def _run(self) -> None:
        with closing(self._bell):
            while not self._is_stopped:
                self._report(self._select())
                self._resumed.get()

    def _select(self) -> list[int]:
        with self._selecting:
            try:
                return [key.fd for key, _ in self._selector.select()]
            except OSError:
                if self._is_stopped:  # the garbage collector has closed the sockets
                    return []
                raise
