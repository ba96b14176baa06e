"""Runs the shipped `NodeActor` on a simulated host, where the checker sees it like any other node."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from pykka import ActorRef
from pykka._envelope import Envelope

from quorate.actors.ports import Clock
from quorate.actors.runtime.gevent_actor import GeventInbox
from quorate.actors.runtime.loop import Stop
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.runner import Task
from quorate.actors.supervision.state_lock import StateLock
from quorate.raft.driver.actor import Tick
from quorate.raft.driver.requests import ChangeMembership, Propose, ProposeAll, Read, ReadAll, TransferLeadership
from quorate.raft.machines.session_commands import FIRST_CHOSEN, OPEN, open_as
from quorate.raft.members.tenure import Tenure
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.loop import SimLoop
from quorate.transport_sim.world.restorer import SimRestorer
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.runtime import SimActor, SimTimer
from quorate.transport_sim.world.slicer import SimSlicer


class SimRunner:
    """The `MemberRunner` of one process."""

    def __init__(
        self, cluster: Cluster, host: Host, loop: SimLoop, rng: RandomSource, operator: Operator | None
    ) -> None:
        self._cluster = cluster
        self._host = host
        self._loop = loop
        self._rng = rng
        self._operator = operator

    def inbox(self) -> GeventInbox:
        return _Inbox(self._host, self._rng, self._operator)

    def timer(self, mailbox: ActorRef[Any], clock: Clock, postpone: Callable[[], bool]) -> SimTimer:
        def fire(tick: object) -> None:
            if not postpone():
                mailbox.tell(tick)

        return self._host.new_timer(fire)

    def restorer(self, mailbox: ActorRef[Any], lock: StateLock) -> SimRestorer:
        return self._host.new_restorer()

    def slicer(self) -> SimSlicer:
        return self._host.new_slicer()

    def lateness(self, node: object) -> Callable[[], bool]:
        return self._host.is_late

    def start(self, node: NodeActor, tasks: Iterable[Task]) -> Stop:
        actor = _MemberActor(self._cluster, self._host, self._loop, node)
        stops = [self._loop.spawn(task) for task in tasks]
        self._host.run(actor, node.parts.stack)

        def stop_tasks() -> None:
            for stop in stops:
                stop()

        return stop_tasks


class _MemberActor(SimActor):
    """Takes the place of a `NodeActor`'s greenlet. The checks of a batch run before the member's parts react to it."""

    def __init__(self, cluster: Cluster, host: Host, loop: SimLoop, node: NodeActor) -> None:
        inbox = node.actor_inbox
        assert isinstance(inbox, _Inbox)
        parts = node.parts
        super().__init__(
            parts.behaviour,
            cluster.scheduler,
            lambda message: cluster.world.audit.handle(host, message, node.on_receive),
            inbox.may_wait,
            host.turn_delay_us,
            self._end_batch,
            host.node_failed,
        )
        self._cluster = cluster
        self._host = host
        self._loop = loop
        self._node = node
        self._inbox = inbox
        self._has_started = False
        cluster.tenures.follow(host, parts.behaviour.node, parts.tenures)
        node.update_tenure = partial(self._update_tenure, node.update_tenure)  # type: ignore[method-assign]

    def abandon(self, reason: str) -> None:
        if not self._node.actor_stopped.is_set():
            self._loop.call_now(self._node.crash)

    def _begin(self) -> None:
        self._inbox.connect(self)
        self._loop.call_now(self._node.on_start)

    def _turn(self) -> None:
        self._loop.call_now(super()._turn)

    def _end_batch(self) -> None:
        host = self._host
        host.turn_ended()
        if host.actor is self and self._has_started and self._cluster.world.has_clients:
            self._node.after_batch()
            self._cluster.tenures.check(host)
        self._has_started = True
        if host.actor is self and self._inbox.is_stopping:
            host.disk.finish()
            self._node.actor_stopped.set()
            self._node.on_stop()
            host.kill_node(loses_power=False, is_clean=True)

    def _stop_with(self, error: Exception) -> None:
        self.kill()
        self._node.actor_stopped.set()
        traceback = error.__traceback__
        # With its traceback, the node's answers would name source files, and a run would depend on where they are.
        self._loop.call_now(self._node.on_failure, type(error), error.with_traceback(None), traceback)
        self._failed(error.with_traceback(traceback))

    def _update_tenure(self, update: Callable[[bool], Tenure | None], has_jobs: bool) -> Tenure | None:
        if self._host.actor is not self or not self._cluster.world.has_clients:
            return update(has_jobs)
        return self._cluster.tenures.check(self._host, has_jobs, partial(update, has_jobs))


class _Inbox(GeventInbox):
    """A node's mailbox. Requests go through the host, which audits their answers as it does for any client.

    Attributes:
        is_stopping: whether the node has been asked to stop.
    """

    def __init__(self, host: Host, rng: RandomSource, operator: Operator | None) -> None:
        super().__init__()
        self.is_stopping = False
        self._host = host
        self._rng = rng
        self._operator = operator
        self._actor: SimActor | None = None

    def connect(self, actor: SimActor) -> None:
        """Deliver to the host from now on, beginning with what has arrived before the start."""
        self._actor = actor
        while self.items:
            self.put(self.items.popleft())

    def put_all(self, messages: Iterable[Any]) -> None:
        for message in messages:
            self.put(message)

    def put(self, item: Any, /) -> None:
        if self._actor is None:
            self.items.append(item)
        elif self._actor is self._host.actor:
            self._deliver(item)

    def _deliver(self, message: Any) -> None:
        host = self._host
        if isinstance(message, Envelope):  # only `stop` needs one
            self.is_stopping = True
            host.tell(Tick())
        elif isinstance(message, ChangeMembership) and self._operator is not None:
            self._operator.ask(host, message.changes, message.reply)
        elif isinstance(message, ChangeMembership):
            host.change(message.changes, message.reply)
        elif isinstance(message, TransferLeadership):
            host.transfer(message.target, message.reply)
        elif isinstance(message, Propose):
            # The client port draws session ids from the operating system, which no seed could repeat.
            seeded = open_as(FIRST_CHOSEN + self._rng.between(0, 1 << 50))
            host.propose(seeded if message.data[0] == OPEN else message.data, message.reply)
        elif isinstance(message, Read):
            host.read(message.consistency, message.reply, message.query)
        elif isinstance(message, ProposeAll):
            for index, command in enumerate(message.commands):
                host.propose(command, partial(_reply, message, index))
        elif isinstance(message, ReadAll):
            for index, query in enumerate(message.queries):
                host.read(message.consistency, partial(_reply, message, index), query)
        else:
            host.tell(message)


def _reply(batch: Any, index: int, error: Exception | None, result: object) -> None:
    encode = getattr(batch, "encode", lambda result: result)
    batch.reply(error, None if error else [encode(result)], index, index + 1)
