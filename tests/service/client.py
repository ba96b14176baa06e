"""A process with the shipped client, down to its frames. Only the sockets at both ends are replaced."""

from collections import deque
from enum import Enum
from functools import partial

import zmq

from quorate.client.connections.cluster import ClusterConnections
from quorate.client.connections.member_list import Discovery
from quorate.client.connections.node import NodeConnection
from quorate.client.core import Core
from quorate.client.dispatch import Dispatcher
from quorate.client.settings import Settings
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.transport_zmq.sockets.client_connection import SILENCE_MS
from quorate.transport_zmq.sockets.client_listener import GONE, SENT
from quorate.transport_zmq.wire.client_codec import PROPOSE, REQUESTS, RowReader, split

from .ports import WorkerLoop

POLL_S = 0.05  # how often a socket reconnects, retransmits, and notices that its peer is gone


class Block(Enum):
    """What a broken route does with packets."""

    REFUSES = "refuses"
    DROPS = "drops"


def client_address(id):
    return f"{id}.clients:7201"


class ClientProcess:
    """Needs `SimNodeConnection` in the place of `NodeConnection`.

    Attributes:
        blocked: the broken routes, by member.
        last_written: the member to which it last sent a command.
    """

    is_alive = True
    is_frozen = False

    def __init__(self, service, name, members, *, discovers=True):
        self.service = service
        self.name = name
        self.rng = service.rng.fork(name)
        self.blocked = {}
        self.last_written = None
        self.loop = WorkerLoop(self)
        settings = Settings([client_address(id) for id in members], None, None, [], None)
        self.core = Core(ClusterConnections(settings, self.loop, lambda host: [], Discovery(discovers)))
        self.calls = AsyncKeyValueCalls(Dispatcher(self.core, self.loop), self.loop)

    def __repr__(self):
        return self.name

    def vanish(self):
        self.is_alive = False
        self.core.close()
        self.loop.close()


class SimNodeConnection(NodeConnection):
    def _open_channel(self):
        return _Channel(self, self._network.loop._worker)


class _Channel:
    """Keeps a `_Stream` open to the member at a connection's address."""

    carries_bulk = False
    unresolved = ()

    def __init__(self, node, process):
        self._node = node
        self._process = process
        self._site = process.service.sites[node.address.host.partition(".")[0]]
        self._stream = None
        self._stop = process.loop.call_later(process.rng.unit() * POLL_S, self._poll)

    @property
    def connected(self):
        return self._stream is not None

    def send(self, frame):
        requests = RowReader(len(frame)).requests(split(frame, REQUESTS)[1])
        if any(request.kind == PROPOSE for request in requests):
            self._process.last_written = self._site.host.id
        if self._stream is not None:
            self._stream.send(frame)
        return True

    def reconsider(self):
        pass

    def close(self, linger_ms=0):
        self._stop()
        self._hang_up()

    def _hang_up(self):
        if self._stream is not None:
            self._stream.close()
            self._stream = None

    def _poll(self):
        process = self._process
        site = self._site
        self._stop = process.loop.call_later(POLL_S, self._poll)
        if self._stream is None:
            if site.runtime is not None and site.host.id not in process.blocked:
                self._stream = _Stream(process, site, self._node._receive)
                self._node._on_connection()
        elif not self._stream.poll():
            self._hang_up()
            self._node._on_connection()


class _Stream:
    """A TCP connection to one run of a member's client port. Frames wait, in order, while its route is broken."""

    def __init__(self, process, site, receive):
        self._process = process
        self._site = site
        self._runtime = site.runtime
        self._power_losses = site.power_losses
        self._heard_s = process.service.now_s()
        port = site.runtime.clients
        self._listener = port._listener = port._listener or _Listener()
        self._id = self._listener.accept(self)
        self._up = deque(), site.holder.loop, lambda frame: port._receive(self._id, zmq.Frame(frame))
        self._down = deque(), process.loop, receive

    def send(self, frame):
        self._post(self._up, frame)

    def answer(self, frame):
        if self._site.runtime is self._runtime:
            self._post(self._down, frame)

    def close(self):
        self._listener.streams.pop(self._id, None)
        self._down[0].clear()  # requests that are on their way may still arrive

    def poll(self):
        """Retransmit, and return whether the client still takes the connection for open."""
        now_s = self._process.service.now_s()
        block = self._block
        is_silent = block is Block.DROPS or self._site.power_losses != self._power_losses
        if is_silent:
            return now_s - self._heard_s < SILENCE_MS / 1000
        self._heard_s = now_s
        for direction in (self._up, self._down):
            if direction[0]:
                self._transmit(direction)
        return block is None and self._is_served

    @property
    def _block(self):
        return self._process.blocked.get(self._site.host.id)

    @property
    def _is_served(self):
        return self._site.runtime is self._runtime and not self._listener.is_closed

    def _post(self, direction, frame):
        direction[0].append(frame)
        self._transmit(direction)

    def _transmit(self, direction):
        _, loop, _ = direction
        loop.call_later(self._process.rng.long_tailed(100, 2000) / 1e6, partial(self._deliver, direction))

    def _deliver(self, direction):
        frames, _, receive = direction
        while frames and self._block is None and (direction is self._down or self._is_served):
            receive(frames.popleft())


class _Listener:
    """Takes the place of a port's `ClientListener`."""

    is_closed = False

    def __init__(self):
        self.streams = {}
        self._accepted = 0

    @property
    def connections(self):
        return len(self.streams)

    def accept(self, stream):
        self._accepted += 1
        id = b"%d" % self._accepted
        self.streams[id] = stream
        return id

    def send(self, connection, frame):
        if connection not in self.streams:
            return GONE
        self.streams[connection].answer(frame)
        return SENT

    def close(self):
        self.is_closed = True
