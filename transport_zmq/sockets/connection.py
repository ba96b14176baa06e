"""One outgoing connection: a PUSH socket, and a queue of frames.

The protocol tolerates lost frames, so none are kept for a disconnected peer, and sending never blocks. ZeroMQ queues
only a few frames; the rest wait here, under a limit in bytes. A limit in frames would be useless, since a frame may be
an empty heartbeat or an entry of megabytes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

import zmq

from quorate.system import tcp
from quorate.transport_zmq.statistics import QUEUE_FULL, UNCONNECTED

from .address import Address
from .inheritance import withhold_connection
from .monitor import CONNECTED, DISCONNECTED, OPENED, REFUSED, Monitor
from .network import Network
from .watchdog import Watchdog, unanswered_ms
from .watcher import NOBLOCK, UNBOUNDED, Watcher

_send = zmq.backend.Socket.send  # `zmq.Socket.send` wraps this in Python, only for the sake of draft sockets

ZEROMQ_FRAMES = 16  # frames that ZeroMQ may queue for a connection
RECONNECT_MS = 100
MAX_RECONNECT_MS = 2000  # the reconnect backoff doubles up to this
HEARTBEAT_MS = 2000  # often enough for the watchdog; each heartbeat and its answer wake both ends
ANSWER_BYTES = 4096  # enough for handshakes and heartbeats; nothing else is received
SILENCE_MS = 5000  # a connection that makes no progress for this long is dead


class Route(NamedTuple):
    """One way to connect to a peer: a resolved endpoint and the expected server key.

    Attributes:
        address: the peer's address, as configured.
        endpoint: the ZeroMQ endpoint, with an IP address.
        server_key: the public key that the peer must have; None without CURVE.
    """

    address: Address
    endpoint: str
    server_key: str | None


class Connection:
    """An outgoing ZeroMQ connection over one route, which reconnects until it is closed.

    Args:
        queue_bytes: maximum size of the queue; a single frame may exceed it.
        on_change: called when the connection goes up or down.
        heartbeat_ms: interval of heartbeats; 0 for `HEARTBEAT_MS`.
        silence_ms: close the connection after this long without progress; 0 for `SILENCE_MS`.
        on_refused: called when the peer's host refuses a connection attempt.

    Attributes:
        connected: whether frames can be sent.
        is_opening: whether TCP is connected and the handshake is in progress.
        on_failed_handshake: called when the peer hangs up during a handshake, as it does if it has another key.
        has_untried_keys: returns whether the peer may have a key other than this route's, which has not failed yet.
        may_switch_mechanism: returns whether the next attempt may turn CURVE on or off, so a failure is no refusal.
    """

    KIND = zmq.PUSH
    EVENTS = OPENED | CONNECTED | DISCONNECTED | REFUSED

    def __init__(
        self,
        network: Network,
        route: Route,
        queue_bytes: int,
        on_change: Callable[[], None],
        heartbeat_ms: int = 0,
        silence_ms: int = 0,
        on_refused: Callable[[], None] = lambda: None,
    ) -> None:
        heartbeat_ms, silence_ms = heartbeat_ms or HEARTBEAT_MS, silence_ms or SILENCE_MS
        self.route = route
        self.connected = False
        self.is_opening = False
        self.on_failed_handshake: Callable[[], None] = lambda: None
        self.has_untried_keys: Callable[[], bool] = lambda: False
        self.may_switch_mechanism: Callable[[], bool] = lambda: False
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._queue_bytes = queue_bytes
        self._statistics = network.statistics
        self._on_change = on_change
        self._on_refused = on_refused
        socket = self._socket = network.context.socket(self.KIND)
        for option, value in (
            (zmq.IPV6, 1),
            (zmq.LINGER, 0),
            (zmq.IMMEDIATE, 1),  # queue no frames while not connected, and drop them with the connection
            (zmq.SNDHWM, ZEROMQ_FRAMES),
            (zmq.RCVHWM, UNBOUNDED),
            (zmq.MAXMSGSIZE, ANSWER_BYTES),
            (zmq.RECONNECT_IVL, RECONNECT_MS),
            (zmq.RECONNECT_IVL_MAX, MAX_RECONNECT_MS),
            (zmq.CONNECT_TIMEOUT, SILENCE_MS),
            (zmq.HANDSHAKE_IVL, SILENCE_MS),
            (zmq.HEARTBEAT_IVL, heartbeat_ms),
            (zmq.HEARTBEAT_TIMEOUT, unanswered_ms(silence_ms)),
            # For sandboxes that give the watchdog no TCP statistics.
            (zmq.TCP_MAXRT, tcp.retransmission_limit(2 * silence_ms)),
        ):
            socket.set(option, value)
        self._prepare()
        assert route.server_key is not None or not network.has_credentials, "with CURVE a route has a key"
        if network.security is not None and route.server_key is not None:
            network.security.connect(socket, route.server_key)
        self._watcher = Watcher(socket, zmq.POLLOUT, self._on_ready, network.loop)
        self._watchdog = Watchdog(silence_ms, network.loop)
        self._monitor = Monitor(socket, self.EVENTS, self._on_event, network.loop)
        socket.connect(route.endpoint)

    @property
    def carries_bulk(self) -> bool:
        """Whether large frames are in flight in either direction."""
        return self._watchdog.carries_bulk

    @property
    def has_backlog(self) -> bool:
        """Whether ZeroMQ's own queue is full, so that frames wait here."""
        return bool(self._queue)

    @property
    def sends_bulk(self) -> bool:
        """Whether a large frame is still in flight to the peer."""
        return bool(self._queue) or (self.connected and self._watchdog.sends_bulk)

    def send(self, frame: bytes) -> None:
        """Send a frame, or drop and count it."""
        if not self.connected:
            self._statistics.dropped[UNCONNECTED] += 1
        elif self._queue:
            self._wait(frame)
        elif not self._sent(frame):
            self._wait(frame)
            self._watch_free_space(True)

    def close(self, linger_ms: int = 0) -> None:
        """Close the connection immediately; queued frames are lost.

        Args:
            linger_ms: how long ZeroMQ may keep sending its own queue; `Network.end` waits for it.
        """
        self._watcher.stop()
        self._watchdog.stop()
        self._monitor.close()
        self._socket.close(linger_ms)
        self._forget()

    def _prepare(self) -> None:
        """Hook for subclasses to set more socket options."""

    def _on_ready(self) -> bool:
        """Service the ready socket; return whether there may be more to do."""
        self._flush()
        return True

    def _watch_free_space(self, wanted: bool) -> None:
        """Start or stop calling `_on_ready` when frames can be sent."""
        if wanted:
            self._watcher.start()
        else:
            self._watcher.stop()

    def _wait(self, frame: bytes) -> None:
        if self._queue and self._queued_bytes + len(frame) > self._queue_bytes:
            self._statistics.dropped[QUEUE_FULL] += 1
            return
        self._queue.append(frame)
        self._queued_bytes += len(frame)

    def _sent(self, frame: bytes) -> bool:
        try:
            # Copying is faster than zero-copy, which needs a pyzmq thread to report when the bytes can be freed.
            _send(self._socket, frame, NOBLOCK)
        except zmq.Again:
            return False
        self._statistics.frames_sent += 1
        self._statistics.bytes_sent += len(frame)
        return True

    def _flush(self) -> None:
        while self._queue and self._sent(self._queue[0]):
            self._queued_bytes -= len(self._queue.popleft())
        if not self._queue:
            self._watch_free_space(False)

    def _on_event(self, event: int, value: int) -> None:
        if self.is_opening and event == DISCONNECTED:
            self.on_failed_handshake()
        self.is_opening = event == OPENED
        if event == OPENED:
            self._watchdog.watch(value)
            withhold_connection(self, value, self.route.address.port)
            return
        if event == REFUSED:
            self._on_refused()
            return
        was_connected, self.connected = self.connected, event == CONNECTED
        if not self.connected:
            self._watchdog.stop()
            self._watch_free_space(False)
            self._forget()
        if self.connected or was_connected:  # a failed attempt is not a change
            self._on_change()

    def _forget(self) -> None:
        if self._queue:
            self._statistics.dropped[UNCONNECTED] += len(self._queue)
            self._queue.clear()
        self._queued_bytes = 0
        self.connected = False
