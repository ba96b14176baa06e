"""The hand-wired member, which the generators that do not call `assemble` yet still use."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from types import SimpleNamespace
from typing import Any

from quorate.actors.runtime.loop import Stop
from quorate.actors.supervision.node_view import NodeView
from quorate.actors.supervision.state_lock import StateLock
from quorate.actors.supervision.supervisor import Supervisor
from quorate.daemon.forwarding import Forwarding
from quorate.daemon.membership import Membership
from quorate.daemon.membership.origin import Parts
from quorate.daemon.state import State
from quorate.raft.driver.actor import Tick
from quorate.raft.driver.requests import ChangeMembership, Propose, ProposeAll, Read, ReadAll
from quorate.raft.events.observer import SnapshotFailed
from quorate.raft.machines.session_commands import FIRST_CHOSEN, OPEN, open_as
from quorate.raft.members.tenure import Tenure
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.loop import SimLoop
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_zmq.server.client_port import ClientPort
from quorate.transport_zmq.statistics import Statistics
from quorate.transport_zmq.wire import calls, reports
from quorate.transport_zmq.wire.frame import Header, split
from quorate.transport_zmq.wire.limits import ClientLimits

PAUSED_S = 0.02  # how often a paused process checks whether it may continue


class SimMember:
    """One run of a host's process. To the member's parts, it is the `MemberRuntime`.

    Args:
        files: the small files on the host's disk, by name; they outlive this run.
        transports: the `SimPeers` of each host's latest run.
        node_class: takes the place of `SimNode`.
        settings: `join` and `peers`, and any others that differ from the defaults.
    """

    def __init__(
        self,
        cluster: Cluster,
        host: Host,
        operator: Operator,
        files: dict[str, str],
        transports: dict[str, SimPeers],
        node_class: type[SimNode] | None = None,
        **settings: Any,
    ) -> None:
        config = host.node.config
        self.host, self.files = host, files
        self.rng = cluster.rng.fork(f"member {host.id}.{host.starts}")
        self.loop = loop = ProcessLoop(cluster, host)
        self.settings: Any = SimpleNamespace(
            name=host.id,
            witnesses=(),
            is_embedded=True,
            # For readiness. Real members cannot be made quiescent, so it does not allow for those pauses.
            election_timeout_ms=config.election_timeout_ms * (1 + config.quiescent_timeouts),
            stop_timeout_ms=config.election_timeout_ms,
            config=config,
            spelled=str,
            **{"remove_absent_after_ms": 0, **settings},
        )
        untyped: Any = self
        actor: Any = (node_class or SimNode)(cluster, host, self.rng.fork(" sessions"), operator)
        transport: Any = SimPeers(cluster, host, self.rng.fork(" calls"), loop, transports, self)
        network: Any = SimpleNamespace(loop=loop, statistics=Statistics(), security=None)
        no_addresses: Any = {}
        file: Any = partial(SimFile, loop, files)

        self.actor = self.clock = actor
        self.supervisor = Supervisor(host.id, lambda on_down: actor, lambda id: None)
        self.supervisor.start()
        port = ClientPort(network, host.id, None, ClientLimits.of(config), cluster.setting.limits)
        port.open(actor, actor.machine)
        self.forwarding = Forwarding(network, transport, port, no_addresses, actor)
        actor.signals.role.add(self.forwarding.follow_role)
        host.on_event = lambda event: None if type(event) is SnapshotFailed else self.supervisor.observe(event)
        parts = Parts(untyped.settings, network.loop, actor, self.supervisor, self.forwarding, lambda id: "")
        self.membership = Membership(parts, file, loop.now_s)
        addresses: Any = SimpleNamespace(missing=str)
        self.state = State(
            parts.settings, network, transport, actor, self.supervisor, addresses, self.membership.joining
        )
        for task in self.membership.tasks:
            loop.spawn(task)

    def after_batch(self) -> None:
        if not self.actor.has_replayed:
            self.actor.check_replayed()
        self.actor.signals.after_batch(self.host.node)

    def close(self) -> None:
        self.loop.close()
        self.forwarding.close()


class ProcessLoop(SimLoop):
    """The loop of one run of a host's process. It pauses with the host, and runs nothing after a crash."""

    def __init__(self, cluster: Cluster, host: Host) -> None:
        super().__init__(cluster.scheduler)
        self._world, self._host, self._actor = cluster.world, host, host.actor
        self._tasks: list[Stop] = []
        self._is_closed = False

    @property
    def is_alive(self) -> bool:
        return self._host.actor is self._actor and self._world.has_clients and not self._is_closed

    def call_next(self, call: Callable[[], None]) -> None:
        self._scheduler.next(partial(self._run, [call]))

    def call_soon(self, call: Callable[[], None]) -> Stop:
        return self.call_later(0, call)

    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        pending = [call]
        self.call_after(seconds, partial(self._run, pending))
        return pending.clear

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        self._tasks.append(super().spawn(function))
        return self._tasks[-1]

    def close(self) -> None:
        """Cancel all tasks, which the garbage collector would do at an arbitrary moment."""
        self._is_closed = True
        while self._tasks:
            self._tasks.pop()()

    def _run(self, pending: list[Callable[[], None]]) -> None:
        if not (pending and self.is_alive):
            return
        if self._host.is_paused:
            self.call_after(PAUSED_S, partial(self._run, pending))
        else:
            self._context.run(pending[0])


class SimNode(NodeView):
    """Takes the place of the `NodeActor`, and is its clock. Requests go through the host, where they are audited."""

    snapshot_failure = None

    def __init__(self, cluster: Cluster, host: Host, rng: RandomSource, operator: Operator) -> None:
        self._node, self._clock, self._sessions, self._replay = host.node, self, host.sessions, host.replay
        self._cluster, self._host, self._rng, self._operator = cluster, host, rng, operator
        self.machine = None if host.is_witness else host.machine
        self.store = host.machine.store
        self.state_lock = StateLock()
        self.actor_ref = SimpleNamespace(tell=lambda message: self.tell_all([message]))
        self._note_stored()

    def now_ms(self) -> int:
        return max(self._host.now_ms, self._node.now)

    def update_tenure(self, has_jobs: bool) -> Tenure | None:
        return self._cluster.tenures.current(self._host)

    def tell_all(self, messages: Iterable[Any]) -> None:
        for message in messages if self._host.node is self._node else ():
            if isinstance(message, ChangeMembership):
                self._operator.ask(self._host, message.changes, message.reply)
            elif isinstance(message, Propose):
                # The port draws session ids from the operating system, which no seed could repeat.
                seeded = open_as(FIRST_CHOSEN + self._rng.between(0, 1 << 50))
                self._host.propose(seeded if message.data[0] == OPEN else message.data, message.reply)
            elif isinstance(message, Read):
                self._host.read(message.consistency, message.reply, message.query)
            elif isinstance(message, ProposeAll):
                for index, command in enumerate(message.commands):
                    self._host.propose(command, partial(_reply, message, index))
            elif isinstance(message, ReadAll):
                for index, query in enumerate(message.queries):
                    self._host.read(message.consistency, partial(_reply, message, index), query)
            else:
                self._host.tell(message)

    def _tick(self) -> None:
        self._host.tell(Tick())


def _reply(batch: Any, index: int, error: Exception | None, result: object) -> None:
    encode = getattr(batch, "encode", lambda result: result)
    batch.reply(error, None if error else [encode(result)], index, index + 1)


class SimPeers:
    """The part of `PeerTransport` that carries calls and reports. They suffer delays, losses and partitions."""

    def __init__(
        self,
        cluster: Cluster,
        host: Host,
        rng: RandomSource,
        loop: ProcessLoop,
        peers: dict[str, SimPeers],
        parts: SimMember,
    ) -> None:
        self._parts = parts
        self.member = host.id
        self.book = SimpleNamespace(own=host.address, addresses=lambda id: [cluster.host(id).address])
        self._network, self._host, self._rng, self._loop, self._peers = cluster.network, host, rng, loop, peers
        self._part_bytes = rng.pick((24, 1 << 20))
        self._arrivals_s: dict[str, float] = {}
        peers[host.id] = self

    @property
    def connected(self) -> dict[str, bool]:
        return {id: peer._loop.is_alive for id, peer in self._peers.items()}

    def signature(self) -> tuple[int, int]:
        return self._host.node.identity.cluster, self._host.disk.incarnation

    def introduce(self, addresses: Mapping[str, str]) -> None:
        """Do nothing: calls need no addresses here."""

    def call_route(self, member: str) -> int:
        peer = self._peers.get(member)
        return peer._host.starts if peer is not None and peer._loop.is_alive and self._loop.is_alive else 0

    def send_call(self, kind: int, member: str, stream: int, commit_index: int, frame: bytes, number: int = 0) -> bool:
        if not self.call_route(member):
            return False
        header = Header(kind, *self.signature(), self.member, member)
        part_bytes = len(frame) if kind == calls.CALLS else self._part_bytes
        for each in calls.frames_of(header, stream, commit_index, frame, part_bytes, number):
            self._send(member, each)
        return True

    def send_report(self, member: str, address: str, report: reports.Report) -> None:
        if self.call_route(member):
            header = Header(reports.REPORT, *self.signature(), self.member, member, self.book.own)
            self._send(member, header.encode() + report.encode())

    def _send(self, member: str, frame: bytes) -> None:
        peer, conditions, now_s = self._peers[member], self._network.network_conditions, self._loop.now_s()
        delay_us = self._rng.long_tailed(conditions.least_us, conditions.usual_us)
        delay_us += conditions.late_us * self._rng.strikes("reorder", conditions.reorder)
        at_s = self._arrivals_s[member] = max(now_s + delay_us / 1e6, self._arrivals_s.get(member, 0) + 2e-6)
        if (self.member, member) not in self._network.cut and not self._rng.strikes("drop", conditions.drop):
            peer._loop.call_later(at_s - now_s, partial(peer._receive, *split(frame)))

    def _receive(self, header: Header, body: memoryview) -> None:
        if header.kind == reports.REPORT:
            self._parts.membership.receive(header, reports.report_in(body))
        elif len({header.cluster, self.signature()[0]} - {0}) < 2:
            self._parts.forwarding.receive(header, calls.part_in(header.kind, body))


class SimFile:
    """A `SmallFile` whose writes take time, so that a crash can come first."""

    def __init__(self, loop: ProcessLoop, files: dict[str, str], name: str) -> None:
        self._loop, self._files, self._name = loop, files, name

    def read(self) -> str:
        return self._files.get(self._name, "")

    def write_now(self, content: str) -> None:
        self._files[self._name] = content

    async def write(self, content: str) -> None:
        await self._loop.sleep(0.01)
        self.write_now(content)
