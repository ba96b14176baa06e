"""A client's connection to a node: a DEALER socket that sends requests and receives answers."""

from __future__ import annotations

import errno
from collections.abc import Callable

import zmq

from quorate.transport_zmq.errors import NotAdmitted

from .connection import Connection, Route
from .monitor import CONNECTED, DISCONNECTED, HANDSHAKE_ABORTED, NOT_ADMITTED, OPENED, PROTOCOL_ERROR
from .network import Network
from .watcher import FEW, NOBLOCK, UNBOUNDED

ANSWER_BYTES = 64 * 1024 * 1024  # maximum size of an answer; nodes are trusted, up to a point
TURN_ANSWERS = 64  # frames to read before yielding to the event loop
QUEUE_BYTES = 256 * 1024 * 1024  # never reached: the session window and the node's limits keep requests far below it
SILENCE_MS = 2000  # shorter than `connection.SILENCE_MS`: a user is waiting, and another node may answer sooner
HEARTBEAT_MS = 900  # often enough for the watchdog, but no more: a node may have thousands of idle clients
DISCONNECT_ERRNOS = (errno.EPIPE, zmq.ECONNRESET, zmq.ECONNABORTED)  # ZeroMQ's numbers may differ from Python's
MAX_ABORTED_HANDSHAKES = 3  # this many aborted handshakes in a row mean that the keys are wrong


class ClientConnection(Connection):
    """A client's connection to a node over one route, which reconnects until it is closed.

    Args:
        network, route, on_change: as for `Connection`.
        on_answer: called with each received frame; must not block or raise.
        on_close: called when the connection is closed.
        on_refusal: called with the reason if the node refuses this client.
    """

    KIND = zmq.DEALER
    # Omit `REFUSED`: those events would pile up while the application is not calling the client.
    EVENTS = OPENED | CONNECTED | DISCONNECTED | NOT_ADMITTED | PROTOCOL_ERROR | HANDSHAKE_ABORTED

    def __init__(
        self,
        network: Network,
        route: Route,
        on_change: Callable[[], None],
        on_answer: Callable[[bytes], None],
        on_close: Callable[[], None],
        on_refusal: Callable[[NotAdmitted], None],
    ) -> None:
        security = None if route.server_key is None else network.security
        self._account_file = None if security is None else security.account_file
        self._key = None if security is None else security.keys_for(route.server_key or "").public
        self._token = None if security is None else security.token
        self._breaks = 0
        self._on_refusal = on_refusal
        super().__init__(network, route, QUEUE_BYTES, on_change, HEARTBEAT_MS, SILENCE_MS)
        self._on_answer = on_answer
        self._on_close = on_close
        self._watcher.watch_for(zmq.POLLIN)
        self._watcher.start()

    def send(self, frame: bytes) -> None:
        super().send(frame)
        self._watcher.schedule_check()

    def close(self, linger_ms: int = 0) -> None:
        super().close(linger_ms)
        self._on_close()

    def _prepare(self) -> None:
        for option, value in (
            (zmq.RCVHWM, UNBOUNDED),  # bounded by the number of requests
            (zmq.MAXMSGSIZE, ANSWER_BYTES),
            (zmq.RECONNECT_IVL_MAX, 0),  # no backoff: a user is waiting
        ):
            self._socket.set(option, value)

    def _watch_free_space(self, wanted: bool) -> None:
        # One watcher for both events: a second one would consume the signals of the first.
        self._watcher.watch_for(zmq.POLLIN | zmq.POLLOUT if wanted else zmq.POLLIN)

    def _on_event(self, event: int, value: int) -> None:
        if event not in (NOT_ADMITTED, PROTOCOL_ERROR, HANDSHAKE_ABORTED):
            if event == CONNECTED:
                self._breaks = 0
                if self._token is not None:
                    self._sent(self._token.credential)  # if this fails, the connection is already lost again
            super()._on_event(event, value)
            return
        node = str(self.route.address)
        if event == NOT_ADMITTED and self._key is not None:
            self.is_opening = False  # the node has the expected key, so there is no point in trying another
            self._on_refusal((NotAdmitted.key if self._token is None else NotAdmitted.token)(node, self._key))
        elif event == PROTOCOL_ERROR and value == zmq.PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH:
            if not self.may_switch_mechanism():
                self._on_refusal(self._mismatch(node, NotAdmitted.plain))
        elif self._key is not None and value in DISCONNECT_ERRNOS:  # a timeout would say nothing about keys
            self._breaks += 1  # a node with an unexpected key just hangs up
            if (
                self._breaks >= MAX_ABORTED_HANDSHAKES
                and not self.has_untried_keys()
                and not self.may_switch_mechanism()
            ):
                self._on_refusal(self._mismatch(node, NotAdmitted.server_key))

    def _mismatch(self, node: str, of_key_file: Callable[[str], NotAdmitted]) -> NotAdmitted:
        """Return the error for a node that lacks the key that this client expects."""
        if self._key is None:
            return NotAdmitted.no_keys(node)
        if self._account_file is not None:
            return NotAdmitted.account(node, self._account_file)
        return of_key_file(node) if self._token is None else NotAdmitted.secret(node)

    def _on_ready(self) -> bool:
        more = self._take()
        if self._queue and self._watcher.active:
            self._flush()
            more = True
        return more

    def _take(self) -> bool:
        """Read the waiting answers, up to a limit; return whether there may be more."""
        for taken in range(TURN_ANSWERS):
            try:
                frame = self._socket.recv(NOBLOCK)
            except zmq.Again:
                return False
            self._on_answer(frame)
            if not self._watcher.active or (taken < FEW and not self._watcher.is_still_ready):
                return False
        return True
