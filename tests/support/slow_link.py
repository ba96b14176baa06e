"""A rate-limited link to a local port."""

import socket

import gevent
from gevent.server import StreamServer
from gevent.socket import socket as loop_socket

PIECE_BYTES = 8192


class SlowLink:
    """Takes connections, and passes on what comes at the given rate, both ways.

    Args:
        address: of the port, as `host:port`.
        rate: bytes per second.

    Attributes:
        connections: how many it has taken.
    """

    def __init__(self, address, rate):
        host, _, port = address.rpartition(":")
        self.connections = 0
        self._taken = []
        self._target = (host, int(port))
        self._rate = rate
        listening = loop_socket()
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * PIECE_BYTES)
        listening.bind(("127.0.0.1", 0))
        listening.listen()
        self._server = StreamServer(listening, self._take)
        self._server.start()

    @property
    def address(self):
        return f"127.0.0.1:{self._server.server_port}"

    def cut(self):
        """Break all connections; it takes new ones."""
        for near in self._taken:
            near.close()

    def close(self):
        self._server.stop()

    def _take(self, near, _):
        self.connections += 1
        self._taken.append(near)
        with near, loop_socket() as far:
            far.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * PIECE_BYTES)
            far.connect(self._target)
            pumps = [gevent.spawn(self._pump, near, far), gevent.spawn(self._pump, far, near)]
            gevent.joinall(pumps, count=1)
            gevent.killall(pumps)

    def _pump(self, source, target):
        try:
            while data := source.recv(PIECE_BYTES):
                target.sendall(data)
                gevent.sleep(len(data) / self._rate)
        except OSError:
            pass
