"""A small, quiet cluster for drills, with requests that keep their times.

Many promises name a time or an amount of work: a snapshot follows half a second after the last write, or one capture
serves all backups. Amid random faults, a check of these would need the product's own rules to tell an excuse from a
bug. In a drill nothing else happens, so it can hold a member to the contract's figures, in true time.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from quorate.actors.log import MUTED
from quorate.raft.changes import Change
from quorate.raft.config import Config
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults import partitions
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.cluster_setting import Setting
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.machine import addressed
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.rng import RandomSource

from .journal import encoded
from .server import Server

TIMEOUT_MS = 1000
HEARTBEAT_MS = 330
PROMPT_MS = 40  # enough for several round trips and a snapshot, but not for the next heartbeat to come to the rescue
LATENCY_US = 100
START_MS = 30 * TIMEOUT_MS
NOTICED_MS = TIMEOUT_MS + HEARTBEAT_MS + PROMPT_MS  # a leader looks at its timeouts once a heartbeat


class Call:
    """The callback of a request, which keeps the answer and how long it took."""

    def __init__(self, drill: Drill) -> None:
        self.is_answered = False
        self.error: Exception | None = None
        self.result: Any = None
        self.took_ms = 0
        self._drill = drill
        self._asked_ms = drill.now_ms

    def __call__(self, error: Exception | None, result: object) -> None:
        self._drill.require(not self.is_answered, "C2", f"a request is answered again, with {error!r}")
        self.is_answered = True
        self.error = error
        self.result = result
        self.took_ms = self._drill.now_ms - self._asked_ms


class Drill:
    """A cluster on a fast network and fast disks, under all the usual checks. `settings` are those of `Config`."""

    def __init__(self, seed: int, nodes: int = 1, machine: Any = None, **settings: int) -> None:
        ids = tuple(f"d{number}" for number in range(1, nodes + 1))
        self.rng = rng = RandomSource(seed).fork("drill")
        self.config = Config(election_timeout_ms=TIMEOUT_MS, heartbeat_interval_ms=HEARTBEAT_MS, **settings)
        conditions = NetworkConditions(usual_us=LATENCY_US)
        speed = DiskSpeed(usual_us=LATENCY_US)
        application = Application(machine)
        setting = Setting(ids, Configuration(ids), (), self.config, SessionLimits(), conditions, speed)
        setting.application = application
        self.is_typed = hasattr(application.example, "_typed")
        self.cluster = Cluster(rng, setting)
        self.servers = [Server(self.cluster, host) for host in self.cluster.hosts]
        self._commands = 0

    def __enter__(self) -> Drill:
        self._muted = MUTED.set(True)
        return self

    def __exit__(self, *_: object) -> None:
        MUTED.reset(self._muted)
        self.cluster.close()

    @property
    def now_ms(self) -> int:
        return self.cluster.scheduler.now_us // 1000

    @property
    def leader(self) -> Server:
        for server in self.servers:
            if server.host is self.cluster.leader():
                return server
        raise InvariantError("P2", "the cluster has lost its leader without a reason")

    @property
    def followers(self) -> list[Server]:
        return [server for server in self.servers if server is not self.leader]

    def require(self, holds: object, promise: str, complaint: str) -> None:
        if not holds:
            raise InvariantError(promise, complaint)

    def run(self, milliseconds: int, done: Callable[[], bool] | None = None) -> bool:
        scheduler = self.cluster.scheduler
        return scheduler.run_until(scheduler.now_us + 1000 * milliseconds, done)

    def expect(self, done: Callable[[], bool], promise: str, what: str, within_ms: int = PROMPT_MS) -> None:
        """Run until `done()`."""
        self.require(done() or self.run(within_ms, done), promise, f"{what} takes more than {within_ms} ms")

    def answered(self, calls: Sequence[Call], promise: str, what: str, within_ms: int = PROMPT_MS) -> None:
        """Run until these requests have an answer."""
        self.expect(lambda: all(call.is_answered for call in reversed(calls)), promise, what, within_ms)

    def succeeded(self, calls: Sequence[Call], promise: str, what: str, within_ms: int = PROMPT_MS) -> None:
        self.answered(calls, promise, what, within_ms)
        for call in calls:
            self.require(call.error is None, promise, f"{what} fails with {call.error!r}")

    def refused(self, calls: Sequence[Call], kind: type, promise: str, what: str, within_ms: int = PROMPT_MS) -> None:
        self.answered(calls, promise, f"refusing {what}", within_ms)
        for call in calls:
            self.require(isinstance(call.error, kind), promise, f"{what} gets {call.error!r}, not {kind.__name__}")

    def start(self) -> None:
        """Start the members that are down, and run until the cluster has nothing left to do."""
        for host in self.cluster.hosts:
            if host.actor is None:
                host.start()
        self.expect(self.is_level, "E4", "a start", START_MS)
        self.run(PROMPT_MS)
        self.expect(self.is_level, "E4", "a start", START_MS)

    def bootstrap(self) -> None:
        """Like `start`, with a write as soon as there is a leader, which must wait for the cluster's feature level."""
        self.cluster.start()
        self.expect(lambda: self.cluster.leader() is not None, "E4", "a start", START_MS)
        command = self.command()
        self.succeeded([self.propose(command)], "M10", "the first write", TIMEOUT_MS)
        log = self.leader.host.node.log
        (index,) = (index for index in range(1, log.last_index + 1) if log.entry(index).data == plain(command))
        level = log.configurations.at(index).feature_level
        self.require(level == self.config.feature_level, "M10", f"the first write is logged at feature level {level}")
        self.start()

    def is_level(self) -> bool:
        """Whether all members have applied the leader's log, and that names the code of a typed machine."""
        leader = self.cluster.leader()
        if leader is None or (leader.replay is not None and not leader.replay.typed.release.code):
            return False
        return all(host.node.log.readable_index == leader.node.log.last_index for host in self.cluster.hosts)

    def command(self, payload: bytes | None = None, size_bytes: int = 0) -> bytes:
        """Return a new command for the machine, without its session's header."""
        self._commands += 1
        name = f"drill-{self._commands}".ljust(size_bytes, "_")
        payload = payload or (encoded("write") if self.is_typed else None)
        return name.encode() if payload is None else addressed(name, payload)

    def propose(self, command: bytes | None = None) -> Call:
        call = Call(self)
        self.leader.host.propose(plain(command or self.command()), call)
        return call

    def write(self, command: bytes | None = None) -> None:
        """Have a command applied, which must wait for nothing but the leader's previous call."""
        self.succeeded([self.propose(command)], "O3", "a write", PROMPT_MS + self.leader.call_ms)

    def ask(self, server: Server, kind: Callable[..., object], *arguments: object) -> Call:
        """Send a request whose last argument is its callback."""
        call = Call(self)
        server.host.tell(kind(*arguments, call))
        return call

    def change(self, server: Server, part: str, priority: int | None = None) -> Call:
        """Ask the leader to give a member this part."""
        call = Call(self)
        change = Change(server.host.id, part, incarnation=server.host.disk.incarnation, priority=priority)
        self.leader.host.change([change], call)
        return call

    def transfer(self, target: Server) -> Call:
        call = Call(self)
        self.leader.host.transfer(target.host.id, call)
        return call

    def isolate(self, server: Server) -> None:
        others = [each.host.id for each in self.servers if each is not server]
        self.cluster.network.cut = partitions.between([server.host.id], others)

    def rest(self) -> None:
        """Check that members with nothing to do wake only for heartbeats, and for a timer now and then."""
        self.run(PROMPT_MS)
        has_limits = self.leader.sessions.amendment(self.config.feature_level) is None
        self.require(has_limits, "C5", "the leader has not put its session limits in force")
        rounds = 6
        before = [server.batches for server in self.servers]
        self.run(rounds * HEARTBEAT_MS)
        for server, earlier in zip(self.servers, before, strict=True):
            batches = server.batches - earlier
            limit = rounds * (6 if self.is_typed else 2)  # which still compares and saves its last changes
            self.require(batches <= limit, "O3", f"{server.host.id} wakes {batches} times in {rounds} idle heartbeats")
