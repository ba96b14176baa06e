"""Hosts that run the shipped stack around a bare machine, and the faults that strike as the machine is chosen."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from quorate.actors.machine import store_beside
from quorate.actors.machine_stack import build_stack
from quorate.raft.config import Config
from quorate.raft.driver.ports import Observer, Restorer
from quorate.raft.driver.requests import TransferLeadership
from quorate.raft.driver.server import server_actor
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.session_commands import MACHINE
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.members.timekeeper import POLL_TIMEOUTS, ClockNote
from quorate.raft.membership import Configuration
from quorate.raft.messages import Heartbeat, HeartbeatEcho, Message, PreVoteRequest, TimeoutNow
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.disk import SimDisk
from quorate.transport_sim.world.network import Network, NetworkConditions
from quorate.transport_sim.world.programs import LATEST
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.runtime import SimActor, SimClock, SimTimer
from quorate.transport_sim.world.scheduler import Scheduler
from quorate.transport_sim.world.typed import SimNotes, SimWall

from .causes import check_last_entry, check_sent

TIMEOUT_US = 1_000_000  # the election timeout
WAIT_TIMEOUTS = 40
MAX_BATCHES = 1_000  # of one member within an election timeout
FAULTS = 3  # in a rough run


class UnwrappedHost:
    """A host, which is also its member's transport.

    Attributes:
        release, level: the machine's class, and the feature level of Quorate, with which it starts.
        can_add: whether that Quorate can add a machine to a store.
        may_stop: the error with which it is right to stop, if any.
        error: why it has stopped.
        has_asked: set whenever a `PreVoteRequest` of it arrives.
        had_agreed: whether it was a leader that `has_agreed` before its current batch.
        idle_ticks: how often its timer has fired since the cluster was last active.
    """

    release: type[Any]

    def __init__(self, id: str, cluster: UnwrappedCluster) -> None:
        self.id = id
        self.level = LATEST
        self.can_add = True
        self.may_stop: type[Exception] | tuple[type[Exception], ...] | None = None
        self.error: Exception | None = None
        self.has_asked = False
        self.had_agreed = False
        self.idle_ticks = 0
        self.actor: SimActor | None = None
        self.is_witness = id in cluster.first.witnesses
        self._cluster = cluster
        self._rng = rng = cluster.rng.fork(id)
        scheduler = cluster.scheduler
        self.disk = SimDisk(scheduler, rng.fork("disk"), DiskSpeed(), self.tell, lambda _: None, self.is_witness)
        self.clock = SimClock(scheduler, 0, 0)
        self.timer = SimTimer(scheduler, self.clock, self._ring)
        self.notes = SimNotes(rng.fork("notes"))
        self._wall = SimWall(scheduler, rng.fork("wall"))
        self._batches = 0
        self._counted_us = 0

    def __repr__(self) -> str:
        return f"{self.id} ({self.release.__name__})"

    @property
    def has_agreed(self) -> bool:
        """Whether it has applied the entry with which the members agree on their machine, which may be the store."""
        sessions = self.sessions.store_only if self.sessions.is_store_only else self.sessions
        return sessions is not None and bool(sessions.version.is_agreed)

    def restart(self) -> None:
        cluster = self._cluster
        self.kill()
        self.error = None
        config = cluster.config.replaced(feature_level=self.level)
        seed = self._rng.between(0, (1 << 30) - 1)
        self.node = node = Node(self.id, cluster.first, config, self.disk.load(), seed, self.clock.now_ms())
        self.machine: Any = None if self.is_witness else self.release()
        stack = build_stack(
            node, self.machine, SessionLimits(), new_store=self._new_store, wall=self._wall, notes=self.notes
        )
        self.sessions: Any = stack.sessions
        if stack.sessions is not None and cluster.compare_ms:
            stack.sessions.state.every_ms = cluster.compare_ms
        self.store: Any = stack.store
        self._replay = stack.replay
        behaviour = server_actor(
            node,
            self.clock,
            self.timer,
            self,
            self.disk,
            stack.top,
            Observer(),
            Restorer(),
            lambda: False,
            wall=self._wall,
        )
        self.actor = SimActor(
            behaviour, cluster.scheduler, behaviour.on_receive, lambda _: False, lambda: 0, self._end_batch, self._fail
        )
        self.disk.space.begin()
        self.actor.launch()

    def kill(self) -> None:
        actor = self.actor
        self.actor = None
        if actor is not None:
            actor.kill()
            self.disk.crash(loses_power=False)
            actor.abandon("the node crashed")

    def send(self, messages: Sequence[tuple[str, Message]]) -> None:
        for _, message in messages:
            check_sent(self.node, message)
        self._cluster.network.send(self.id, messages)

    def tell(self, message: object) -> None:
        if self.actor is not None:
            self.actor.put(message)

    def why_not_ready(self) -> str:
        return "" if self._replay is None else self._replay.why_not_ready()

    def _new_store(self, machine: Any) -> Any:
        store = store_beside(machine)
        return store if self.can_add or store is None else _EarlierStore(store)

    def _ring(self, tick: object) -> None:
        self.idle_ticks += 1
        self.tell(tick)

    def _end_batch(self) -> None:
        self._batches += 1
        if self._batches % MAX_BATCHES == 0:
            now_us = self._cluster.scheduler.now_us
            if now_us - self._counted_us < TIMEOUT_US:
                raise InvariantError("P1", f"{self} spins")
            self._counted_us = now_us
        self._cluster.after_batch(self)
        self.had_agreed = self.node.leading is not None and not self.is_witness and self.has_agreed

    def _fail(self, error: Exception) -> None:
        if type(error) is InvariantError:
            raise error
        if self.may_stop is None or not isinstance(error, self.may_stop):
            raise InvariantError("M15", f"{self} stops with {error!r}, although its machine fits") from error
        self._cluster.follow_commit(self)
        self.error = error
        self.actor = None
        self.disk.crash(loses_power=False)


class _EarlierStore:
    """Hides a store's class, so that a typed machine gets the plain sessions that it had in earlier releases."""

    def __init__(self, store: object) -> None:
        self._store = store

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


class UnwrappedCluster:
    """The hosts, with a time and a network of their own.

    Attributes:
        committed: each committed entry, with the feature level as of it.
        is_rough: whether messages are lost, and leaders are disturbed.
        active_us: when a member last appended an entry, or got a message that is not routine.
        compare_ms: replaces the minute after which members compare their states, unless it is 0.
    """

    def __init__(self, rng: RandomSource, members: int, has_witness: bool) -> None:
        ids = tuple(f"n{number}" for number in range(1, members + 1))
        self.rng = rng
        self.is_rough = rng.happens(0.4)
        self.first = Configuration(ids, witnesses=ids[-1:] if has_witness else ())
        self.config = Config(
            election_timeout_ms=TIMEOUT_US // 1000,
            heartbeat_interval_ms=TIMEOUT_US // 3000,
            snapshot_entries=rng.pick((6, 10_000, 10_000)),
            snapshot_tail_entries=rng.pick((1, 1000)),
        )
        self.scheduler = Scheduler()
        share = 0.03 if self.is_rough else 0.0
        self.network = Network(self.scheduler, rng, NetworkConditions(drop=share, duplicate=share), self._deliver)
        self.hosts = {id: UnwrappedHost(id, self) for id in ids}
        self.replicas = [host for host in self.hosts.values() if not host.is_witness]
        self.committed: list[tuple[Entry, int]] = []
        self.active_us = 0
        self.compare_ms = 0
        self._faults = FAULTS if self.is_rough else 0
        self._appended = (0, 0)  # the term and the index of the last entry
        self._polled_ms: dict[str, int] = {}  # the log time of the last question for each member's clock
        self._stalled_us = 0  # until when a transfer of the leadership stalls

    @property
    def running(self) -> list[UnwrappedHost]:
        return [host for host in self.replicas if host.actor is not None]

    def leader(self) -> UnwrappedHost | None:
        leaders = [host for host in self.running if host.node.leading is not None]
        return max(leaders, key=lambda host: host.node.term, default=None)

    def run(self, timeouts: float, done: Callable[[], bool] | None = None) -> None:
        self.scheduler.run_until(self.scheduler.now_us + int(timeouts * TIMEOUT_US), done)

    def expect(self, promise: str, problem: str, holds: Callable[[], object], timeouts: int = WAIT_TIMEOUTS) -> None:
        """Run until a condition holds."""
        until_us = self.scheduler.now_us + timeouts * TIMEOUT_US
        while not holds():
            if self.scheduler.now_us > until_us:
                raise InvariantError(promise, f"{problem} within {timeouts} election timeouts")
            self.run(0.1)

    def calm_down(self) -> None:
        self._faults = 0
        self.network.network_conditions = NetworkConditions()

    def follow_commit(self, host: UnwrappedHost) -> None:
        log = host.node.log
        for index in range(len(self.committed) + 1, log.commit_index + 1):
            self.committed.append((log.entry(index), log.configurations.at(index).feature_level))
            check_last_entry(self.committed)

    def after_batch(self, host: UnwrappedHost) -> None:
        self.follow_commit(host)
        log = host.node.log
        term, index = self._appended
        if (log.last_term, log.last_index) <= (term, index):
            return
        self._appended = log.last_term, log.last_index
        self._note_activity()
        self._check_agreements(host, index)
        if not (self._faults and self.rng.happens(0.4)):
            return
        if log.last_term > term:
            self._stall(host)
        elif any(names_machine(log.entry(each)) for each in range(index + 1, log.last_index + 1)):
            self._faults -= 1
            for victim in self.rng.pick(([host], [self.rng.pick(self.replicas)], self.replicas)):
                self.scheduler.after(self.rng.between(0, 3_000), self._crash, victim)

    def _note_activity(self) -> None:
        self.active_us = self.scheduler.now_us
        for host in self.replicas:
            host.idle_ticks = 0

    def _check_agreements(self, leader: UnwrappedHost, known: int) -> None:
        """Once the members have agreed on their machine, a new entry about it must change the version."""
        log = leader.node.log
        for entry in map(log.entry, range(max(known, log.applied_index) + 1, log.last_index + 1)):
            if names_machine(entry) and entry.data[1:5] == entry.data[5:9] and leader.had_agreed:
                raise InvariantError("M15", f"{leader} proposes the version that is in force")

    def _stall(self, leader: UnwrappedHost) -> None:
        """Have a leader refuse its own proposals, during a transfer that fails."""
        self._faults -= 1
        self._stalled_us = self.scheduler.now_us + 2 * TIMEOUT_US
        others = [host.id for host in self.replicas if host is not leader]
        leader.tell(TransferLeadership(self.rng.pick(others) if others else None, lambda *_: None))

    def _crash(self, host: UnwrappedHost) -> None:
        if host.actor is not None:
            host.restart()

    def _is_routine(self, receiver: str, message: Message) -> bool:
        """Whether a message belongs to a heartbeat, or to a poll of the clocks that is due."""
        if not isinstance(message, ClockNote) or message.wall_ms:
            return isinstance(message, Heartbeat | HeartbeatEcho | ClockNote)
        last_ms = self._polled_ms.get(receiver, 0)
        self._polled_ms[receiver] = message.asked_ms
        return message.asked_ms - last_ms >= POLL_TIMEOUTS * self.config.election_timeout_ms

    def _deliver(self, receiver: str, message: Message) -> bool:
        now_us = self.scheduler.now_us
        if not self._is_routine(receiver, message):
            self._note_activity()
            if type(message) is PreVoteRequest:
                self.hosts[message.sender].has_asked = True
        if type(message) is MachineNote and not message.asks and self._faults and self.rng.happens(0.3):
            self._stall(self.hosts[receiver])
        if type(message) is not TimeoutNow or now_us > self._stalled_us:
            self.hosts[receiver].tell(message)
        return self.hosts[receiver].actor is not None


def names_machine(entry: Entry) -> bool:
    """Whether an entry says which machine the cluster runs, and in which version."""
    return entry.kind == COMMAND and entry.data[:1] == bytes([MACHINE])
