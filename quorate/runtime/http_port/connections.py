"""HTTP connections, with limits on their number, duration and size."""

from __future__ import annotations

import socket as tcp
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

import gevent
from gevent.pool import Pool
from gevent.pywsgi import Input, WSGIHandler, WSGIServer

from quorate.actors.runtime.alarm import Alarm
from quorate.transport_zmq.refusal import TOO_MANY_CONNECTIONS, UNREAD
from quorate.transport_zmq.statistics import Statistics

MAX_CONNECTIONS = 64
CONNECTION_S = 5.0  # total time for all requests on a connection, however slow the client is
MAX_REQUEST_BYTES = 16 * 1024
HANDLER = "quorate.handler"


class ConnectionTable:
    """The open HTTP connections. At the limit, a new connection evicts the oldest one, preferring an idle one.

    Args:
        statistics: counts dropped connections.
    """

    def __init__(self, statistics: Statistics) -> None:
        self.statistics = statistics
        self._handlers: dict[Handler, None] = {}  # oldest first
        self._streams: set[Handler] = set()  # `Streams` limits their number

    def enter(self, handler: Handler) -> None:
        if len(self._handlers) + len(self._streams) >= MAX_CONNECTIONS:
            oldest = next((each for each in self._handlers if not each.is_answered), next(iter(self._handlers)))
            self.leave(oldest)
            oldest.cut(TOO_MANY_CONNECTIONS, f"HTTP: the limit is {MAX_CONNECTIONS}")
        self._handlers[handler] = None

    def keep(self, handler: Handler) -> None:
        """Mark a connection as an event stream, which is never evicted."""
        del self._handlers[handler]
        self._streams.add(handler)

    def leave(self, handler: Handler) -> None:
        self._handlers.pop(handler, None)
        self._streams.discard(handler)


class Handler(WSGIHandler):
    """Serves one HTTP connection, with limits on its duration and request size.

    Attributes:
        is_answered: whether a request is being answered.
    """

    def __init__(self, sock: Any, address: Any, server: Server) -> None:
        super().__init__(sock, address, server)
        self.is_answered = False
        self._is_cut = False
        self._connection_table = server.connection_table
        self._connection = sock
        self._bounded = _Bounded(self.rfile)
        self.rfile = cast(Any, self._bounded)
        self._limit = Alarm(CONNECTION_S, self._on_timeout)

    def handle(self) -> None:
        self._connection_table.enter(self)
        self._limit.set()
        try:
            with suppress(OSError):  # the client disconnected while an error was being sent
                super().handle()
        finally:
            self._limit.cancel()
            self._connection_table.leave(self)

    def handle_one_response(self) -> None:
        self.is_answered = True
        super().handle_one_response()
        self.is_answered = False
        if not self.close_connection:
            gevent.sleep(0)  # a pipelined request would be read without yielding, starving other greenlets

    def handle_error(self, t: Any, v: Any, tb: Any) -> None:
        if self._is_cut:
            self.close_connection = True  # `cut` has already reported this connection
        else:
            super().handle_error(t, v, tb)

    def unlimit(self) -> None:
        """Remove the connection's time limit."""
        self._limit.cancel()
        self._connection_table.keep(self)

    def cut(self, reason: str, detail: str) -> None:
        """Close the connection from another greenlet; pending reads and writes see it as closed."""
        self._connection_table.statistics.refuse(reason, detail, f"{self.client_address[0]}:{self.client_address[1]}")
        self._hang_up()

    def get_environ(self) -> Any:
        """Return the WSGI environment of a request, with this handler in it."""
        environment = super().get_environ()
        environment[HANDLER] = self
        if self.content_length or "HTTP_TRANSFER_ENCODING" in environment:
            self.close_connection = True  # no endpoint takes a body, so the body is left unread
            self.wsgi_input = Input(self.rfile, 0)
        return environment

    def read_request(self, raw_requestline: str) -> Any:
        """Read a request; raise `ValueError` if it is malformed."""
        try:
            read = super().read_request(raw_requestline)
        except Exception as error:
            raise ValueError(str(error)) from None  # for any other exception the server would print a traceback
        self._bounded.begin()
        return read

    def _on_timeout(self) -> None:
        if self.is_answered:
            self.cut(UNREAD, f"for {CONNECTION_S:g} s")
        else:
            self._hang_up()

    def _hang_up(self) -> None:
        self._is_cut = True
        with suppress(OSError):  # the client has hung up already
            self._connection.shutdown(tcp.SHUT_RDWR)


class Server(WSGIServer):
    """An HTTP server that limits the number of connections, their duration and the request size.

    Args:
        statistics: counts dropped connections.
    """

    handler_class = Handler
    max_accept = 1  # answer a request that has arrived before the next connection can evict it

    def __init__(self, listener: Any, answer: Callable[..., Any], statistics: Statistics) -> None:
        super().__init__(listener, answer, spawn=Pool(), log=None, error_log=None)  # `stop` kills all that is in it
        self.connection_table = ConnectionTable(statistics)

    def update_environ(self) -> None:
        """Set SERVER_NAME up front, or gevent would do a reverse DNS lookup."""
        self.environ.setdefault("SERVER_NAME", self.address[0])
        super().update_environ()


class _Bounded:
    """An input stream that limits the size of each request."""

    def __init__(self, file: Any) -> None:
        self._file = file
        self.begin()

    def begin(self) -> None:
        self._left = MAX_REQUEST_BYTES

    def readline(self, limit: int = MAX_REQUEST_BYTES) -> bytes:
        """Return the next line, or as much of it as the limits allow.

        Raises:
            ValueError: the request is too long.
        """
        if self._left <= 0:
            raise ValueError(f"a request must be at most {MAX_REQUEST_BYTES} bytes")
        line: bytes = self._file.readline(min(limit, self._left) if limit >= 0 else self._left)
        self._left -= len(line)
        return line

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)
