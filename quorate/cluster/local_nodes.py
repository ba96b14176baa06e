"""The nodes of a local cluster, which are created and removed while the cluster runs."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, Any

import gevent
from pykka import Future

from quorate.actors.errors import AlreadyRunning, NodeStopped, NoMoreNodes, UnknownNode
from quorate.actors.machine import make_machine
from quorate.actors.metrics.metrics import Metrics
from quorate.actors.metrics.node import NodeMetrics
from quorate.actors.ports import Storage
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.runtime.timers import ClusterClock, MonotonicClock
from quorate.actors.storage.directory import DirectoryStorage
from quorate.actors.storage.factories import StorageFactory
from quorate.actors.storage.notes_file import NotesFile
from quorate.actors.supervision.leadership import Leadership
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.supervisor import MemberStatus, Request, Supervisor
from quorate.raft.config import Config
from quorate.raft.errors import InvalidConfig
from quorate.raft.events.observer import DEBUG, ESSENTIAL
from quorate.raft.features import MIN_LEVEL
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration

from .local_transport import LocalNetwork, LocalTransport

if TYPE_CHECKING:
    from .local_ports import LocalPorts

MAX_NODES = 9  # more nodes would make a cluster slower, not safer


class LocalNode:
    """One node of a local cluster, running or down.

    Attributes:
        id: the node's id.
        witness: whether the node votes without a state machine (contract M8).
        configuration: the bootstrap configuration; None if the node joins later, or its storage was erased.
        storage: the node's storage, which survives its crashes.
        config: per-node settings; None to use the cluster's settings.
        machine: the state machine from the node's last run; None for a witness.
        supervisor: starts and stops the node.
        notes: the notes of a typed machine in the data directory; None without one.
        has_run: whether this cluster has started the node before.
    """

    def __init__(self, id: str, witness: bool, configuration: Configuration | None, storage: Storage) -> None:
        self.id = id
        self.witness = witness
        self.configuration = configuration
        self.storage = storage
        self.config: Config | None = None
        self.machine: StateMachine | None = None
        self.notes: NotesFile | None = None
        self.has_run = False
        self.supervisor: Supervisor


class LocalNodes:
    """All nodes of a cluster, and what they share: network, clock and settings.

    Args:
        make_machine: creates a fresh state machine.
        config: timeouts and limits.
        limits: the client session limits that apply until the log sets others.
        wanted_limits: the client session limits that a leader writes to the log.
        seed: determines the order in which election timeouts expire; random when None.
        watch: called with every event of every node except messages, or None.
        factory: creates each node's storage.
        metrics: collects metrics; None to collect none.
        accepted: see `Guards`.

    Attributes:
        network: delivers messages between the nodes.
        leadership: tracks the current leader.
        clock: the clock shared by all nodes.
        ports: the client ports; None unless `listen` was called.
    """

    def __init__(
        self,
        make_machine: Callable[[], StateMachine],
        config: Config,
        limits: SessionLimits,
        wanted_limits: SessionLimits,
        seed: int | None,
        watch: Callable[[object], None] | None,
        factory: StorageFactory,
        metrics: Metrics | None = None,
        accepted: Collection[str] = (),
    ) -> None:
        self.network = LocalNetwork()
        self.leadership = Leadership()
        self.ports: LocalPorts | None = None
        # Half a heartbeat: pausing the program advances no election timer by more than that.
        self.clock = ClusterClock(max(1, config.heartbeat_interval_ms // 2), MonotonicClock())
        self._make_machine = make_machine
        self._config = config
        self._limits = limits
        self._wanted_limits = wanted_limits
        self._watch = watch
        self._factory = factory
        self._metrics = metrics
        self._accepted = accepted
        self._next_seed = secrets.randbits(30) if seed is None else seed
        self._nodes: dict[str, LocalNode] = {}
        self._may_flush = False  # whether `join` may still start syncing node storage

    # Creating and removing nodes

    @property
    def ids(self) -> tuple[str, ...]:
        """The ids of all nodes, in the order in which they were created."""
        return tuple(self._nodes)

    def __getitem__(self, id: str) -> LocalNode:
        return self._nodes[id]

    def __contains__(self, id: str) -> bool:
        return id in self._nodes

    def named(self, node: object) -> str:
        """Return the id of a node given by id or index.

        Raises:
            UnknownNode: there is no such node.
        """
        ids = self.ids
        if type(node) is int and 0 <= node < len(ids):
            return ids[node]
        if isinstance(node, str) and node in self._nodes:
            return node
        raise UnknownNode(node, ids)

    def create(self, id: str, *, witness: bool, configuration: Configuration | None) -> None:
        """Create a node with its storage, which may hold data from an earlier run. The node is not started.

        Raises:
            NoMoreNodes: there are already `MAX_NODES` nodes.
        """
        if len(self._nodes) >= MAX_NODES:
            raise NoMoreNodes(MAX_NODES)
        storage = self._factory.make(id, witness, configuration, self._limits, self._cluster_ids())
        node = LocalNode(id, witness, configuration, storage)
        node.supervisor = Supervisor(id, partial(self._spawn, node), self._on_down)
        self._nodes[id] = node

    def drop(self, id: str) -> None:
        """Stop a node if it is running, and delete it with its stored data."""
        self._factory.discard(id, self._stop_and_remove(id).storage)

    def undo_create(self, id: str) -> None:
        """Stop and delete a node that failed to join, keeping any data that was in its storage before `create`."""
        self._factory.undo_make(id, self._stop_and_remove(id).storage)

    def erase(self, id: str) -> None:
        """Replace a stopped node's storage with an empty one.

        Raises:
            AlreadyRunning: the node is running.
        """
        node = self._nodes[id]
        if node.supervisor.running:
            raise AlreadyRunning(id)
        self._factory.discard(id, node.storage)
        node.storage = self._factory.make(id, node.witness, None, self._limits)
        node.configuration = None

    def configure(self, id: str, config: Config) -> None:
        """Override the cluster's settings for a stopped node.

        Raises:
            InvalidConfig: `config` is not a `Config` for servers.
            AlreadyRunning: the node is running.
        """
        check_config(config)
        if self._nodes[id].supervisor.running:
            raise AlreadyRunning(id)
        self._nodes[id].config = config

    # Running nodes

    def listen(self) -> None:
        """Give each node a client port when it starts. Call this before starting any."""
        from .local_ports import LocalPorts  # most clusters do not need ZeroMQ

        self.ports = LocalPorts(self._config, self._limits)

    def start(self, id: str) -> None:
        """Start a node from its storage; raises the same errors as `Supervisor.start`.

        With the sync policy "never", the storage is empty after the node's first run, and the node waits to be added
        again (contract D6).
        """
        node = self._nodes[id]
        if node.has_run and self._factory.forgets:
            self.erase(id)
        node.has_run = True
        node.supervisor.start()

    def ask(self, id: str, request: Request) -> Future[Any]:
        """Send a request to a node; the future receives the reply, or `NodeStopped`."""
        node = self._nodes.get(id)
        if node is not None:
            return node.supervisor.ask(request)
        future: GeventFuture[Any] = GeventFuture()
        future.answer(NodeStopped(id, "it was removed"), None)
        return future

    def statuses(self) -> list[MemberStatus]:
        """Return the status of each node."""
        return [node.supervisor.status() for node in self._nodes.values()]

    @property
    def machine(self) -> StateMachine:
        """The state machine of an arbitrary node; at least one node always has a state machine."""
        return next(node.machine for node in self._nodes.values() if node.machine is not None)

    def close(self) -> None:
        """Stop every node. May be called again, for example after Ctrl-C has interrupted it."""
        self.clock.close()
        supervisors = [node.supervisor for node in self._nodes.values()]
        for supervisor in supervisors:
            if supervisor.running:
                supervisor.crash()
        if self.ports is not None:
            self.ports.close()

    def join(self, flush_s: float) -> None:
        """Wait until the greenlets of all stopped nodes have exited, and release their storage.

        Args:
            flush_s: seconds during which new syncs may start; 0 to sync nothing. Syncing saves the next start from
                rewriting the tail of each log.
        """
        self._may_flush = flush_s > 0  # also applies to syncs started by an earlier call
        alarm = gevent.spawn_later(flush_s, self._stop_flushing)
        try:
            nodes = list(self._nodes.values())
            for node in nodes:
                node.supervisor.join()
                if self._may_flush and node.supervisor.status().failure is None:
                    self._factory.begin_settling(node.storage, lambda: self._may_flush)
            for node in nodes:
                self._factory.release(node.storage)
        finally:
            alarm.kill(block=False)

    # Internals

    def _stop_and_remove(self, id: str) -> LocalNode:
        supervisor = self._nodes[id].supervisor
        if supervisor.running:
            supervisor.crash()
        node = self._nodes.pop(id)
        supervisor.join()
        if self.ports is not None:
            self.ports.remove(id)
        if self._metrics is not None:
            self._metrics.forget(id)
        return node

    def _on_down(self, id: str) -> None:
        self.leadership.forget(id)
        if (notes := self._nodes[id].notes) is not None:
            notes.close()
        if self.ports is not None:
            self.ports.suspend(id)

    def _cluster_ids(self) -> set[int]:
        """Return the running nodes' cluster ids. There may be several until the nodes have agreed on one."""
        return {status.raft.configuration.cluster for status in self.statuses() if status.raft is not None} - {0}

    def _stop_flushing(self) -> None:
        self._may_flush = False

    def _spawn(self, node: LocalNode, on_down: Callable[[BaseException | None], None]) -> NodeActor:
        machine = None if node.witness else make_machine(self._make_machine)
        config = self._config if node.config is None else node.config
        if self._factory.may_lose_acknowledged:
            config = config.replaced(may_lose_acknowledged=1)
        metrics = None if self._metrics is None else self._metrics.of_node(node.id)
        if self._metrics is not None and isinstance(node.storage, DirectoryStorage) and node.storage.fsyncs is None:
            node.storage.fsyncs = self._metrics.of_disk(node.id, node.storage.directory)
        node.notes = NotesFile(node.storage.directory) if isinstance(node.storage, DirectoryStorage) else None
        actor = NodeActor.spawn(
            node.id,
            node.configuration,
            config,
            self._next_seed,
            clock=self.clock,
            storage=node.storage,
            transport=LocalTransport(self.network, node.id),
            machine=machine,
            limits=self._limits,
            wanted_limits=self._wanted_limits,
            observer=Watcher(node.supervisor, self.leadership, self._watch, metrics),
            on_down=on_down,
            metrics=metrics,
            notes=node.notes,
            accepted=self._accepted,
        )
        self._next_seed += 1
        self.leadership.begin(node.id, actor.status().configuration)
        node.machine = machine
        if self.ports is not None:
            self.ports.serve(node.id, actor, machine)
        return actor


class Watcher:
    """Forwards one node's events to all of its observers; implements `raft.driver.ports.Observer`."""

    def __init__(
        self,
        supervisor: Supervisor,
        leadership: Leadership,
        watch: Callable[[object], None] | None,
        metrics: NodeMetrics | None = None,
    ) -> None:
        self._supervisor = supervisor
        self._leadership = leadership
        self._watch = watch
        self._metrics = metrics
        self.level = DEBUG if watch is not None else ESSENTIAL if metrics is None else metrics.level

    def observe(self, event: object) -> None:
        self._supervisor.observe(event)
        self._leadership.observe(event)
        if self._metrics is not None:
            self._metrics.observe(event)
        if self._watch is not None:
            self._watch(event)


def check_config(config: object) -> None:
    """Raise `InvalidConfig` unless this is a `Config` that a server can run with."""
    if not isinstance(config, Config):
        raise InvalidConfig("config", config, "a Config or None")
    if config.feature_level < MIN_LEVEL:
        raise InvalidConfig("feature_level", config.feature_level, f"at least {MIN_LEVEL}")
