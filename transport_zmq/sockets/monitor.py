"""The events that ZeroMQ reports about the connections of a socket."""

from __future__ import annotations

import struct
from collections.abc import Callable
from itertools import count

import zmq

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop

from .watcher import NOBLOCK, Watcher

ACCEPTED = zmq.EVENT_ACCEPTED
OPENED = zmq.EVENT_CONNECTED  # TCP is connected; the handshake follows
CONNECTED = zmq.EVENT_HANDSHAKE_SUCCEEDED
DISCONNECTED = zmq.EVENT_DISCONNECTED
REFUSED = zmq.EVENT_CLOSED  # an attempt to connect has failed
NOT_ADMITTED = zmq.EVENT_HANDSHAKE_FAILED_AUTH  # the value is the ZAP status code
PROTOCOL_ERROR = zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
HANDSHAKE_ABORTED = zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
HANDSHAKE_FAILED = HANDSHAKE_ABORTED | PROTOCOL_ERROR

TURN_REPORTS = 64  # events to read before yielding to the event loop

_REPORT = struct.Struct("=Hi")  # event and value; zmq.utils.monitor would import all of asyncio
_numbers = count()


class Monitor:
    """Forwards a ZeroMQ socket's monitor events to a callback until it is closed.

    Args:
        socket: the socket to monitor, which must not be connected or bound yet.
        events: a mask of the events to report.
        on_event: called with each event and its value, a descriptor or a code; must not raise.
    """

    def __init__(
        self, socket: zmq.Socket[bytes], events: int, on_event: Callable[[int, int], None], loop: Loop = GEVENT
    ) -> None:
        self._socket = socket
        self._on_event = on_event
        name = f"inproc://monitor-{next(_numbers)}"
        socket.monitor(name, events)
        self._reports = socket.context.socket(zmq.PAIR)
        # No limit: ZeroMQ's I/O thread writes the events, and would block on a full queue.
        self._reports.set(zmq.RCVHWM, 0)
        self._reports.set(zmq.LINGER, 0)
        self._reports.connect(name)
        self._watcher = Watcher(self._reports, zmq.POLLIN, self._read, loop)
        self._watcher.start()

    def close(self) -> None:
        """Stop monitoring. Must be called before the socket is closed."""
        self._watcher.stop()
        self._socket.disable_monitor()
        self._reports.close()

    def _read(self) -> bool:
        for _ in range(TURN_REPORTS):
            if not self._watcher.active:
                return False
            try:
                report = self._reports.recv_multipart(NOBLOCK)
            except zmq.Again:
                return False
            self._on_event(*_REPORT.unpack(report[0]))
        return True
