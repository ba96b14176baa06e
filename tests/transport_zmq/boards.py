"""A board as a server sees it: a link over a socket, without a node behind it."""

import os
import socket
import time

import gevent

from quorate.micro.link import Link
from quorate.transport_zmq.peers.boards import Boards
from quorate.transport_zmq.peers.transport import PeerTransport
from quorate.transport_zmq.security.board_keys import BoardKeys, new_key
from quorate.transport_zmq.sockets.address import Address, resolve
from quorate.transport_zmq.sockets.network import Network
from tests.support.ports import LIMITS, Inbox

SIGNATURE = (11, 99)  # incarnation and cluster


class Server:
    """A transport with a port for boards, and the inbox it delivers to.

    Args:
        name: its id.
        file: with the keys.
        resolve: resolves names.
    """

    def __init__(self, name, file, *, resolve=resolve):
        self.network = Network(resolve=resolve)
        self.keys = BoardKeys(file)
        self.boards = Boards(self.network, name, Address("127.0.0.1", 0), self.keys, grace_ms=10_000)
        self.transport = PeerTransport(self.network, name, "127.0.0.1:0", LIMITS, boards=self.boards)
        self.transport.signature = lambda: (99, 1)
        self.inbox = Inbox()
        self.transport.open(self.inbox)

    @property
    def messages(self):
        return self.inbox.messages

    @property
    def refused(self):
        return self.network.statistics.refused

    def close(self):
        self.transport.release()
        self.network.close()


class TinyBoard:
    """Speaks with one server.

    Args:
        name, key: of the board.
        server: where that listens.
        peer: its id.
        is_shy: whether it speaks only when it is spoken to.

    Attributes:
        messages: that have arrived.
    """

    def __init__(self, name, server, key, peer="n1", is_shy=False):
        self.messages = []
        self.is_shy = is_shy
        self.server = Address.parse(server)
        self.link = Link(name, peer, bytes.fromhex(key), os.urandom)
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.bind(("127.0.0.1", 0))
        self._greenlet = gevent.spawn(self._run)

    @property
    def address(self):
        return f"udp://127.0.0.1:{self.socket.getsockname()[1]}"

    def move(self):
        """Go on at another address."""
        before, self.socket = self.socket, socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.bind(("127.0.0.1", 0))
        before.close()

    def say(self, *messages, signature=SIGNATURE):
        self._send(self.link.send([*messages], signature, _now_ms()))

    def close(self):
        self._greenlet.kill()
        self.socket.close()

    def _run(self):
        while True:
            deadline = self.link.deadline
            if not self.is_shy and deadline is not None and deadline <= _now_ms():
                self._send(self.link.tick(_now_ms()))
            try:
                messages, answers = self.link.receive(self.socket.recv(65_535), _now_ms())
            except BlockingIOError:
                gevent.sleep(0.002)
            else:
                self.messages += messages
                self._send(answers)

    def _send(self, datagrams):
        for datagram in datagrams:
            self.socket.sendto(datagram, self.server)


def _now_ms():
    return time.monotonic_ns() // 1_000_000


def key_file(path, **keys):
    """A file with these keys, for its owner only."""
    path.write_text("".join(f"{board} {key}\n" for board, key in keys.items()), encoding="utf-8")
    path.chmod(0o600)
    return path


__all__ = ["SIGNATURE", "Server", "TinyBoard", "key_file", "new_key"]
