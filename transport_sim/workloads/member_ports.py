"""What the shipped parts of an embedded member run on in the simulator: a loop, a node, peer connections and a file."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from types import SimpleNamespace
from typing import Any

from actors.runtime.loop import Stop
from actors.supervision.node_view import NodeView
from actors.supervision.state_lock import StateLock
from quorate.member.leadership import BaseJobs, Job, Lead, TenureWatch
from raft.driver.actor import Tick
from raft.driver.requests import ChangeMembership, Propose, ProposeAll, Read
from raft.machines.session_commands import FIRST_CHOSEN, OPEN, open_as
from raft.members.tenure import Tenure
from transport_sim.cluster import Cluster
from transport_sim.faults.operator import Operator
from transport_sim.world.host import Host
from transport_sim.world.loop import SimLoop
from transport_sim.world.rng import RandomSource
from transport_zmq.wire import calls
from transport_zmq.wire.frame import Header, split

PAUSED_S = 0.02  # how often a paused process checks whether it may continue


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
            else:
                for index, query in enumerate(message.queries):
                    self._host.read(message.consistency, partial(_reply, message, index), query)

    def _tick(self) -> None:
        self._host.tell(Tick())


def _reply(batch: Any, index: int, error: Exception | None, result: object) -> None:
    encode = getattr(batch, "encode", lambda result: result)
    batch.reply(error, None if error else [encode(result)], index, index + 1)


class SimPeers:
    """The part of `PeerTransport` that carries calls. They suffer the network's delays, losses and partitions."""

    on_call: Callable[[Header, calls.Part], None]

    def __init__(
        self, cluster: Cluster, host: Host, rng: RandomSource, loop: ProcessLoop, peers: dict[str, SimPeers]
    ) -> None:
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

    def send_call(self, kind: int, member: str, stream: int, commit_index: int, frame: bytes) -> bool:
        if not self.call_route(member):
            return False
        peer, conditions, now_s = self._peers[member], self._network.network_conditions, self._loop.now_s()
        header = Header(kind, *self.signature(), self.member, member)
        part_bytes = len(frame) if kind == calls.CALLS else self._part_bytes
        for each in calls.frames_of(header, stream, commit_index, frame, part_bytes):
            delay_us = self._rng.long_tailed(conditions.least_us, conditions.usual_us)
            delay_us += conditions.late_us * self._rng.strikes("reorder", conditions.reorder)
            at_s = self._arrivals_s[member] = max(now_s + delay_us / 1e6, self._arrivals_s.get(member, 0) + 2e-6)
            if (self.member, member) not in self._network.cut and not self._rng.strikes("drop", conditions.drop):
                peer._loop.call_later(at_s - now_s, partial(peer.on_call, header, calls.part_in(kind, split(each)[1])))
        return True


class SimProgressFile:
    """A `ProgressFile` whose writes take time, so that a crash can come first."""

    def __init__(self, loop: ProcessLoop, content: str) -> None:
        self._loop, self._content = loop, content

    def read(self) -> str:
        return self._content

    def write_now(self, content: str) -> None:
        self._content = content

    async def write(self, content: str) -> None:
        await self._loop.sleep(0.01)
        self._content = content


class JobFailed(Exception):
    """An injected failure of a job."""


class SimJobs(BaseJobs):
    """Runs a job as a task. Like a thread, it cannot be cancelled."""

    def __init__(self, runtime: Any, job: Job) -> None:
        super().__init__(runtime.settings)
        self._loop: ProcessLoop = runtime.loop
        self.attach(runtime)
        self._add(job, is_async=True)
        self._loop.spawn(partial(self._supervise, self._watch))
        self.wait = partial(self._wait, self._watch)

    async def _wait(self, watch: TenureWatch, condition: Callable[[], object], timeout: float | None = None) -> bool:
        for seconds in watch.sleeps(condition, timeout):
            woken = self._loop.event()
            with watch.woken_by(woken.set):
                await self._loop.wait(woken, seconds)
        return bool(condition())

    def _spawn(self, job: Job, watch: TenureWatch, lead: Lead) -> None:
        async def work() -> None:
            await self._run(job, watch, lead)
            self._finished(work)

        self._running[work] = job
        self._loop.spawn(work)

    async def _attempt(self, job: Job, lead: Lead) -> BaseException | None:
        try:
            await job(lead)
        except JobFailed as error:
            return error
        return None
