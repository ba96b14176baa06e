"""Scripted runs: a real cluster in virtual time, with all checks. Only the scripted faults occur.

    with Scenario(nodes=3, seed=7, lease_promise_ms=1000) as cluster:
        cluster.elect("n1")
        cluster.isolate("n1")
        cluster.run_until(lambda: cluster.leader() != "n1")
        cluster.expect_success(cluster.propose())

At the end of the block all faults are healed: the cluster must recover, and every invariant must hold. A run is a pure
function of its script. If an expectation fails, the error lists the events so far.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from types import TracebackType
from typing import Any

from quorate.actors.storage.policy import SyncPolicy
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.config import Config
from quorate.raft.driver.requests import LINEARIZABLE, STALE
from quorate.raft.entries import CONFIGURATION
from quorate.raft.errors import ProposalRefused
from quorate.raft.features import BASE_LEVEL
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.session_table import APPLIED, Reply, SessionLimits
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.raft.node import Node
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults.injector import RECONNECT_US
from quorate.transport_sim.recovery import Recovery
from quorate.transport_sim.workloads.hostile_client import Readings
from quorate.transport_sim.world.agreement import Answer
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.cluster_setting import MODEL, Setting
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import addressed
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.places import initial_address
from quorate.transport_sim.world.rng import RandomSource
from tests.support.traffic import Rule, Traffic

TIMEOUTS = 20
"""Default timeout of a script's conditions, in election timeouts."""

MAX_LISTED_EVENTS = 40
"""Maximum number of past events that an error lists."""


class ScenarioError(AssertionError):
    """A `Scenario` expectation was not met."""


class PendingRequest:
    """A request made by a `Scenario`, described by `what`. Once `settled`, it has an `error` or a `result`."""

    def __init__(self, what: str) -> None:
        self.what = what
        self.settled = False
        self.error: Exception | None = None
        self.result: object = None

    @property
    def succeeded(self) -> bool:
        """Whether the request completed without an error."""
        return self.settled and self.error is None

    def settle(self, error: Exception | None, result: object) -> None:
        self.settled = True
        self.error = error
        self.result = result

    def __repr__(self) -> str:
        return f"{self.what}: {self.error or self.result!r}" if self.settled else f"{self.what}: no answer yet"


class Scenario:
    """A simulated cluster that a test script controls step by step.

    Args:
        nodes: the number of initial members: n1, n2, …
        spares: the number of spare hosts, numbered after the members.
        witnesses: the hosts that start as witnesses.
        seed: seeds the timeouts and latencies, which the script does not control.
        priorities: the election priority of each initial member; the default is 0.
        drifts_ppm: clock drift by host, in parts per million; positive runs fast.
        reserve_bytes: log space that every disk preallocates.
        programs: the feature level of each host's initial release; None to run the current release everywhere.
        sync: when the disks sync entries, see `SyncPolicy`.
        storage: one of `host.STORAGES`.
        wanted_limits: the session limits that some hosts propose when they lead.
        may_move: whether hosts may restart at another address, see `move`.
        compare_ms: the interval between state comparisons; 0 to compare by entry count only.
        machine: creates the state machine, see `Application`; None for a built-in, versioned machine that only records
            commands.
        sets_up: whether leaders propose the machine's setup commands, such as the default quota of `KeyValue`.
        settings: overrides for `Config`.

    Attributes:
        traffic: counts every message sent.
        story: the events so far, one line each.
        acknowledged: the commands that succeeded, each with its result.
        refused: the commands that certainly had no effect.
    """

    def __init__(
        self,
        nodes: int = 3,
        spares: int = 0,
        witnesses: Sequence[str] = (),
        seed: int = 1,
        priorities: Mapping[str, int] | None = None,
        drifts_ppm: Mapping[str, int] | None = None,
        reserve_bytes: int = 1 << 26,
        programs: Mapping[str, int] | None = None,
        sync: str = "always",
        storage: str = MODEL,
        wanted_limits: Mapping[str, SessionLimits] | None = None,
        may_move: bool = False,
        machine: Callable[[], Any] | Sequence[Callable[[], Any]] | Application | None = None,
        compare_ms: int = 0,
        sets_up: bool = False,
        **settings: int,
    ) -> None:
        ids = [f"n{number}" for number in range(1, nodes + spares + 1)]
        first = tuple(ids[:nodes])
        policy = SyncPolicy.parse(sync)
        setting = Setting(
            ids=ids,
            configuration=Configuration(
                first,
                witnesses=tuple(id for id in witnesses if id in first),
                priorities=dict(priorities or {}),
                addresses={id: initial_address(id) for id in first if may_move},
            ),
            witnesses=witnesses,
            config=Config(**{"may_lose_acknowledged": int(policy.may_lose_acknowledged), **settings}),
            limits=SessionLimits(),
            wanted_limits=wanted_limits or {},
            network_conditions=NetworkConditions(),
            disk_speed=DiskSpeed(hasty=0.0),
            policy=policy,
            drifts_ppm=drifts_ppm or {},
            reserve_bytes=reserve_bytes,
            programs={id: programs.get(id, BASE_LEVEL) for id in ids} if programs else {},
            storage=storage,
            may_move=may_move,
            compare_ms=compare_ms,
            application=machine if isinstance(machine, Application) else Application(machine, sets_up=sets_up),
        )
        self.story: list[str] = []
        self._cluster = Cluster(RandomSource(seed), setting)
        self._cluster.role_changed = lambda host, role: self._log_event(f"{host.id} is {role} of term {host.node.term}")
        self.traffic = Traffic(self._cluster.network)
        self._gone: set[str] = set()
        self.acknowledged: list[tuple[bytes, object]] = []
        self.refused: list[bytes] = []
        self._readings = Readings(lambda: self._acknowledged_position, self._cluster.record)
        self._acknowledged_position = 0
        self._proposed = 0
        self._recovered = False
        for host in self._cluster.hosts:
            host.disk.takes_all = True
        self._cluster.start()

    def __enter__(self) -> Scenario:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            if error is None and not self._recovered:
                self.recover()
        except InvariantError as broken:
            self._annotate(broken)
            raise
        finally:
            self._cluster.close()
        if isinstance(error, InvariantError):
            self._annotate(error)

    # State

    @property
    def hosts(self) -> Sequence[Host]:
        return self._cluster.hosts

    @property
    def now_ms(self) -> int:
        """Virtual time since the start."""
        return self._cluster.scheduler.now_us // 1000

    @property
    def delivered(self) -> int:
        """Number of messages delivered so far."""
        return self._cluster.network.delivered

    @property
    def election_timeout_ms(self) -> int:
        """The election timeout of every node."""
        return self._cluster.setting.config.election_timeout_ms

    @property
    def elections(self) -> int:
        """Number of leaders elected so far."""
        return self._cluster.checker.elections

    @property
    def faults(self) -> Counter[str]:
        """The number of faults injected so far, by kind."""
        return self._cluster.faults

    def host(self, id: str) -> Host:
        return self._cluster.host(id)

    def node(self, id: str) -> Node:
        """Return a host's running node, or the last one that ran."""
        return self.host(id).node

    def runs(self, id: str) -> bool:
        """Whether the host's node is running."""
        return self.host(id).actor is not None

    def leader(self) -> str | None:
        """Return the leader of the highest term, or None."""
        leader = self._cluster.leader()
        return None if leader is None else leader.id

    def configuration(self) -> Configuration:
        """Return the leader's current configuration."""
        return self._leading().node.configuration

    def degraded(self) -> bool:
        """Whether the leader is in degraded mode, in which a witness gets the whole log (contract M8)."""
        role = self._leading().node.leading
        assert role is not None
        return role.witness_mode.degraded

    def configurations(self, id: str) -> list[Configuration]:
        """Return every configuration in a node's log, in order; the log must not have been compacted."""
        log = self.node(id).log
        entries = [log.entry(index) for index in range(1, log.last_index + 1)]
        return [Configuration.decode(entry.data) for entry in entries if entry.kind == CONFIGURATION]

    def digest(self) -> str:
        """Return the digest of all events. Call it once, at the end."""
        return self._cluster.final_digest()

    def _leading(self) -> Host:
        leader = self._cluster.leader()
        if leader is None:
            raise self._failure("there is no leader")
        return leader

    # Time

    def run(self, milliseconds: float) -> None:
        """Advance virtual time."""
        scheduler = self._cluster.scheduler
        scheduler.run_until(scheduler.now_us + int(milliseconds * 1000))

    def run_until(self, condition: Callable[[], bool], timeout_ms: int | None = None, what: str = "") -> None:
        """Run until the condition holds; fail after the timeout."""
        if not self.runs_into(condition, timeout_ms):
            raise self._failure(f"timed out waiting for {what or 'a condition in the script'}")

    def runs_into(self, condition: Callable[[], bool], timeout_ms: int | None = None) -> bool:
        """Run until the condition holds or the timeout expires; return whether it holds."""
        if condition():
            return True
        timeout_ms = TIMEOUTS * self.election_timeout_ms if timeout_ms is None else timeout_ms
        scheduler = self._cluster.scheduler
        return scheduler.run_until(scheduler.now_us + timeout_ms * 1000, condition)

    def run_deliveries(self, count: int) -> None:
        """Run until this many more messages were delivered and handled."""
        goal = self.delivered + count
        self.run_until(lambda: self.delivered >= goal, what=f"the arrival of {count} messages")

    def run_events(self, count: int) -> None:
        """Run this many events: message deliveries, completed writes and timers."""
        goal = self._cluster.scheduler.events + count
        self.run_until(lambda: self._cluster.scheduler.events >= goal, what=f"{count} events")

    # Faults

    def crash(self, *ids: str) -> None:
        """Cut the hosts' power; unsynced data is lost."""
        for id in ids:
            self._log_event(f"{id} crashes")
            self.host(id).crash()

    def kill(self, *ids: str) -> None:
        """Kill node processes. The hosts keep running, so data that reached the operating system survives.

        The other members notice quickly, because their connections are refused (contract E13).
        """
        for id in ids:
            self._log_event(f"{id} is killed")
            self.host(id).crash(loses_power=False)
            self._cluster.scheduler.after(RECONNECT_US, self._refuse, id)

    def _refuse(self, id: str) -> None:
        """Report a refused connection to the members that can reach a host."""
        if not self.runs(id):
            for host in self.hosts:
                if (host.id, id) not in self._cluster.network.cut:
                    host.report_peer_down(id)

    def restart(self, *ids: str) -> None:
        """Start nodes from the data on their disks; running ones crash first."""
        for id in ids:
            if self.runs(id):
                self.crash(id)
            self._log_event(f"{id} starts")
            self.host(id).start()

    def move(self, *ids: str, swap: bool = False) -> None:
        """Restart hosts with their disks at new addresses; with `swap`, each takes the next host's address.

        The moved hosts learn all current addresses. The others are not informed.
        """
        places = self._cluster.network.places
        assert places is not None, "machines may move only with may_move=True"
        for id in ids:
            self.crash(id)
        places.move([self.host(id) for id in ids], swap)
        self._log_event(f"{', '.join(ids)} move")
        self.restart(*ids)

    def upgrade(self, *ids: str, level: int | None = None) -> None:
        """Restart nodes with the next release, or with one that supports the given feature level."""
        for id in ids:
            self._cluster.programs.upgrade(id, level)
            self._log_event(f"{id} gets a newer program")
            self.restart(id)

    def lose(self, *ids: str) -> None:
        """Lose hosts permanently, with their disks."""
        for id in ids:
            self.lose_disk(id)
            self._gone.add(id)

    def lose_disk(self, id: str, joins: bool = True, witness: bool | None = None) -> None:
        """Crash a host and replace its disk; see `Host.lose_disk`."""
        self.crash(id)
        self._log_event(f"{id} gets a new disk")
        self.host(id).lose_disk(joins, witness)

    def pause(self, id: str, milliseconds: int) -> None:
        """Suspend a node; its clock keeps running."""
        self._log_event(f"{id} pauses for {milliseconds} ms")
        self.host(id).pause(milliseconds * 1000)

    def stall_disk(self, id: str, milliseconds: int) -> None:
        """Stall a disk: it completes no operation that is started during the stall."""
        self._log_event(f"the disk of {id} stalls for {milliseconds} ms")
        self.host(id).disk.stall(milliseconds * 1000)

    def slow_restores(self, id: str, milliseconds: int) -> None:
        """From now on, restoring this member's state machine takes this long; the member keeps running meanwhile."""
        self.host(id).restoring_us = milliseconds * 1000

    def fail_snapshots(self, id: str, probability: float = 1.0) -> None:
        """Make this member's snapshots raise with this probability; 0 repairs them."""
        self.host(id).failing_snapshots = probability

    def slow_snapshots(self, id: str, milliseconds: int) -> None:
        """From now on, this member's snapshots take this long, and stall it unless its machine is typed."""
        self.host(id).snapshot_us = milliseconds * 1000

    def fill_disk(self, id: str) -> None:
        """Fill a disk; only space that is already reserved remains."""
        self._log_event(f"the disk of {id} is full")
        self.host(id).disk.space.fill()

    def make_space(self, id: str) -> None:
        """Free space on a full disk."""
        self._log_event(f"the disk of {id} has space again")
        self.host(id).disk.make_space()

    def slow_disk(self, id: str, milliseconds: float) -> None:
        """From now on, every write to this disk takes at least this long."""
        self.host(id).disk.speed = DiskSpeed(least_us=int(milliseconds * 1000), hasty=0.0)

    def cut(self, *links: tuple[str, str]) -> None:
        """Cut links, each from a sender to a receiver, in addition to those already cut."""
        self._log_event(f"cut: {', '.join(f'{sender} to {receiver}' for sender, receiver in links)}")
        self._cluster.network.cut = self._cluster.network.cut.union(links)

    def isolate(self, *ids: str) -> None:
        """Partition these members from all others."""
        others = [host.id for host in self._cluster.hosts if host.id not in ids]
        self.cut(*[link for id in ids for other in others for link in ((id, other), (other, id))])

    def heal(self) -> None:
        """Repair every link."""
        self._log_event("all links are repaired")
        self._cluster.network.heal()

    def hold(
        self,
        *kinds: type[Message],
        sender: str | None = None,
        receiver: str | None = None,
        matches: Callable[[Message], bool] | None = None,
    ) -> Rule:
        """Hold matching messages back until `release`; see `Rule`."""
        return self.traffic.add(Rule(kinds, sender, receiver, matches, holds=True))

    def drop(
        self,
        *kinds: type[Message],
        sender: str | None = None,
        receiver: str | None = None,
        matches: Callable[[Message], bool] | None = None,
    ) -> Rule:
        """Drop matching messages until `release`; see `Rule`."""
        return self.traffic.add(Rule(kinds, sender, receiver, matches, holds=False))

    def release(self, rule: Rule) -> None:
        """End a `hold` or `drop` rule, and deliver any held messages now."""
        self._log_event(f"{len(rule.taken) if rule.holds else 'no'} held messages are released")
        self.traffic.end(rule)

    # Elections

    def elect(self, id: str | None = None, without: Sequence[str] = ()) -> str:
        """Run until all members follow one leader, then transfer leadership to `id` if given; return the leader.

        Args:
            id: the required leader.
            without: running members that need not follow the leader.
        """
        self.run_until(lambda: self._leads_all(without), what="a leader that all members follow")
        elected = self._leading().id
        if id is None or elected == id:
            return elected
        self.expect_success(self.transfer(id))
        self.run_until(lambda: self.leader() == id and self._leads_all(without), what=f"the leadership of {id}")
        return id

    def _leads_all(self, without: Sequence[str] = ()) -> bool:
        leader = self._cluster.leader()
        if leader is None:
            return False
        node = leader.node
        last_index = node.log.last_index
        return all(
            host.node.term == node.term and host.node.log.applied_index == last_index
            for host in (self.host(id) for id in node.configuration.members if id not in without)
            if host.actor is not None
        )

    # Requests

    def propose(self, at: str | None = None, size: int = 0, payload: bytes | None = None) -> PendingRequest:
        """Propose a unique command to the leader, or to the member `at`. The state machine applies its `payload`."""
        host = self._at(at)
        self._proposed += 1
        command = b"command %d" % self._proposed + b"." * size
        if payload is not None:
            command = addressed(f"script-{self._proposed}", payload)
        outcome = PendingRequest(f"command {self._proposed} at {host.id}")

        def reply(error: Exception | None, result: object) -> None:
            self._cluster.record(command, error, result)
            if isinstance(error, ProposalRefused):
                self.refused.append(command)
            elif error is None:
                value = result.value if isinstance(result, Reply) and result.outcome == APPLIED else None
                position = value.position if payload is not None and isinstance(value, Answer) else value
                if not isinstance(position, int):
                    raise InvariantError("S5", f"{command!r} got {result!r}, the result of another entry")
                self.acknowledged.append((command, position))
                self._acknowledged_position = max(self._acknowledged_position, position)
            outcome.settle(error, result)

        return self._asked(outcome, host.propose(plain(command), reply))

    def read(self, at: str | None = None, consistency: str = LINEARIZABLE) -> PendingRequest:
        """Read the number of applied commands from the cluster; a stale result raises an invariant violation."""
        host = self._at(at)
        outcome = PendingRequest(f"a {consistency} read at {host.id}")
        if consistency == STALE:
            return self._asked(outcome, host.read(STALE, outcome.settle))
        return self._asked(outcome, self._readings.read(host, consistency, outcome.settle))

    def transfer(self, to: str | None = None, at: str | None = None) -> PendingRequest:
        """Ask the leader to transfer leadership."""
        host = self._at(at)
        outcome = PendingRequest(f"the transfer from {host.id} to {to or 'any member'}")
        self._log_event(f"{host.id} is asked to transfer leadership to {to or 'any member'}")
        return self._asked(outcome, host.transfer(to, outcome.settle))

    def change(self, *changes: Change, at: str | None = None) -> PendingRequest:
        """Ask the leader to change the membership; joining hosts are started first."""
        host = self._at(at)
        for change in changes:
            if change.part != REMOVED and not self.runs(change.member):
                self.restart(change.member)
        outcome = PendingRequest(f"the change {list(changes)!r}")
        self._log_event(f"{host.id} is asked for {list(changes)!r}")
        return self._asked(outcome, host.change(list(changes), outcome.settle))

    def joining(self, id: str, part: str = VOTER) -> Change:
        """Return the change that adds a host, with the incarnation stored on the host's disk."""
        host = self.host(id)
        return Change(id, part, host.address, host.disk.incarnation, host.is_witness)

    def add(self, *ids: str) -> PendingRequest:
        """Add voters."""
        return self.change(*[self.joining(id) for id in ids])

    def add_learner(self, id: str) -> PendingRequest:
        """Add a learner."""
        return self.change(self.joining(id, LEARNER))

    def promote(self, *ids: str) -> PendingRequest:
        """Turn learners into voters."""
        return self.change(*[Change(id, VOTER) for id in ids])

    def demote(self, *ids: str) -> PendingRequest:
        """Turn voters into learners."""
        return self.change(*[Change(id, LEARNER) for id in ids])

    def remove(self, *ids: str) -> PendingRequest:
        """Remove members."""
        return self.change(*[Change(id, REMOVED) for id in ids])

    def replace(self, old: Sequence[str], new: Sequence[str]) -> PendingRequest:
        """Replace some voters with others in one change."""
        return self.change(*[self.joining(id) for id in new], *[Change(id, REMOVED) for id in old])

    def _at(self, at: str | None) -> Host:
        return self._leading() if at is None else self.host(at)

    def _asked(self, outcome: PendingRequest, runs: bool) -> PendingRequest:
        if not runs:
            raise self._failure(f"{outcome.what}: the target node is not running")
        return outcome

    # Expectations

    def expect_settled(self, *outcomes: PendingRequest) -> None:
        """Run until all requests have completed."""
        self.run_until(lambda: all(outcome.settled for outcome in outcomes), what=f"an answer to each of {outcomes!r}")

    def expect_success(self, *outcomes: PendingRequest) -> None:
        """Run until all requests have completed; fail if any of them failed."""
        self.expect_settled(*outcomes)
        for outcome in outcomes:
            if outcome.error is not None:
                raise self._failure(f"{outcome!r}")

    def expect_error(self, outcome: PendingRequest, kind: type[Exception]) -> Exception:
        """Run until the request fails with an error of this type; return the error."""
        self.expect_settled(outcome)
        if not isinstance(outcome.error, kind):
            raise self._failure(f"{outcome!r}; expected {kind.__name__}")
        return outcome.error

    def expect_leader(self, *ids: str) -> str:
        """Run until one of these members is the leader and all running members follow it; return its id."""
        self.run_until(lambda: self.leader() in ids and self._leads_all(), what=f"the leadership of {' or '.join(ids)}")
        return self._leading().id

    # Teardown

    def abandon(self) -> None:
        """End the script without healing, for a cluster that cannot recover by itself."""
        self._recovered = True

    def recover(self, without: Sequence[str] = ()) -> None:
        """Heal everything except lost hosts; raise `InvariantError` unless the cluster recovers and all checks pass.

        The members in `without` need not run or recover.
        """
        self._recovered = True
        self.heal()
        self.traffic.end_all()
        gone = self._gone.union(without)
        for host in self._cluster.hosts:
            host.disk.make_space()
            if host.id not in gone and host.starts and host.actor is None:
                self.restart(host.id)
        recovery = Recovery(self._cluster, gone)
        recovery.elect()
        recovery.commit()
        recovery.answer()
        recovery.raise_level()
        recovery.converge()
        recovery.check_outcomes([self])
        if not self.runs_into(lambda: not self._readings.unanswered):
            raise InvariantError("L1", f"a read at {self._readings.unanswered} was never answered")

    # Event log

    def _log_event(self, event: str) -> None:
        self.story.append(f"{self._cluster.scheduler.now_us / 1000:10.3f} ms  {event}")

    def _failure(self, what: str) -> ScenarioError:
        self._log_event(what)
        return ScenarioError("\n".join([what, *self.story[-MAX_LISTED_EVENTS:]]))

    def _annotate(self, error: InvariantError) -> None:
        error.add_note("\n".join(self.story[-MAX_LISTED_EVENTS:]))
