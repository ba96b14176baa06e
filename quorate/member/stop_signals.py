"""Notices that this process has been told to stop, and tells its members (contract H15).

A thread of its own waits on a `Tap` for SIGTERM, so it needs neither the main thread nor a hook of the server. The
program's handler gets the signal at once. A signal that would end the process without its exit handlers waits until
the members are ready for that: SIGTERM without a handler, and the signals with which uWSGI ends a worker.
"""

from __future__ import annotations

import atexit
import multiprocessing
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import cache, partial

from quorate.actors.runtime import forks
from quorate.actors.runtime.native_threads import original, start_thread
from quorate.system import processes, signals
from quorate.system.signal_taps import Arrival, Tap, around_new_handlers

from . import uwsgi
from .departure import Listener, Notice

POLL_S = 0.25  # for what no signal announces: a handler that C code has installed, and Hypercorn's event
EXIT_POLL_S = 0.01


class _Watch:
    """The taps of one process, and the thread that waits on them while there are listeners."""

    def __init__(self) -> None:
        self.lock = original("_thread", "RLock")()  # a signal handler may install another
        self.taps = {tap.number: tap for tap in _new_taps()}
        self._listeners: list[Listener] = []
        self._has_thread = False
        self._held: dict[Tap, Arrival] = {}  # these stay disarmed, so that a second signal takes effect at once
        self._was_asked_to_stop = _hypercorns_request()

    def add(self, listener: Listener) -> None:
        with self.lock:
            if not self._has_thread:
                start_thread(self._run)
                self._has_thread = True
            self._listeners.append(listener)
            for tap in self._wanted():
                tap.arm()

    def remove(self, listener: Listener) -> None:
        with self.lock:
            self._listeners.remove(listener)
            if not self._listeners:
                self._disarm()

    def _disarm(self) -> None:
        """Remove the taps. One that is covered has to keep working, for the library that may restore it."""
        for tap in self.taps.values():
            if not tap.is_covered:
                tap.disarm()

    @contextmanager
    def replacing_handler(self, tap: Tap) -> Iterator[None]:
        with self.lock:
            tap.disarm()
            try:
                yield
            finally:
                if tap in self._wanted():
                    tap.arm()

    def is_dying(self) -> bool:
        """Whether a signal has arrived that will kill the process."""
        with self.lock:
            unread = [arrival for _, arrival in self._wait(0)]
            return self._has_thread and Arrival.FATAL in [*unread, *self._held.values()]

    def _wanted(self) -> list[Tap]:
        return [tap for tap in self.taps.values() if self._listeners and tap not in self._held]

    def _run(self) -> None:
        signals.block(signal.valid_signals())  # they should interrupt the program's threads
        while True:
            arrivals = self._wait(POLL_S)
            for tap, arrival in arrivals:
                self._on_signal(tap, arrival)
            if arrivals:
                continue
            with self.lock:
                if not self._listeners:
                    self._disarm()
                is_needed = self._listeners or any(tap.is_armed for tap in self.taps.values())
                if not is_needed and not self._wait(0):
                    self._has_thread = False
                    return
                for tap in self._wanted():
                    tap.repair()
            if self._was_asked_to_stop is not None and self._was_asked_to_stop():
                self._was_asked_to_stop = None
                self._tell(Notice.TOLD)

    def _wait(self, timeout_s: float) -> list[tuple[Tap, Arrival]]:
        poll = original("select", "poll")()
        readable = original("select", "POLLIN")
        sources = {}
        for tap in self.taps.values():
            for descriptor, arrival in tap.descriptors.items():
                sources[descriptor] = (tap, arrival)
                poll.register(descriptor, readable)
        events = poll.poll(1000 * timeout_s)
        if any(event != readable for _, event in events):  # the program has closed our descriptors
            original("time", "sleep")(timeout_s)
        return [sources[descriptor] for descriptor, event in events if event == readable]

    def _on_signal(self, tap: Tap, arrival: Arrival) -> None:
        with self.lock:
            tap.take(arrival)
            # A handler that covers the tap has dealt with the signal, and has called the tap only as its predecessor.
            is_handled = arrival is Arrival.PASSED or tap.is_covered
            is_held = not is_handled and not (arrival is Arrival.FATAL and signals.drops_unhandled())
            if is_held:
                self._held[tap] = arrival
                tap.disarm()
        notice = _notice(tap, arrival) if is_held else Notice.TOLD
        try:
            self._tell(notice)
            if notice is Notice.MAY_VANISH:
                uwsgi.before_gevent_exit(partial(self._tell, Notice.ENDS))
        finally:
            if is_held:
                with self.lock:
                    tap.release(arrival)
                    del self._held[tap]

    def _tell(self, notice: Notice) -> None:
        listeners = list(self._listeners)
        for listener in listeners:
            listener.notify(notice)
        if notice is not Notice.TOLD:
            for listener in listeners:
                listener.prepare(notice)


def _new_taps() -> list[Tap]:
    if uwsgi.is_running():
        return [Tap(number, holds=True) for number in (*signals.HANGUP, signal.SIGINT, signal.SIGTERM)]
    return [Tap(signal.SIGTERM)]


def _notice(tap: Tap, arrival: Arrival) -> Notice:
    """Return what a signal that is held back means. On SIGHUP, a worker of uWSGI finishes its requests first."""
    if arrival is Arrival.HELD and not uwsgi.is_running():
        return Notice.TOLD
    if arrival is Arrival.HELD and tap.number in signals.HANGUP:
        return Notice.MAY_VANISH
    return Notice.ENDS


def _hypercorns_request() -> Callable[[], bool] | None:
    """Return whether Hypercorn's master has asked this worker to stop. It sends no signal, but sets an event."""
    if "hypercorn" not in sys.modules:
        return None
    event = getattr(multiprocessing.current_process(), "_kwargs", {}).get("shutdown_event")
    return None if event is None else event.is_set


_watch: _Watch | None = None  # created on the background thread
_blocked = original("_thread", "_local")()  # `numbers`, while this thread forks


@contextmanager
def watching(listener: Listener) -> Iterator[None]:
    """Tell a listener of every request to stop, during the block. Call this on the background thread."""
    global _watch
    _install_hooks()
    forks.this_process()
    if _watch is None:
        _watch = _Watch()
    watch = _watch
    watch.add(listener)
    try:
        yield
    finally:
        if watch is _watch:  # not in a forked child
            watch.remove(listener)


@contextmanager
def noticing_ctrl_c() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns whether a handler of the program's own has got SIGINT during the block.

    Uvicorn's counts for either signal, and even before the block: it installs that before it imports the application.
    """
    handler = signal.getsignal(signal.SIGINT)
    server = getattr(handler, "__self__", None)
    with closing(Tap(signal.SIGINT)) as tap:
        if callable(handler) and handler is not signal.default_int_handler:
            tap.arm()
        poll = original("select", "poll")()
        for descriptor in tap.descriptors:
            poll.register(descriptor, original("select", "POLLIN"))
        yield lambda: bool(poll.poll(0)) or getattr(server, "should_exit", False) is True


@cache
def _install_hooks() -> None:
    around_new_handlers(_replacing_handler)
    forks.on_fork(_forget_parents_watch)
    processes.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_unblock)
    atexit.register(_await_fatal_signal)


@contextmanager
def _replacing_handler(number: int) -> Iterator[None]:
    forks.this_process()
    if _watch is not None and number in _watch.taps:
        with _watch.replacing_handler(_watch.taps[number]):
            yield
    else:
        yield


def _before_fork() -> None:
    """Block the signals until the child has removed its taps, which would report to the parent."""
    _blocked.watch = _watch
    _blocked.numbers = set()
    if _watch is not None:
        _watch.lock.acquire()
        _blocked.numbers = set(_watch.taps) - signals.blocked()
        signals.block(_blocked.numbers)


def _after_fork() -> None:
    if getattr(_blocked, "watch", None) is not None:  # the hooks may have been installed during this fork
        _blocked.watch.lock.release()
    _unblock()


def _unblock() -> None:
    signals.unblock(getattr(_blocked, "numbers", ()))


def _forget_parents_watch() -> None:
    global _watch
    inherited = _watch
    _watch = None
    if inherited is not None:
        for tap in inherited.taps.values():
            with suppress(OSError):
                tap.close()


def _await_fatal_signal() -> None:
    """Keep the program from exiting normally while a fatal signal is held back. Its parent must see that signal."""
    forks.this_process()
    while _watch is not None and _watch.is_dying():
        original("time", "sleep")(EXIT_POLL_S)
