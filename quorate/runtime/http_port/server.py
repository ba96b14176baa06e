"""The HTTP port: the live page, `/events`, `/livez`, `/metrics`, `/readyz` and `/status`.

It is read-only and unauthenticated.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, closing, contextmanager
from socket import gethostname, socket
from typing import Any

import gevent.socket

from quorate.actors.log import logger
from quorate.actors.text import one_line
from quorate.runtime.server_sent_events import MAX_STREAMS, Streams
from quorate.runtime.settings import Settings
from quorate.runtime.state import State
from quorate.transport_zmq.refusal import HOST, PAGE
from quorate.transport_zmq.sockets.address import Address, is_board, resolve
from quorate.transport_zmq.sockets.binding import listen_tcp
from quorate.transport_zmq.sockets.inheritance import Port, withhold
from quorate.transport_zmq.statistics import Statistics

from . import page
from .connections import HANDLER, Handler, Server
from .host_names import HostNames, name_in

METHODS = ("GET", "HEAD")
MAX_QUOTED_HOST_LENGTH = 255  # maximum length of a host name quoted in an error

Answer = tuple[str, str, str]  # status, content type, body
EVENTS = "/events"
METRICS = "text/plain; version=0.0.4; charset=utf-8"
_TEXT = "text/plain; charset=utf-8"
_PROBES = ("/livez", "/readyz")  # served for any Host header, so that probes need no configuration
_UNKNOWN_HOST = (
    "this node does not know the host name {0}, and rejects unknown host names. If the name is right, "
    "start the node with --http-hosts {0}, or make the proxy in front of it send the address of the node as Host. "
    "/livez and /readyz accept any host name.\n"
)
_NO_STREAM = "only pages served by this node or by a member in --http-peers may read this stream\n"


def names_of(settings: Settings) -> set[str]:
    """Return the host names that the HTTP port accepts: the configured names and this machine's name."""
    lists = (settings.peers, settings.client_peers, settings.http_peers)
    known = [address for addresses in lists for address in addresses.values() if not is_board(address)]
    hosts = [Address.parse(address).host for address in known]
    if settings.advertise:
        hosts.append(Address.parse(settings.advertise).host)
    own = [address.host for address in (settings.listen, settings.client_listen, settings.http) if address is not None]
    return {*settings.http_hosts, *hosts, *own, gethostname()}


@contextmanager
def bind(address: Address) -> Iterator[socket]:
    """Hold a listening socket until the block ends.

    Raises:
        CannotListen: the port is in use, or the address does not belong to this machine.
    """
    with closing(listen_tcp(address, resolve, Server.backlog, gevent.socket.socket)) as bound:
        withhold(bound, Port(*bound.getsockname()[:2]))
        try:
            yield bound
        finally:
            withhold(bound)


class HttpServer:
    """A member's HTTP server: health checks, status, metrics and the live page.

    Args:
        address: the listen address; port 0 picks a free port.
        state: reports whether the member is alive and ready.
        status: returns the status of the member as a JSON object.
        streams: serves `/events`.
        others: the known HTTP addresses of all members, as `host:port`. Their live pages may read from this port, and
            this member's page reads from their ports.
        names: the host names under which to answer.
        statistics: counts refused requests.
        metrics: returns the metrics in the Prometheus text format; None to serve none.
        is_shared: whether the settings show that other machines are meant to reach the port.

    Attributes:
        address: the bound address, with the actual port.
    """

    def __init__(
        self,
        address: Address,
        state: State,
        status: Callable[[], dict[str, Any]],
        streams: Streams,
        others: Collection[str] = (),
        names: HostNames | None = None,
        statistics: Statistics | None = None,
        metrics: Callable[[], str] | None = None,
        is_shared: bool = False,
    ) -> None:
        self.address = address
        self._is_shared = is_shared
        self._names = HostNames() if names is None else names
        self._statistics = Statistics() if statistics is None else statistics
        self._state = state
        self._get_status = status
        self._streams = streams
        self._origins = frozenset(page.origin(other) for other in others)
        self._policy = page.policy(self._origins)
        self._opened = ExitStack()
        self._pages: dict[str, Callable[[], Answer]] = {
            "/livez": self._livez,
            **({} if metrics is None else {"/metrics": lambda: ("200 OK", METRICS, metrics())}),
            "/readyz": self._readyz,
            "/status": self._status,
        }

    def listen(self, bound: socket | None = None) -> None:
        """Serve on a socket that `bind` has returned for the address, or else `bind` one."""
        bound = bound or self._opened.enter_context(bind(self.address))
        server = Server(bound, self._answer, self._statistics)
        server.start()
        self._opened.callback(server.stop, timeout=0.5)
        self.address = self.address._replace(port=bound.getsockname()[1])
        if not (self.address.is_loopback or self._is_shared):
            logger.warning(
                "HTTP at {} can be reached from other machines without authentication: anyone who reaches it can read "
                "the status of this member, the addresses of all members, and recent events, but change nothing. "
                "Listen on 127.0.0.1 to prevent this or, if it is intended, set http-hosts to a name of this host.",
                self.address,
            )

    def close(self) -> None:
        """Close the port and all connections; a no-op if already closed."""
        self._streams.close()
        self._opened.close()

    def _answer(self, environment: dict[str, Any], start_response: Callable[..., Any]) -> list[bytes]:
        method, path = environment["REQUEST_METHOD"], environment["PATH_INFO"]
        headers = [("Cache-Control", "no-store"), ("X-Content-Type-Options", "nosniff"), *self._sharing(environment)]
        host = environment.get("HTTP_HOST", "")
        if not self._names.knows(host):
            status, kind, body = self._answered_unknown_peers(method, path, name_in(host), environment["REMOTE_ADDR"])
        elif path == EVENTS and self._is_from_unknown_peer(environment):
            self._statistics.refuse(PAGE, "", environment["REMOTE_ADDR"])
            status, kind, body = "403 Forbidden", _TEXT, _NO_STREAM
        elif path == EVENTS and method == "GET" and not self._streams.full:
            self._stream(environment, start_response, headers)
            return []
        else:
            status, kind, body = self._answered(method, path)
        if not status.startswith("200"):
            headers += _ADVICE.get(status[:3], [])
        elif kind.startswith("text/html"):
            headers.append(("Content-Security-Policy", self._policy))
        data = body.encode()
        start_response(status, [("Content-Type", kind), ("Content-Length", str(len(data))), *headers])
        return [] if method == "HEAD" else [data]

    def _answered(self, method: str, path: str) -> Answer:
        if path.startswith("/v1/") or path == "/openapi.json":
            return "404 Not Found", _TEXT, "this is a member's status port; for the HTTP API, run `quorate gateway`\n"
        if method not in METHODS:
            return "405 Method Not Allowed", _TEXT, "GET and HEAD only\n"
        if path in self._pages:
            return self._pages[path]()
        if path == EVENTS and self._streams.full:
            busy = f"{MAX_STREAMS} pages are watching this node, which is the limit; close one, or read /status\n"
            return "503 Service Unavailable", _TEXT, busy
        if path == EVENTS:
            return "200 OK", page.EVENT_STREAM, ""
        part = page.part(path)
        if part is None:
            return "404 Not Found", _TEXT, f"not found; available paths: /, {EVENTS}, {', '.join(self._pages)}\n"
        return "200 OK", *part

    def _answered_unknown_peers(self, method: str, path: str, name: str, source: str) -> Answer:
        """Answer a request with an unknown host name, revealing only liveness and readiness."""
        if path in _PROBES and method in METHODS:
            status, kind, _ = self._answered(method, path)
            return status, kind, "yes\n" if status.startswith("200") else "no\n"
        shown = ascii(name[:MAX_QUOTED_HOST_LENGTH])
        self._statistics.refuse(HOST, f"{shown}; see --http-hosts", source)
        return "421 Misdirected Request", _TEXT, _UNKNOWN_HOST.format(shown)

    def _is_from_unknown_peer(self, environment: dict[str, Any]) -> bool:
        """Return whether the request is cross-origin from a non-member, which would waste an event stream slot."""
        origin = environment.get("HTTP_ORIGIN", "")
        if origin:
            return origin not in self._origins and origin.partition("://")[2] != environment.get("HTTP_HOST", "")
        return environment.get("HTTP_SEC_FETCH_SITE", "none") not in ("none", "same-origin")

    def _sharing(self, environment: dict[str, Any]) -> list[tuple[str, str]]:
        """Return the CORS headers that let only the other members' pages read a response."""
        origin = environment.get("HTTP_ORIGIN", "")
        allowed = [("Access-Control-Allow-Origin", origin)] if origin in self._origins else []
        return [("Vary", "Origin"), *allowed]

    def _stream(
        self, environment: dict[str, Any], start_response: Callable[..., Any], headers: list[tuple[str, str]]
    ) -> None:
        handler: Handler = environment[HANDLER]
        handler.unlimit()
        write = start_response("200 OK", [("Content-Type", page.EVENT_STREAM), ("Connection", "close"), *headers])
        self._streams.serve(handler, write, environment.get("HTTP_LAST_EVENT_ID", ""))

    def _livez(self) -> Answer:
        if self._state.is_alive:
            return "200 OK", _TEXT, "alive\n"
        return "503 Service Unavailable", _TEXT, "the node is down\n"

    def _readyz(self) -> Answer:
        why_not = self._state.why_not_ready()
        if why_not:
            return "503 Service Unavailable", _TEXT, f"not ready: {one_line(why_not)}\n"
        return "200 OK", _TEXT, "ready\n"

    def _status(self) -> Answer:
        return "200 OK", "application/json", json.dumps(self._get_status()) + "\n"


# Extra headers for error responses, by status.
_ADVICE = {"405": [("Allow", ", ".join(METHODS)), ("Connection", "close")], "503": [("Retry-After", "5")]}
