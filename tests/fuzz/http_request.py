"""Everything that one connection sends to the HTTP port."""

import io
import sys
from unittest.mock import patch

from quorate.runtime.http_port.connections import Handler, Server
from quorate.runtime.http_port.server import HttpServer
from quorate.runtime.server_sent_events import Streams
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.statistics import Statistics


class Busy(Streams):
    """Streams that take nobody: they need a real connection."""

    full = True


class Connection:
    """Brings what it is given, and keeps what is answered."""

    def __init__(self, data):
        self.answered = b""
        self._data = data

    def makefile(self, *how):
        return io.BytesIO(self._data)

    def sendall(self, data):
        self.answered += data

    def close(self):
        pass


class State:
    """A node that is well."""

    is_alive = True

    def why_not_ready(self):
        return ""


HTTP = HttpServer(Address("127.0.0.1", 80), State(), lambda: {"id": "n1"}, Busy(dict))
SERVER = Server(("127.0.0.1", 80), HTTP._answer, Statistics())


def samples():
    return [
        b"GET /status HTTP/1.1\r\nHost: 127.0.0.1:7301\r\nConnection: close\r\n\r\n",
        b"GET /livez HTTP/1.0\r\n\r\n",
        b"HEAD /readyz?verbose HTTP/1.1\r\nHost: a.example\r\nUser-Agent: kube-probe/1.30\r\nAccept: */*\r\n\r\n" * 2,
        b"GET /%6dain.js HTTP/1.1\nHost: [::1]\nOrigin: http://a\nContent-Length: 3\n\nabcGET / HTTP/1.1\nHost: n1\n\n",
        b"GET /livez HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
    ]


def parse(data):
    connection = Connection(data)
    with patch("traceback.print_exc", _fail), patch.object(Handler, "_log_error", _fail):
        Handler(connection, ("127.0.0.1", 1), SERVER).handle()
    assert b"HTTP/1.1 500" not in connection.answered
    return connection.answered.startswith(b"HTTP/1.1 200 OK")


def _fail(*error):
    raise AssertionError("a request costs a traceback") from sys.exception()
