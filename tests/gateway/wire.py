"""HTTP on a plain socket, for requests that an HTTP client would not send."""

import socket
from http.client import HTTPResponse

import httpx

from tests.gateway.served import T


def dial(gateway, data=b""):
    """Connect to a `Gateway`, and send some bytes."""
    connection = socket.create_connection(("127.0.0.1", gateway.port), T)
    connection.sendall(data)
    return connection


def head(method, path, *headers):
    """Return the request line and headers of a request."""
    return "\r\n".join([f"{method} {path} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def read_response(connection):
    """Read one response, as an `httpx.Response`."""
    with HTTPResponse(connection) as response:
        response.begin()
        return httpx.Response(response.status, headers=response.getheaders(), content=response.read())


def read_to_end(connection):
    """Return all that arrives until the gateway closes the connection."""
    received = bytearray()
    try:
        while piece := connection.recv(1 << 16):
            received += piece
    except ConnectionResetError:
        pass
    return bytes(received)
