"""HTTP requests over a plain socket."""

import gevent
from gevent import socket

T = 10


def ask(server, request):
    """The whole answer to some bytes, until the other side closes."""
    with gevent.Timeout(T), socket.create_connection(server.address) as connection:
        connection.sendall(request)
        answer = b""
        while data := connection.recv(65536):
            answer += data
        return answer


def get(server, path, method="GET", headers="", body=""):
    answer = ask(server, f"{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n{body}".encode())
    head, _, body = answer.partition(b"\r\n\r\n")
    return int(head.split()[1]), head.decode(), body
