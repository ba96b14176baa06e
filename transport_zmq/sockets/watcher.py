"""A ZeroMQ socket on an event loop.

A ZeroMQ socket's descriptor is edge-triggered: it signals once that something may have changed, and ZMQ_EVENTS says
what. Any call on the socket may consume that signal, so ZMQ_EVENTS must be checked after each call, before waiting.

All sockets here are therefore plain and non-blocking. Each socket has a watcher, which checks it after every signal and
after every use by its owner. Messages cause no greenlet switches: the owner reads as many as it likes, and if more
remain, the watcher calls the owner again after other callbacks have run.
"""

from __future__ import annotations

from collections.abc import Callable

import zmq

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop, Stop

# Plain integers: pyzmq's enums are slower than the socket calls themselves.
NOBLOCK = int(zmq.NOBLOCK)
NOBLOCK_MORE = int(zmq.NOBLOCK | zmq.SNDMORE)  # not the last part
_EVENTS = int(zmq.EVENTS)

FEW = 2
"""After this many frames, reading until it fails is cheaper than checking before each read."""

UNBOUNDED = 0
"""The receive high-water mark of every socket here: no limit.

With a limit, ZeroMQ (4.3.5) stops reading a connection while its frames wait. If the other end then hangs up or sends a
heartbeat, an assertion in ZeroMQ aborts the process (libzmq issues 3937 and 4767): a member that was frozen for a while
would crash when it resumes, and every client could cause this. `inbound.Inbound` limits the backlog instead.
"""


class Watcher:
    """Calls a function while a socket is ready.

    Args:
        event: `zmq.POLLIN` or `zmq.POLLOUT`.
        on_ready: does some of the work, possibly none, and returns whether there may be more. It may return False only
            after the socket or `is_still_ready` has reported that nothing is left. It may stop the watcher, or close
            the socket.
    """

    def __init__(
        self, socket: zmq.Socket[bytes], event: int, on_ready: Callable[[], bool], loop: Loop = GEVENT
    ) -> None:
        self.active = False
        self._socket = socket
        self._event = int(event)
        self._on_ready = on_ready
        self._loop = loop
        self._unwatch: Stop | None = None
        self._stop_next: Stop | None = None  # cancels the scheduled check
        self._needs_check = False  # whether the socket has not been checked since the last signal
        self._was_single_frame = False  # whether the previous signal brought only one frame

    def watch_for(self, event: int) -> None:
        """Wait for a different event from now on."""
        self._event = int(event)
        self.schedule_check()

    def start(self) -> None:
        """Start watching. A socket that is already ready triggers a call too."""
        if self._unwatch is None:
            # The descriptor signals every event by becoming readable.
            self._unwatch = self._loop.watch(int(self._socket.get(zmq.FD)), self._on_signal)
            self.active = True
            self.schedule_check()

    def stop(self) -> None:
        """Stop watching; must be called before the socket is closed."""
        if self._unwatch is not None:
            self._unwatch()
            self._unwatch, self.active = None, False
        if self._stop_next is not None:
            self._stop_next()
            self._stop_next = None

    def schedule_check(self) -> None:
        """Schedule a readiness check: a socket call outside `on_ready` may have consumed the edge-triggered signal."""
        if self._unwatch is not None and self._stop_next is None:
            self._stop_next = self._loop.call_soon(self._look)

    @property
    def is_ready(self) -> bool:
        """Whether the socket is ready. Asking may consume the edge-triggered signal, so this schedules a recheck."""
        self.schedule_check()
        return bool(self._ready_for() & self._event)

    @property
    def is_still_ready(self) -> bool:
        """Whether `on_ready` should keep reading. If not, `on_ready` is called again when more arrives.

        The exception from reading an empty socket costs as much as two or three checks. When frames arrive one at a
        time, the check is deferred until the first frame has been processed, because its sender is waiting.
        """
        is_first, self._needs_check = self._needs_check, False
        if is_first and self._was_single_frame:
            self.schedule_check()
            return False
        is_ready = bool(self._ready_for() & self._event)
        if is_first:
            self._was_single_frame = not is_ready
        return is_ready

    def _look(self) -> None:
        self._stop_next = None
        if self._ready_for() & self._event:
            self._was_single_frame = False
            self._use()

    def _on_signal(self) -> None:
        self._needs_check = True
        self._use()

    def _ready_for(self) -> int:
        events = self._socket.get(_EVENTS)
        assert isinstance(events, int), events
        return events

    def _use(self) -> None:
        if self._unwatch is None:
            return
        # Skip the readiness check after a signal: there is nearly always a frame, and checking costs as much as
        # reading.
        more = True
        try:
            more = self._on_ready()
        except Exception as error:
            # The loop would report the error too, but would also stop watching, and one bad frame must not close a
            # port.
            self._loop.report(error)
        if more:
            self.schedule_check()
