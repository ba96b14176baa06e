"""Real nodes over real sockets: a minimal version of what the daemon assembles."""

from functools import partial

import gevent

from quorate.actors.errors import NodeStopped
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.runtime.timers import MonotonicClock
from quorate.actors.storage.directory import DirectoryStorage
from quorate.actors.supervision.node import NodeActor
from quorate.raft.config import Config
from quorate.raft.driver.requests import Propose
from quorate.raft.errors import RaftError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.transport_zmq.peers.transport import PeerTransport, RoutingObserver
from quorate.transport_zmq.sockets.address import resolve
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.limits import Limits
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import T

CONFIG = Config(election_timeout_ms=500, heartbeat_interval_ms=50)


class Node:
    """One member with its port and its directory.

    A node is made, listens at once, and runs from `start` on, so that ports can be chosen by the system before the
    configuration is written.
    """

    def __init__(
        self,
        id,
        folder,
        *,
        listen="127.0.0.1:0",
        security=None,
        config=CONFIG,
        advertise="",
        resolve=resolve,
        machine=KeyValue,
        session_limits=None,
        may_wait=False,
        seed=None,
    ):
        self.id = id
        self.network = Network(security, resolve=resolve)
        self.transport = PeerTransport(self.network, id, listen, Limits.of(config), advertise)
        self.machine = machine()
        self.actor = None
        self.session_limits = session_limits or SessionLimits()
        self._make_machine = machine
        self._config = config
        self._may_wait = may_wait
        self._seed = int(id[1:]) if seed is None else seed  # also determines the id of a cluster that it bootstraps
        self._folder = folder
        self._storage = None
        self.transport.listen()

    @property
    def statistics(self):
        return self.network.statistics

    @property
    def status(self):
        return self.actor.status()

    def start(self, configuration):
        folder, size = self._folder / self.id, 1 << 22
        self._storage = DirectoryStorage(
            folder, self.id, first=configuration, segment_bytes=size, may_wait=self._may_wait
        )
        self.machine = self._make_machine()
        if configuration is not None:
            self.transport.follow(configuration)
        self.actor = NodeActor.spawn(
            self.id,
            configuration,
            self._config,
            self._seed,
            clock=MonotonicClock(),
            storage=self._storage,
            transport=self.transport,
            machine=self.machine,
            limits=self.session_limits,
            observer=RoutingObserver(self.transport),
            on_down=lambda error: None,
        )
        self.transport.follow(self.status.configuration)

    def ask(self, request):
        """The result of what is asked of the node, or the error."""
        future = GeventFuture()

        def reply(error, result):
            future.set((error, result))

        self.actor.actor_ref.tell(request(reply=reply))
        return future.get(timeout=5)

    def put(self, key, value):
        return self.ask(partial(Propose, plain(kv_commands.put(key, value))))

    def stop(self):
        if self.actor is not None:
            self.actor.crash()
            self.actor.join(5)
            self._storage.release()
            self.actor = None

    def close(self):
        self.stop()
        self.transport.release()
        self.network.close()


def configuration_of(nodes, **settings):
    addresses = {node.id: node.transport.address for node in nodes}
    return Configuration(tuple(sorted(addresses)), addresses=addresses, **settings)


def leader_of(nodes):
    leaders = [node for node in nodes if node.actor is not None and node.status.role == "leader"]
    return max(leaders, key=lambda node: node.status.term, default=None)


def put(nodes, key, value, timeout=T):
    """Puts a value by whoever leads, until it is acknowledged."""
    deadline = ScaledDeadline(timeout)
    while True:
        assert not deadline.expired, "no leader takes a command"
        leader = leader_of(nodes)
        if leader is None:
            gevent.sleep(0.01)
            continue
        try:
            error, _ = leader.put(key, value)
        except NodeStopped:
            continue
        if error is None:
            return
        assert isinstance(error, RaftError)
        gevent.sleep(0.01)


def have(nodes, key, value):
    return all(dict(node.machine.items()).get(key) == value for node in nodes)
