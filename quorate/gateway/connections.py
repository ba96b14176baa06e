"""The gateway's connections: how many there may be, and how long each may take.

uvicorn limits neither the size of headers nor the time that a request takes to arrive, and it sees a TLS connection
only after the handshake. So the gateway accepts connections itself, and extends uvicorn's protocol.
"""

from __future__ import annotations

import asyncio
import math
import socket
import ssl
from contextlib import suppress
from http import HTTPStatus
from typing import Any, NoReturn

import httptools
from uvicorn import Config
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle
from uvicorn.server import ServerState

from quorate.actors.log import logger
from quorate.actors.shared_limit import SharedLimit
from quorate.system import accounts

from .admission import ABORT, ADMIT, IS_OWN_ACCOUNT
from .backlog import Backlog
from .capacity import PIECE_BYTES, RESERVE
from .limits import Limits
from .problems import Problem

LINGER_S = 2.0  # time for a client to read a rejection: closing with unread input would reset the connection
SWEEP_S = 0.5
RETRY_S = 0.1  # pause after `accept` has failed
BATCH = 16  # connections to open per iteration of the event loop; more if more callers than this are waiting

_PROBLEMS = {400: "malformed-request", 408: "request-timeout", 431: "headers-too-large"}


class Listener:
    """Accepts connections, and enforces the limits on their number.

    A connection counts as new until it carries an authenticated request, and as admitted from then on. When there are
    too many connections, the oldest new one is closed. So callers without a token can neither fill the gateway nor
    displace callers who have one.

    Attributes:
        now_s: the clock for timeouts. It advances only with each call of `expire`, so that a client does not time out
            because the gateway itself has stalled.
    """

    def __init__(self, config: Config, state: ServerState, limits: Limits, tls: ssl.SSLContext | None) -> None:
        self.limits = limits
        self.now_s = 0.0
        self._config = config
        self._state = state
        self.tls = tls
        self._backlog = Backlog()
        self._new: dict[Connection, None] = {}  # oldest first
        self._admitted: dict[Connection, bytes | None] = {}  # with the token of its first request
        self._slots = SharedLimit(limits.connections, RESERVE)

    async def accept(self, listening: socket.socket) -> NoReturn:
        """Accept connections until cancelled."""
        backlog = self._backlog
        while True:
            try:
                if not backlog:
                    backlog.add(*await asyncio.get_running_loop().sock_accept(listening))
                with suppress(BlockingIOError):
                    while len(backlog) < self._room + self.limits.queued_connections:
                        backlog.add(*listening.accept())
            except OSError as error:
                logger.warning("cannot accept a connection: {}", error.strerror)
                await asyncio.sleep(RETRY_S)
            batch = max(BATCH, min(backlog.callers, self.limits.clients))
            # At the limit, each connection that is opened evicts a new one. Open only one per iteration then, so that
            # new connections have time to authenticate before they are evicted.
            for _ in range(min(batch, len(backlog), max(1, self._room))):
                self._open(backlog.pop())
            await asyncio.sleep(0)

    @property
    def _room(self) -> int:
        return self.limits.connections + self.limits.new_connections - len(self._new) - len(self._admitted)

    def _open(self, accepted: socket.socket) -> None:
        if self._new and self._room <= 0:
            next(iter(self._new)).abort()
        connection = Connection(self, self._config, self._state)
        self._new[connection] = None
        connection.open(accepted, self.tls)

    def admit(self, connection: Connection, token: bytes | None) -> bool:
        """Record that a connection has carried an authenticated request; return False at the connection limit."""
        if connection in self._new:
            if not self._slots.has_room(token, 1):
                return False
            del self._new[connection]
            self._admitted[connection] = token
            self._slots.add(token, 1)
        return True

    def forget(self, connection: Connection) -> None:
        """Stop counting a connection."""
        self._new.pop(connection, None)
        if connection in self._admitted:
            self._slots.add(self._admitted.pop(connection), -1)

    def expire(self) -> None:
        """Close the connections that timed out. Call this every `SWEEP_S`: it is cheaper than a timer per request."""
        self.now_s += SWEEP_S
        for connection in (*self._new, *self._admitted):
            connection.expire(self.now_s)

    def shutdown(self) -> None:
        """Close each connection as soon as it has no request to finish."""
        while self._backlog:
            self._backlog.pop().close()
        for connection in (*self._new, *self._admitted):
            connection.shutdown()

    def abort(self) -> None:
        """Close all connections at once."""
        for connection in (*self._new, *self._admitted):
            connection.abort()


def _speak_http_1_0(cycle: RequestResponseCycle) -> None:
    """Adapt a response to HTTP/1.0, which has neither chunked encoding nor status 100.

    uvicorn would send both. Without chunks, the end of a stream is marked by closing the connection.
    """
    send = cycle.send

    async def send_unframed(message: Any) -> None:
        cycle.expected_content_length = len(message.get("body", b""))
        await send(message)

    cycle.chunked_encoding = cycle.waiting_for_100_continue = False
    cycle.send = send_unframed  # type: ignore[method-assign]


class _StopParsing(Exception):
    """Raised in a callback of the parser, to ignore the rest of the input."""


class Connection(HttpToolsProtocol):
    """One HTTP connection, which serves one request at a time."""

    def __init__(self, listener: Listener, config: Config, state: ServerState) -> None:
        hooks = {
            ADMIT: lambda token: listener.admit(self, token),
            ABORT: self.abort,
            IS_OWN_ACCOUNT: self._is_own_account,
        }
        super().__init__(config, state, hooks)
        self._was_own_account = False
        self._listener = listener
        self._limits = listener.limits
        self._opening: asyncio.Task[object] | None = None
        self._due_s = self._listener.now_s + self._limits.head_s  # deadline for the client's next input
        self._read_due_s = math.inf  # deadline for the client to read its response
        self._is_receiving = False  # whether a request has begun to arrive, and is incomplete
        self._is_deaf = False  # whether all further input is discarded
        self._keep_alive = True
        self._unparsed_bytes = 0  # received since the headers ended, or since the last piece of the body

    def open(self, accepted: socket.socket, tls: ssl.SSLContext | None) -> None:
        """Start to serve a non-blocking socket, beginning with the TLS handshake."""

        def opened(task: asyncio.Task[object]) -> None:
            self._opening = None
            if task.cancelled() or task.exception() is not None:
                self._listener.forget(self)

        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self._opening = self.loop.create_task(self.loop.connect_accepted_socket(lambda: self, accepted, ssl=tls))
        self._opening.add_done_callback(opened)

    def abort(self) -> None:
        """Close the connection without sending what is buffered."""
        self._listener.forget(self)
        if self._opening is not None:
            self._opening.cancel()
        if self in self.connections:
            self._disconnect_application()
            self.transport.abort()

    def _is_own_account(self) -> bool:
        if not self._was_own_account and self.client is not None and self.server is not None:
            host, port = self.server
            self._was_own_account = accounts.is_own_connection(self.client, (host, port or 0))
        return self._was_own_account

    def expire(self, now_s: float) -> None:
        """Close the connection if the client has missed a deadline. An incomplete request first gets status 408."""
        if now_s > self._read_due_s:
            self.abort()
        elif now_s > self._due_s:
            if self._opening is not None or self._is_deaf or self.transport.is_closing():
                self.abort()
            elif self._is_receiving:
                head_s, body_s = self._limits.head_s, self._limits.body_s
                self._reject(
                    408,
                    "the request did not arrive in time; "
                    f"send the headers within {head_s:g} seconds, and the body within {body_s:g} more",
                )
            else:
                self._due_s = now_s + LINGER_S
                self.transport.close()

    def shutdown(self) -> None:
        """Close the connection after the current response. A stream would never end, so it is cut off."""
        if self._opening is not None or (self._is_answering and self.cycle.chunked_encoding):
            self.abort()
        else:
            super().shutdown()

    # Events of the transport

    def connection_made(self, transport: Any) -> None:
        transport.set_write_buffer_limits(PIECE_BYTES // 4)  # with TLS, the default is 512 KiB
        super().connection_made(transport)

    def connection_lost(self, exc: Exception | None) -> None:
        self._listener.forget(self)
        super().connection_lost(exc)
        self.app_state = {}
        self._forget_request()

    def pause_writing(self) -> None:
        self._read_due_s = self._listener.now_s + self._limits.unread_s
        super().pause_writing()

    def resume_writing(self) -> None:
        self._read_due_s = math.inf
        super().resume_writing()

    def data_received(self, data: bytes | memoryview) -> None:
        if self._is_deaf:
            return
        self._unparsed_bytes += len(data)
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._decline_upgrade(bytes(data[upgrade.args[0] :]))
        except httptools.HttpParserError:
            self._reject(400, "the request is not valid HTTP/1.1; check its Host header and its URL's encoding")
        else:
            if self._unparsed_bytes > self._limits.head_bytes or len(self.headers or ()) > self._limits.headers:
                self._reject_head()

    # Events of the parser

    def on_message_begin(self) -> None:
        if self._is_answering:
            # uvicorn would queue pipelined requests without limit. HTTP lets a server close the connection instead.
            raise _StopParsing
        self._is_receiving = True
        self._due_s = self._listener.now_s + self._limits.head_s
        super().on_message_begin()

    def on_headers_complete(self) -> None:
        size = len(self.url) + len(b"".join(map(b"".join, self.headers)))
        if size > self._limits.head_bytes or len(self.headers) > self._limits.headers:
            self._reject_head()
            raise _StopParsing
        self._unparsed_bytes = 0
        if self.parser.should_upgrade():
            return
        super().on_headers_complete()
        if self.scope["http_version"] == "1.0":
            _speak_http_1_0(self.cycle)
        self.headers = []  # trailers must not join the headers that have been checked
        self._due_s = self._listener.now_s + self._limits.body_s
        # Stay open until the body has arrived, or a client that is still sending would miss an early rejection.
        self._keep_alive, self.cycle.keep_alive = self.cycle.keep_alive, True

    def on_body(self, body: bytes) -> None:
        self._unparsed_bytes = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        if self.parser.should_upgrade():
            return
        self._is_receiving = False
        self._unparsed_bytes = 0
        self._due_s = math.inf
        self.cycle.keep_alive &= self._keep_alive
        super().on_message_complete()
        if self.cycle.response_complete:
            if not self.cycle.keep_alive:
                self.transport.close()
            self.on_response_complete()

    def on_response_complete(self) -> None:
        if not self._is_receiving or self._is_deaf:
            self._due_s = self._listener.now_s + self._limits.idle_s
            self._forget_request()
        if not self.transport.is_closing():
            self.flow.resume_reading()

    # Internals

    @property
    def _has_cycle(self) -> bool:
        return self.cycle is not None

    @property
    def _is_answering(self) -> bool:
        return self._has_cycle and not self.cycle.response_complete

    def _forget_request(self) -> None:
        """Free the last request, which uvicorn keeps in a reference cycle with its connection."""
        self.cycle = self.scope = None  # type: ignore[assignment]
        self.url, self.headers = b"", []

    def _decline_upgrade(self, rest: bytes) -> None:
        """Parse the request again without its `Upgrade` header.

        Java's client and `curl --http2` offer HTTP/2 with that header. The parser then skips the body, so that a PUT
        would store an empty value.
        """
        method, version = self.parser.get_method(), self.parser.get_http_version().encode()
        if method == b"CONNECT":
            self._reject(400, "the gateway is not a proxy, and does not support CONNECT; send requests to it directly")
            return
        headers = [b"%s: %s\r\n" % header for header in self.headers if header[0] != b"upgrade"]
        self.parser = httptools.HttpRequestParser(self)
        self.data_received(b"".join([b"%s %s HTTP/%s\r\n" % (method, self.url, version), *headers, b"\r\n", rest]))

    def _reject_head(self) -> None:
        size, count = self._limits.head_bytes, self._limits.headers
        self._reject(431, f"a request may have at most {count} headers, and {size:,} bytes of URL and headers")

    def _reject(self, status: int, detail: str) -> None:
        """Stop reading from this connection, and send an error response.

        If an earlier request is still being served, or a response has already begun, send nothing: the client would
        mistake the error for that response.
        """
        if self._is_deaf:
            return
        self._is_deaf = True
        if self._is_answering and not self._is_receiving:
            self.cycle.keep_alive = False  # a complete request is being served, and may take effect
            return
        if self._is_receiving and self._has_cycle and self.cycle.scope is self.scope:
            self._disconnect_application()
            if self.cycle.response_started:
                self._due_s = 0
                return
        problem = Problem(status, _PROBLEMS[status], detail)
        response = (problem.for_request(self.scope) if self._is_receiving else problem).response()
        headers = [b"%s: %s\r\n" % header for header in (*response.raw_headers, (b"connection", b"close"))]
        status_line = f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n".encode()
        self._due_s = self._listener.now_s + LINGER_S
        if not self.transport.is_closing():
            self.transport.write(b"".join([status_line, *headers, b"\r\n", response.body]))
            if self.transport.can_write_eof():
                self.transport.write_eof()

    def _disconnect_application(self) -> None:
        if self._is_answering:
            self.cycle.disconnected = True
            self.cycle.message_event.set()
