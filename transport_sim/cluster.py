"""A simulated cluster: hosts that run real nodes, a network between them, and the checker.

A cluster is passive: a random run (`simulation.py`) or a test's script drives it.
"""

from __future__ import annotations

import hashlib
import marshal
from collections.abc import Callable
from functools import cache
from operator import attrgetter
from typing import Any, NoReturn, cast

from quorate.actors.supervision.leadership import Leadership
from quorate.raft.errors import StateDiffers
from quorate.raft.leader import Leader
from quorate.raft.messages import Message
from quorate.transport_sim.checks.audit import Audit
from quorate.transport_sim.checks.clusters import ChainsOfClusters, Checks, ChecksByCluster
from quorate.transport_sim.checks.committed import NOTHING, InheritedState
from quorate.transport_sim.checks.conditions import Conditions
from quorate.transport_sim.checks.coverage import Coverage
from quorate.transport_sim.checks.invariants import Checker
from quorate.transport_sim.checks.levels import Levels
from quorate.transport_sim.checks.liveness import SAMPLES_PER_TIMEOUT, Liveness
from quorate.transport_sim.checks.machine_conditions import check_machine
from quorate.transport_sim.checks.removals import Removals
from quorate.transport_sim.checks.session_model import SessionModel
from quorate.transport_sim.checks.situations import Situations
from quorate.transport_sim.checks.tenures import TenureChecker
from quorate.transport_sim.traces.recording import Line, Recorder
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.cluster_setting import Setting
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.failures import as_violation
from quorate.transport_sim.world.host import Host, World
from quorate.transport_sim.world.loop import SimLoop
from quorate.transport_sim.world.network import Network
from quorate.transport_sim.world.places import HostAddresses
from quorate.transport_sim.world.programs import InstalledReleases
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler

_MARSHAL_VERSION = 2  # later ones depend on which objects are shared
_DIGEST_BATCH = 200  # values; hashing each by itself costs several times as much

_plain_entry = attrgetter("index", "term", "kind", "data", "stamp_ms")


class Cluster:
    """A simulated cluster: hosts and a network, built from a `Setting`. No host runs until `start`.

    Args:
        scheduler: an existing scheduler, to share virtual time with another cluster.
        heritage: the initial state, if the cluster was created from another one.

    Attributes:
        timeout_us: the election timeout.
        loop: the event loop of the clients.
        leadership: tracks the leader for clients.
        faults: the number of faults so far, by kind.
        checks: the checks of each cluster id. Unless `Setting.has_several_clusters`, those of id 0 check everything.
        programs: the release installed on each host.
        situations: the rare situations reached so far.
        tenures: runs and checks the logic behind leader-only jobs.
        role_changed: a hook, called with (host, role) when a node changes its role.
        overheard: an optional hook, called with (receiver, message) for each delivered message.
        turn_checks: further checks, called with a host after each of its batches.
        storage_failed: a hook, called with a host whose node stopped because its disk failed.
        trace: the trace recorder, which registers itself here, or None.
        witness_degraded: how often a leader entered degraded mode, in which a witness gets the whole log.
    """

    def __init__(
        self,
        rng: RandomSource,
        setting: Setting,
        scheduler: Scheduler | None = None,
        heritage: InheritedState = NOTHING,
    ) -> None:
        self.rng = rng
        self.setting = setting
        self.scheduler = Scheduler() if scheduler is None else scheduler
        self.loop = SimLoop(self.scheduler)
        self.leadership = Leadership(self.loop)
        self.faults = rng.decision_log.faults
        self.role_changed: Callable[[Host, str], None] = lambda host, role: None
        self.overheard: Callable[[str, Message], None] | None = None
        self.turn_checks: list[Callable[[Host], None]] = []
        self.storage_failed: Callable[[Host], None] = lambda host: None
        self.trace: Recorder | None = None
        self.witness_degraded = 0
        self._degraded: set[str] = set()
        self._digest = hashlib.blake2b(digest_size=16)
        self._undigested: list[object] = []
        config = setting.config
        self.timeout_us = config.election_timeout_ms * 1000
        longest_pause_ms = config.quiescent_timeouts * config.election_timeout_ms
        self.sessions = SessionModel(setting.limits, setting.application.machine())
        self.checker = Checker(
            setting.configuration,
            setting.ids,
            config.election_timeout_ms,
            self.sessions,
            heritage,
            ChainsOfClusters() if setting.has_several_clusters else None,
            setting.may_bootstrap,
        )
        self.network = Network(self.scheduler, rng, setting.network_conditions, self._deliver, self.timeout_us // 4)
        self.situations = Situations()
        self.hosts: list[Host] = []
        self.levels = Levels(self.hosts)
        self._removals = Removals(self.checker)
        self.tenures = TenureChecker(self.checker)
        self.audit = Audit(
            lambda: self.scheduler.now_us, self.hosts, self.checker, config.election_timeout_ms, longest_pause_ms
        )
        self.liveness = self._new_liveness()
        self._live_ids: set[int] = set()  # the clusters that had running members when `liveness` was created
        self.checks = ChecksByCluster(
            Checks(self.checker, self.levels, self._removals, self.tenures, self.audit),
            self.hosts,
            lambda: SessionModel(setting.limits, setting.application.machine()),
        )
        if setting.has_several_clusters:
            self._check_each_cluster()
        self.programs = InstalledReleases(config, setting.programs, setting.application.versions)
        self.world = World(
            setting=setting,
            scheduler=self.scheduler,
            rng=rng,
            network=self.network,
            checker=self.checker,
            levels=self.levels,
            audit=self.audit,
            configuration=setting.configuration,
            programs=self.programs,
            leadership=self.leadership,
            faults=self.faults,
            turn_ended=self._turn_ended,
            record=self._record_sent,
            role_changed=lambda host, role: self.role_changed(host, role),
            hands_over=lambda host, event: self.liveness.stability.observe(host, event),
            broke=self.report_failure,
            storage_failed=lambda host: self.storage_failed(host),
            coverage=Coverage(self.hosts, self.situations, config.election_timeout_ms),
            application=setting.application,
        )
        self.hosts += [Host(id, self.world, id in setting.witnesses, self._drift_ppm(id)) for id in setting.ids]
        self._host = {host.id: host for host in self.hosts}
        if setting.may_move:
            founding = setting.configuration.addresses
            self.network.places = HostAddresses(
                self.scheduler, lambda: self.network.cut, self.hosts, founding, self.timeout_us
            )

    def _check_each_cluster(self) -> None:
        self.checker = self.checks.router("checker")
        self.levels = self.checks.router("levels")
        self._removals = self.checks.router("removals")
        self.tenures = self.checks.router("tenures")
        self.audit = self.checks.router("audit")

    def _new_liveness(self) -> Liveness:
        return Liveness(Conditions(self.scheduler, self.network, self.hosts, self.timeout_us), self.situations)

    def _check_progress(self) -> None:
        """Check progress, unless hosts that may form several clusters have none, or more than one."""
        is_split = self.setting.may_split and len(self.checks.by_id.keys() - {0}) != 1
        if self.setting.may_replace:
            ids = {host.node.configuration.cluster for host in self.hosts if host.actor is not None} - {0}
            if ids and ids != self._live_ids:
                self._live_ids = ids
                self.liveness = self._new_liveness()  # terms and indexes of two clusters do not compare
            is_split = len(ids) > 1
        if Exemption.SPLIT_CLUSTER.covers(is_split):
            self.liveness.due_us = self.scheduler.now_us + self.timeout_us // SAMPLES_PER_TIMEOUT
        else:
            self.liveness.look()

    def _drift_ppm(self, id: str) -> int:
        drift_ppm = self.setting.drift_ppm
        if not drift_ppm:
            return self.setting.drifts_ppm.get(id, 0)
        return self.rng.fork(f"drift {id}").pick((-drift_ppm, drift_ppm))

    def host(self, id: str) -> Host:
        return self._host[id]

    def start(self) -> None:
        """Start the initial members."""
        for host in self.hosts:
            if host.id in self.setting.configuration.members:
                host.start()

    def close(self) -> None:
        for host in self.hosts:
            if host.actor is not None:
                host.actor.kill()
                host.abandon_work()

    def checks_in_force(self) -> Checks:
        """Return the checks of the leader's cluster, or without a leader those of the last cluster to begin."""
        if not self.setting.has_several_clusters:
            return self.checks.by_id[0]
        leader = self.leader()
        return [*self.checks.by_id.values()][-1] if leader is None else self.checks.of(leader)

    def leader(self) -> Host | None:
        """Return the running leader of the highest term, or None."""
        leaders = [host for host in self.hosts if host.actor is not None and isinstance(host.node.role, Leader)]
        return max(leaders, key=lambda host: host.node.term, default=None)

    def start_trace(self, sink: Callable[[Line], None]) -> Recorder:
        """Pass every event from now on to `sink`, as a line of a trace."""
        committed = self.checks.by_id[0].checker.committed
        recorder = Recorder(sink, lambda: self.scheduler.now_us, self.setting.application.in_words, committed)
        self.trace = self.world.trace = self.network.trace = recorder
        self.rng.decision_log.watch = recorder.decided
        return recorder

    def record(self, *what: object) -> None:
        """Add an event to the run's digest, the hash by which replays are compared."""
        self._undigested.append(repr((self.scheduler.now_us, what)))

    def _record_sent(self, sender: str, messages: list[tuple[str, Message]]) -> None:
        sent = self._undigested
        sent += self.scheduler.now_us, sender
        last = None
        for receiver, message in messages:
            sent.append(receiver)
            if message is not last:  # followers often get the same one
                last = message
                sent.append(_getter(message.FIELDS)(message))

    def _update_digest(self) -> None:
        self._digest.update(marshal.dumps(self._undigested, _MARSHAL_VERSION))
        self._undigested.clear()

    def final_digest(self) -> str:
        """Add every log's final entries to the run's digest, and return the digest."""
        for host in self.hosts:
            self._undigested += host.id, *map(_plain_entry, host.disk.entries)
            if host.starts:
                self.record(host.id, host.machine.commands)
        self.record(sorted(self.faults.items()), self.scheduler.events)
        self._update_digest()
        return self._digest.hexdigest()

    def forget_history(self, stopped: Callable[[str, Exception], None]) -> None:
        """Disable the checks that assume a single committed log, and disconnect the clients, which assume one too.

        `stopped` replaces `report_failure` for nodes that stop with an error.
        """
        world = self.world
        world.checker = world.levels = world.audit = world.coverage = cast("Any", _Unchecked())
        world.turn_ended = (lambda host: None) if self.trace is None else self.trace.turn_ended
        world.broke = stopped
        world.has_clients = False
        self.setting.application.stop_comparing()

    def allow_divergence(self, victim: Host) -> None:
        """Let one member diverge and stop for that reason. Stop losing messages, which would delay the detection."""
        self.setting.application.stop_comparing()
        if Exemption.ENDLESS_LOSS.covers(self.network.network_conditions.drop):
            self.network.network_conditions.drop = 0.0
        self.world.broke = lambda id, error: (
            None if id == victim.id and isinstance(error, StateDiffers) else self.report_failure(id, error)
        )

    def report_failure(self, id: str, error: Exception) -> NoReturn:
        """Report a node that stopped with an error; no simulated fault should crash a node this way."""
        raise as_violation(error, id)

    # Callbacks of the network and the hosts

    def _deliver(self, receiver: str, message: Message) -> bool:
        if self.network.places is not None:
            self.network.places.heard(receiver, message)
        if self.overheard is not None:
            self.overheard(receiver, message)
        host = self._host[receiver]
        if host.actor is not None:
            self.liveness.delivered(self._host[message.sender], host, message)
        return host.receive(message)

    def _turn_ended(self, host: Host) -> None:
        """Run the checks on the host, and add its state and the current time to the digest."""
        try:
            if violation := host.machine.violation or host.machine.captures.violation:
                raise violation
            self.checker.turn_ended(host)
            self.levels.turn_ended(host)
            self._removals.turn_ended(host)
            self.audit.turn_ended(host)
            check_machine(self.setting.application, host)
            if self.network.places is not None:
                self.network.places.turn_ended(host)
            for check in self.turn_checks:
                check(host)
            self.tenures.turn_ended(host)
        except InvariantError as broken:
            broken.node = host.id
            raise
        finally:
            if self.trace is not None:
                self.trace.turn_ended(host)
        if self.scheduler.now_us >= self.liveness.due_us:
            self._check_progress()
        node = host.node
        log = node.log
        leader = node.leading
        if leader is None or not leader.witness_mode.degraded:
            self._degraded.discard(host.id)
        elif host.id not in self._degraded:
            self._degraded.add(host.id)
            self.witness_degraded += 1
        indexes = log.last_index, log.commit_index, log.applied_index, log.durable_index
        state = self.scheduler.now_us, host.id, node.term, node.vote, node.role.name, node.role.leader, indexes
        self._undigested.append(state)
        if len(self._undigested) > _DIGEST_BATCH:
            self._update_digest()


class _Unchecked:
    """A no-op checker."""

    def handle(self, host: Host, message: object, receive: Callable[[object], None]) -> None:
        receive(message)

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *_: None


@cache
def _getter(fields: tuple[str, ...]) -> Callable[[Any], object]:
    """Return a function that reduces a message to plain values, which are much quicker to hash than its `repr`."""
    plain = attrgetter("__class__.__name__", "incarnation", "cluster", *sorted({*fields} - {"entries", "snapshot"}))
    if "entries" in fields:
        return lambda message: (plain(message), *map(_plain_entry, message.entries))
    return (lambda message: (plain(message), repr(message.snapshot))) if "snapshot" in fields else plain
