"""Transports without nodes behind them, and raw sockets that send them arbitrary frames."""

from contextlib import suppress

import gevent
import zmq

from quorate.raft.membership import Configuration
from quorate.transport_zmq.errors import CannotListen, TransportError
from quorate.transport_zmq.peers.transport import PeerTransport
from quorate.transport_zmq.sockets.address import resolve
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.limits import Limits
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import until

LIMITS = Limits(frame_bytes=2_000_000, frame_items=100_000, queue_bytes=4_000_000)


class Inbox:
    """Keeps the messages that it receives."""

    def __init__(self):
        self.messages = []

    def tell(self, message):
        self.messages.append(message)


class Port:
    """A transport that listens, and the inbox it delivers to."""

    def __init__(
        self, name, *, listen="127.0.0.1:0", security=None, limits=LIMITS, advertise="", resolve=resolve, insecure=False
    ):
        self.network = Network(security, resolve=resolve, insecure_bind=insecure)
        self.transport = PeerTransport(self.network, name, listen, limits, advertise)
        self.inbox = Inbox()
        try:
            self.transport.open(self.inbox)
        except TransportError:
            self.close()
            raise

    @property
    def address(self):
        return self.transport.address

    @property
    def messages(self):
        return self.inbox.messages

    @property
    def statistics(self):
        return self.network.statistics

    def is_connected_to(self, *names):
        return all(self.transport.connected.get(name) for name in names)

    def link_to(self, name):
        (link,) = self.transport._peers[name].links.values()
        return link

    def close(self):
        self.transport.release()
        self.network.close()


def reopened(name, address, **settings):
    """A port at the address of one that was just released: ZeroMQ's own thread gives it back a moment later."""
    deadline = ScaledDeadline(10)
    while True:
        try:
            return Port(name, listen=address, **settings)
        except CannotListen:
            assert not deadline.expired, f"{address} is not given back"
            gevent.sleep(0.01)


def configuration(**addresses):
    """The voters of these names, at these addresses; those without one stand nowhere."""
    return Configuration(tuple(sorted(addresses)), addresses={name: at for name, at in addresses.items() if at})


class UnknownPeer:
    """A socket of whoever likes to send something to a port.

    Args:
        address: of the port.
        keys: a pair of keys to speak with; None for no CURVE.
        server_key: the public key that the port is believed to have.
    """

    def __init__(self, address, keys=None, server_key="", kind=zmq.PUSH):
        self._context = zmq.Context()
        self.socket = self._context.socket(kind)
        self.socket.set(zmq.LINGER, 0)
        self.socket.set(zmq.RECONNECT_IVL, 20)
        self.socket.set(zmq.IPV6, 1)
        if server_key:
            keys.apply_to(self.socket)
            self.socket.set(zmq.CURVE_SERVERKEY, server_key.encode())
        self.socket.connect(f"tcp://{address}")

    def send(self, *frames):
        for frame in frames:
            self.socket.send(frame, zmq.NOBLOCK)

    def send_unless_refused(self, frame):
        """Sends a frame, unless the handshake has failed already: ZeroMQ then has no connection to queue it for."""
        with suppress(zmq.Again):
            self.send(frame)

    def close(self):
        self.socket.close()
        self._context.term()


def refused(port, reason, count=1):
    """Waits until so much was refused for a reason."""
    until(lambda: port.statistics.refused[reason] >= count, timeout=10)
