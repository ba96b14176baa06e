"""Answers the probes of a member that has no node, because it is replacing its data. That may take minutes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.statistics import Statistics

from .connections import Server
from .server import bind


@contextmanager
def staying_alive(address: Address) -> Iterator[None]:
    """Serve `/livez` during a `with` block, so that no platform kills the member for it."""
    with ExitStack() as stack:
        with suppress(CannotListen):  # the member reports that when it binds the port itself
            server = Server(stack.enter_context(bind(address)), _answer, Statistics())
            server.start()
            stack.callback(server.stop, timeout=0.5)
        yield


def _answer(environment: dict[str, Any], start_response: Callable[..., Any]) -> list[bytes]:
    status = "503 Service Unavailable"
    body = b"not ready: it is replacing its data\n"
    if environment["PATH_INFO"] == "/livez":
        status = "200 OK"
        body = b"alive\n"
    headers = {"Content-Type": "text/plain; charset=utf-8", "Content-Length": str(len(body)), "Connection": "close"}
    start_response(status, list(headers.items()))
    return [] if environment["REQUEST_METHOD"] == "HEAD" else [body]
