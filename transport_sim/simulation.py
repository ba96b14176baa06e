"""One simulated run: a cluster of real nodes under virtual time, with random faults, checked after every event.

A run has two phases. First, faults are injected while clients work. Then all faults are healed, and the cluster must
recover: elect a leader, commit a new command, make all logs converge, and hold every command that was ever
acknowledged. A run is a pure function of its settings.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Collection, Generator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.actors.log import MUTED
from quorate.actors.storage.policy import ALWAYS
from quorate.raft.driver.requests import LEASE
from quorate.raft.errors import InvalidConfig
from quorate.raft.reads import GRACE_TIMEOUTS
from quorate.system import shells
from quorate.transport_sim.checks.cost import Meter
from quorate.transport_sim.checks.machine_conditions import check_final_states
from quorate.transport_sim.checks.session_tables import SessionTables
from quorate.transport_sim.faults.backups import Backups
from quorate.transport_sim.faults.blows import ClusterBlows
from quorate.transport_sim.faults.fault_profile import draw_climate, draw_profile, focus_of
from quorate.transport_sim.faults.idle_period import IdlePeriods
from quorate.transport_sim.faults.injector import Injector
from quorate.transport_sim.faults.kinds import KINDS, format_kinds
from quorate.transport_sim.faults.lasting import FINAL, Lasting
from quorate.transport_sim.faults.lease_attack import LeaseAttack
from quorate.transport_sim.faults.malformed import deliver_malformed
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.faults.pairing import STEADY, Pairing
from quorate.transport_sim.faults.relaunch import Relaunch
from quorate.transport_sim.faults.remedy import Remedy
from quorate.transport_sim.faults.replacement import Replacement
from quorate.transport_sim.faults.rolling import RollingRestart
from quorate.transport_sim.faults.targeted_faults import TargetedFaults
from quorate.transport_sim.faults.tracker import Tracker
from quorate.transport_sim.faults.turnover import Turnover
from quorate.transport_sim.traces.recording import SIMULATOR_VERSION, TRACE_VERSION, Line
from quorate.transport_sim.workloads import bank, lock_users, mirroring, pipelining, vault
from quorate.transport_sim.workloads.hostile_client import HostileClient, Readings
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.workloads.processes import ClientProcess, Process, start_processes
from quorate.transport_sim.workloads.real_client import RealClient
from quorate.transport_sim.workloads.store import Oracle
from quorate.transport_sim.workloads.workload import Workload, allowance_s
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import CommittedLost, InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.failures import as_violation, without_user
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.initial_state import write_initial_state
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.programs import LATEST
from quorate.transport_sim.world.rng import DecisionLog, RandomSource
from quorate.transport_sim.world.stopwatch import COMPARISON, SIMULATOR

from .aftermath import Aftermath
from .cluster import Cluster
from .deploys import Deploys, Renter, draw_typed
from .epilogue import Epilogue, diverge
from .hash_seed_check import HashSeedCheck
from .neighbour import draw_neighbour
from .recovery import MAX_RECOVERY_S, Recovery
from .result import COUNTED, Result, SimulationFailed, Violation
from .setting import draw_setting, set_power_loss
from .user_test import UserTest, checked_jobs, checked_kinds, checked_run

if TYPE_CHECKING:
    from quorate.transport_sim.workloads.embedded import EmbeddedMembers

__all__ = ["COUNTED", "Result", "Simulation", "SimulationFailed", "Violation"]

_YOUNG_OBJECTS = 200_000  # between garbage collections; most of what a run keeps lives until its end

EMBEDDED_SHARE = 0.25  # share of our own runs on servers in which the members are embedded in programs
USURPER_PAUSE_US = 20_000


class Simulation:
    """A deterministic simulation of a cluster under random faults, with clients, readers and an operator.

    To test a state machine of your own with client processes that use it, see docs/simulate.md:

        Simulation(seed=7, machine=Account, clients=[spend, spend]).run().check()

    Args:
        seed: determines every random decision.
        nodes: number of members, 1 to 9.
        faults: the kinds of faults to inject, see `faults.KINDS`; "all", "none", or a comma-separated list.
        seconds: how long to inject faults, in virtual time.
        only: keys of the faults and commands that may happen before the cluster is healed, see `DecisionLog`; None
            for all.
        trace: called with every line of the trace, see docs/trace.md; None for no trace.
        climate: the fault profile, one of `fault_profile.CLIMATES`; None to draw it from the seed.
        meter: measures the cost of the checks; None to measure nothing.
        storage: the storage on the simulated disks, "model" or "real"; None to draw it from the seed.
        machine: creates the state machine under test, usually a class (see `raft.machines.protocols.StateMachine`);
            called whenever a node starts. If None and `clients` are given, the key-value store is used. A list holds
            versions of one machine, oldest first: the members begin with the first, and are upgraded one at a time.
        clients: the client processes, as generator functions that each take a `requests.SimClient`.
        invariant: called with a node's machine after each event that changed it; raises or returns False on a
            violation.
        at_end: like `invariant`, but called for every member at the end, when all faults are healed and all logs are
            equal.
        sync: when the disks sync entries, see `actors.storage.policy.SyncPolicy`. Defaults to `always` if you pass your
            own machine or clients; otherwise the seed picks the policy. If the policy causes committed entries to be
            lost, the clients stop; see `Result.lost`.
        second_process: whether to replay the commands for `machine` in a process with another hash seed, and compare
            results and snapshots. This finds code that depends on set iteration order.
        store_workload: whether to also run the simulator's own store clients, locks and a mirror beside `machine`, and
            check the store against its model.
        while_leader: leader-only jobs, as generator functions that each take a `requests.SimClient` and a `Lead`. With
            them, every host runs an embedded member, which starts the jobs as `Member.while_leader` does.

    Raises:
        InvalidConfig: an argument is out of range.
    """

    def __init__(
        self,
        seed: int,
        nodes: int = 5,
        faults: Sequence[str] | str = KINDS,
        seconds: float = 20,
        only: Collection[str] | None = None,
        trace: Callable[[Line], None] | None = None,
        climate: str | None = None,
        meter: Meter | None = None,
        storage: str | None = None,
        *,
        machine: Callable[[], Any] | Sequence[Callable[[], Any]] | None = None,
        clients: Sequence[ClientProcess] = (),
        invariant: Callable[[Any], object] | None = None,
        at_end: Callable[[Any], object] | None = None,
        sync: str | None = None,
        second_process: bool = True,
        store_workload: bool = False,
        while_leader: Sequence[Callable[..., Generator[Any, Any, Any]]] = (),
    ) -> None:
        self.seed = seed
        checked_run(seed, nodes, seconds, climate, storage)
        if callable(clients):
            raise InvalidConfig("clients", clients, "a list of generator functions")
        self._kinds = checked_kinds(faults)
        self._seconds = seconds
        self._only = only
        self._given = {"climate": climate, "storage": storage, "sync": sync}
        self._lost: str | None = None
        self._second_process = second_process
        jobs = checked_jobs(while_leader, sync)
        self._user_test = UserTest(machine, tuple(clients), invariant, at_end, store_workload, jobs)
        self._hash_seeds: HashSeedCheck | None = None
        self._meter = meter
        self.deploys: Deploys | None = None
        self._build_run(RandomSource(seed, DecisionLog(only)), nodes)
        if trace is not None:
            trace(self._header(only))
            recorder = self.cluster.start_trace(trace)
            if meter is not None:
                meter.install_recorder(recorder)

    def _use(self, cluster: Cluster) -> None:
        self.cluster = cluster
        cluster.setting.application.stopwatch.is_on = bool(self._user_test)  # no other run reports its times
        if self._meter is not None:
            self._meter.install(cluster)
        self.scheduler = cluster.scheduler
        self.network = cluster.network
        self.checker = cluster.checker
        self.faults = cluster.faults
        self.hosts = cluster.hosts
        self.leader = cluster.leader
        self.config = cluster.setting.config

    def _build_run(self, root: RandomSource, nodes: int) -> None:
        """Draw the run, whose clients and faults schedule themselves."""
        seed = self.seed
        seconds = self._seconds
        user_test = self._user_test
        climate = self._given["climate"]
        storage = self._given["storage"]
        sync = self._given["sync"]
        store_workload = user_test.store_workload
        rng = root.fork("run")
        focus = () if user_test else focus_of(seed)
        drawn = draw_climate(root.fork("climate"), focus)
        self._profile = profile = draw_profile(root.fork("mix"), climate or drawn, self._kinds, not user_test, focus)
        self._climate = profile.climate
        oracle = Oracle(root.fork("store"), may_be_hostile=not user_test)
        application = user_test.application() if user_test else Application(oracle.versions(), sets_up=oracle.sets_up)
        if store_workload and not application.has_side_store:
            raise InvalidConfig("store_workload", True, "False, unless `machine` is a machine other than the store")
        if user_test.machine is not None and self._second_process:
            self._hash_seeds = HashSeedCheck(application, user_test.machine)
        self._upgrades: list[RollingRestart] = []
        setting = draw_setting(
            root.fork("setting"), nodes, self._kinds, profile, application, bool(user_test), sync, storage
        )
        if not user_test and "rolling-restart" in self._kinds:
            setting = draw_typed(root.fork("typed"), setting, profile)
        application = setting.application
        is_typed = not user_test and application.has_side_store
        if store_workload or is_typed:
            application.make_store = oracle.side_store
        self._versions = application.versions if user_test or is_typed else 1
        cluster = Cluster(root, setting)
        self._use(cluster)
        hosts = cluster.hosts
        is_volatile = Exemption.VOLATILE_DISK.covers(hosts[0].disk.forgets)
        configuration = cluster.setting.configuration
        members = [host for host in hosts if host.id in configuration.members]
        if profile.past and not configuration.witnesses:
            write_initial_state(
                root.fork("past"), {host.id: host.disk for host in members}, application.bootstrap_command
            )
        pauses_us = (200_000 if profile.focus else 50_000, 200_000, 1_000_000)  # races bring their own requests
        set_power_loss(root.fork("power"), hosts, profile.focus)
        scheduler = self.scheduler
        record = cluster.record
        self.workload: Workload | None = None
        self.clients: list[HostileClient] = []
        self.session_clients: list[HostileClient | RealClient] = []
        self.real_clients: list[RealClient] = []
        if store_workload or not user_test:
            self.workload = workload = Workload(
                root.fork("workload"), oracle, cluster.loop.now_s, allowance_s(self.config), cluster.setting.drift_ppm
            )
        if not user_test:
            cluster.turn_checks.append(SessionTables(cluster.sessions).turn_ended)
            self.clients = [
                HostileClient(name, scheduler, root.fork(name), hosts, rng.pick(pauses_us), record, admin=True)
                for name in ("c1", "c2")
            ]
            for client in self.clients:
                client.payload = workload.hostile_payload
                client.time_entry = workload.hostile_time
            is_pipelined = root.fork("asker").happens(pipelining.SHARE)
            self.session_clients = [
                pipelining.start(RealClient(name, cluster, harsh=True), root.fork(name), workload)
                if is_pipelined and name == "s2"
                else HostileClient(name, scheduler, root.fork(name), hosts, rng.pick(pauses_us), record, sessions=True)
                for name in ("s1", "s2")
            ]
        self.lock_users: lock_users.LockUsers | None = None
        if store_workload or (not user_test and root.fork("locks?").happens(lock_users.SHARE)):
            self.lock_users = lock_users.LockUsers(cluster, root.fork("locks"), oracle, "clock-jump" in profile.struck)
            self.real_clients += self.lock_users.clients
        if self.workload is not None and root.fork("mirror").happens(mirroring.SHARE):
            self.real_clients.append(mirroring.MirrorClient(cluster, oracle))
        shared: dict[Any, Any] = {}
        self.processes = start_processes(
            [bank.teller, vault.inspector] if is_typed else user_test.clients, cluster, shared
        )
        if self.workload is not None:
            self.processes += start_processes(self.workload.clients, cluster, {}, application.has_side_store)
        pause_us = rng.pick(pauses_us)
        self.readings = readings = Readings(self._acknowledged_commands, record)
        self.reader = HostileClient("r", scheduler, root.fork("reader"), hosts, pause_us, record, readings=readings)
        self.operator = Operator(cluster, root.fork("operator"), self._kinds)
        self._usurper: LeaseAttack | None = None
        if profile.usurper and len(members) > 2 and not is_volatile:
            self._usurper = LeaseAttack(cluster, self._read_at, self._propose_to, self._pause, self._hold)
        self._idle_periods = IdlePeriods(cluster, root.fork("lull"), self._fall_silent)
        if self.config.quiescent_timeouts and self._usurper is None:
            self._idle_periods.begin()
        self._replacement = Replacement(cluster, root.fork("replacement"), self.operator)
        self._injector = Injector(cluster, root.fork("injector"), profile, self._replacement)
        self._aim_faults()
        if "membership" in self._kinds and "crash" in profile.struck and not is_volatile:
            Turnover(
                cluster,
                root.fork("turnover"),
                self._injector,
                self._replacement,
                "bit-rot" in self._kinds,
                profile.focus,
            )
        self.embedded: EmbeddedMembers | None = None
        may_embed = not (user_test or setting.boards or is_volatile or cluster.programs.are_outdated)
        if user_test.while_leader or (may_embed and root.fork("embedded").happens(EMBEDDED_SHARE)):
            self._embed_members(shared)
        self._lasting = Lasting(cluster, root.fork("lasting"), self._hold, profile.focus)
        if "lasting" in self._kinds and not is_volatile:
            if profile.lasting:
                self._lasting.begin_soon()
            elif profile.focus and not (is_typed or profile.usurper) and root.fork("final").happens(FINAL):
                self._lasting.begin_finally(int(seconds * 1_000_000))
        self.deploys = Deploys(cluster, self._injector) if is_typed else None
        self._backups = None if user_test else Backups(cluster)
        if application.waits_for_schema:
            Remedy(cluster)
        self.neighbour = None if user_test or is_typed else draw_neighbour(cluster, root, seconds)
        if not user_test and self._kinds == KINDS and self.neighbour is None and root.fork("malformed").happens(0.5):
            cluster.overheard = partial(deliver_malformed, cluster.host, set())
        self._relaunch: Relaunch | None = None
        if cluster.programs.are_outdated:
            self._relaunch = Relaunch(
                cluster, root.fork("relaunch"), int(seconds * 600_000), lambda: self._pause(self.operator.paused)
            )
            self._pause(False)
        cluster.role_changed = self.operator.role_changed
        cluster.storage_failed = self._injector.storage_failed

    def _aim_faults(self) -> None:
        cluster = self.cluster
        profile = self._profile
        self.tracker = Tracker(cluster)
        self.races: TargetedFaults | None = None
        if "worst-moment" in self._kinds and (profile.worst_moments if self._user_test else profile.pace_us):
            means = profile, self._injector, self.operator, self._read_at, self._propose_to
            self.races = TargetedFaults(cluster, self.tracker, *means)
            if profile.lasting:  # such a run needs its time for constant conditions
                return
            pairing = Pairing(cluster, self.tracker, self._kinds, lambda: self._injector.is_active)
            pairing.arm(ClusterBlows(cluster, self._kinds, *means).actions(), cluster.rng.fork("pairs"), STEADY)

    def _embed_members(self, shared: dict[Any, Any]) -> None:
        from quorate.transport_sim.workloads.embedded import EmbeddedMembers  # imports most of the product
        from quorate.transport_sim.workloads.leader_jobs import LeaderJobs

        self.embedded = EmbeddedMembers(self.cluster, self.operator, self._replacement, self._acknowledged_commands)
        for job in self._user_test.while_leader:
            LeaderJobs(self.embedded, self.processes, shared).add(job)
        if {"membership", "crash", "bit-rot"} <= set(self._kinds):
            self._replacement.wipe_regularly(self._injector)

    def _header(self, only: Collection[str] | None) -> Line:
        """Return the first line of a trace: all settings of the run."""
        setting = self.cluster.setting
        parts = dict.fromkeys(setting.configuration.voters, "voter") | dict.fromkeys(setting.witnesses, "witness")
        return {
            "trace": "quorate",
            "version": TRACE_VERSION,
            "kind": "run",
            "simulator": SIMULATOR_VERSION,
            "seed": self.seed,
            "nodes": len(setting.configuration.voters),
            "faults": list(self._kinds),
            "seconds": float(self._seconds),
            "climate": self._climate,
            "sync": setting.policy.text,
            "storage": setting.storage,
            "only": None if only is None else sorted(only),
            **({"machine": self._user_test.machine_name} if self._user_test else {}),
            "members": [{"id": id, "part": parts.get(id, "spare")} for id in setting.ids],
            "election_timeout_ms": self.config.election_timeout_ms,
        }

    @property
    def settings(self) -> dict[str, Any]:
        """The settings needed to replay a user's run: the fields of `replay.users_runs.UsersRecipe`."""
        return {
            "seed": self.seed,
            "nodes": len(self.cluster.setting.configuration.voters),
            "faults": self._kinds,
            "seconds": self._seconds,
            "only": None if self._only is None else tuple(self._only),
            "climate": self._climate,
            "sync": self._given["sync"],
            "storage": self._given["storage"],
            "user_test": self._user_test,
            "second_process": self._second_process,
        }

    @property
    def _ledgers(self) -> list[Ledger]:
        of_processes = [client for process in self.processes for client in (process.caller, *process.store_clients)]
        return [*self.clients, *self.session_clients, *self.real_clients, *of_processes, *filter(None, [self.embedded])]

    @property
    def _writers(self) -> list[HostileClient | RealClient | Process | Renter]:
        renters = [] if self.deploys is None else [self.deploys.renter]
        return [*self.clients, *self.session_clients, *self.real_clients, *self.processes, *renters]

    def _acknowledged_commands(self) -> int:
        return max([client.acknowledged_position for client in self._ledgers], default=0)

    @property
    def _replay(self) -> str:
        """The command that repeats the run, or a Python expression if the run has a custom machine or sync policy."""
        nodes = len(self.cluster.setting.configuration.voters)
        kinds = format_kinds(self._kinds)
        if not self._user_test and self._given["sync"] is None:
            kinds = shells.quote(kinds)
            command = f"quorate sim run --seed {self.seed} --nodes {nodes} --faults {kinds} --seconds {self._seconds!r}"
            return f"{command} --climate {self._profile.climate} --storage {self.cluster.setting.storage_option}"
        run = f"{self.seed}, {nodes}, {kinds!r}, {self._seconds!r}"
        given = "".join(f", {name}={value!r}" for name, value in self._given.items() if value is not None)
        if not self._second_process:
            given += ", second_process=False"
        if self._only is not None:
            given += f", only={sorted(self._only)}"
        return f"Simulation({run}{self._user_test.shown() if self._user_test else ''}{given}).run()"

    @property
    def decisions(self) -> list[str]:
        """The keys of the faults and commands that happened before the cluster was healed, see `DecisionLog`."""
        return self.cluster.rng.decision_log.keys

    def start(self) -> None:
        """Start every node. `run` calls this for you."""
        self.cluster.start()
        if self.neighbour is not None:
            self.neighbour.start()

    def advance(self, seconds: float) -> None:
        """Advance virtual time.

        Raises:
            InvariantError: a check failed.
        """
        self.scheduler.run_until(self.scheduler.now_us + int(seconds * 1_000_000))

    def recover(self) -> None:
        """Heal all faults and check that the cluster recovers and meets its guarantees.

        Raises:
            InvariantError: a check failed.
        """
        recovery = Recovery(self.cluster)
        self._heal(recovery)
        if self.neighbour is not None:
            self.neighbour.check()
        recovery.check_outcomes(self._ledgers, [command for client in self._ledgers for command in client.proposed])
        check_final_states(self.cluster.setting.application, recovery.settled)
        if self.workload is not None:
            self.workload.ended(next(host.machine.store for host in recovery.settled if not host.is_witness))
        if self.deploys is not None:
            self.deploys.diverge(recovery.settled)
        elif not self._user_test and self._kinds == KINDS:
            diverge(self.cluster, recovery.settled)

    def close(self) -> None:
        """Stop every node."""
        for client in self.real_clients:
            client.stop()
        for process in self.processes:
            process.close_store()
        if self.embedded is not None:
            self.embedded.close()
        self.cluster.close()
        if self.neighbour is not None:
            self.neighbour.close()

    def run(self) -> Result:
        """Run to the end, or to the first violation."""
        thresholds = gc.get_threshold()
        gc.set_threshold(_YOUNG_OBJECTS)
        try:
            return self._run()
        finally:
            gc.set_threshold(*thresholds)  # last, so that the next collection finds the run's objects unreachable

    def _run(self) -> Result:
        violation = None
        stopwatch = self.cluster.setting.application.stopwatch
        muted = MUTED.set(self.cluster.setting.application.waits_for_schema)  # injected faults cause its warnings
        try:
            if self._meter is None:
                stopwatch.run(SIMULATOR, self._play)
            else:
                self._meter.run(self._play)
        except Exception as error:
            violation = self._violation(error)
        finally:
            MUTED.reset(muted)
            try:
                self.close()
                digest = self.cluster.final_digest()
            except Exception as error:
                violation = violation or self._violation(error)
                digest = ""
        if self.cluster.trace is not None:
            if violation is not None:
                seen = {"promise": violation.invariant, "message": violation.message, "node": violation.node}
                self.cluster.trace.record("violation", **seen)
            self.cluster.trace.record("end", events=self.scheduler.events, digest=digest)
        checkers = [checks.checker for checks in self.cluster.checks.by_id.values()]
        return Result(
            seed=self.seed,
            events=self.scheduler.events,
            elections=sum(checker.elections for checker in checkers),
            commits=max(len(checker.committed) for checker in checkers) - 1,
            snapshots_installed=sum(checker.installs for checker in checkers),
            lease_reads=sum(host.lease_reads for host in self.hosts),
            witness_degraded=self.cluster.witness_degraded,
            faults=self.faults,
            situations=self.cluster.situations.reached,
            cost=dict(stopwatch.seconds if self._user_test else {} if self._meter is None else self._meter.seconds),
            pairs=self.tracker.pairs,
            digest=digest,
            violation=violation,
            lost=self._lost,
            unchecked="" if self._hash_seeds is None else self._hash_seeds.problem,
            replay=self._replay,
            **self._count_requests(),
        )

    def _count_requests(self) -> dict[str, Any]:
        """Return the fields of the `Result` that come from the clients and the operator."""
        callers = [process.caller for process in self.processes]
        return {
            "session_retries": sum(client.retries for client in self.session_clients + callers),
            "membership_changes": self.operator.changes,
            "transfers": self.operator.transfers,
            "reads": self.readings.answered,
            "operations": 0 if self.workload is None else len(self.workload.history.operations),
            "undecided_keys": 0 if self.workload is None else self.workload.undecided,
            "model": "" if self.workload is None else self.workload.model,
        }

    def _play(self) -> None:
        self.start()
        if self._user_test:
            self._begin_upgrades()
        try:
            if self.deploys is not None:
                self.deploys.warm_up()
            self.advance(self._seconds)
            self._lasting.outlast_stall()
            self.recover()
        except CommittedLost as loss:
            if not Exemption.UNSYNCED_ENTRY.covers(self.config.may_lose_acknowledged):
                raise
            self.faults["lost-commit"] += 1
            self._lost = f"{loss.message} (at {self.scheduler.now_us / 1e6:.6f} s)"
            aftermath = Aftermath(self.cluster)
            self._end_faults()
            aftermath.check()
        if self._hash_seeds is not None and self._lost is None:
            self.cluster.setting.application.stopwatch.run(COMPARISON, self._hash_seeds.check)

    def _begin_upgrades(self) -> None:
        """Schedule a rolling upgrade to each later version of a user's machine."""
        timeout_us = self.cluster.timeout_us
        for version in range(1, self._versions):
            rolling = RollingRestart(self.cluster)
            self._upgrades.append(rolling)
            begin_us = int(self._seconds * 1_000_000 * version / (self._versions + 1))
            self.scheduler.after(begin_us, rolling.begin, self.hosts, True, timeout_us // 10, timeout_us)

    def _violation(self, error: Exception) -> Violation:
        broken = as_violation(error)
        if not self._user_test:
            broken = without_user(broken)
        message = f"{broken.message} (at {self.scheduler.now_us / 1e6:.6f} s)"
        return Violation(self.seed, broken.invariant, message, broken.node, broken.place, broken.__cause__)

    def _pause(self, paused: bool) -> None:
        """Pause or resume all proposals and membership changes. This release's clients wait for its members."""
        is_outdated = self.cluster.programs.are_outdated
        for client in self._writers:
            client.paused = paused or (is_outdated and not isinstance(client, HostileClient))
        self.operator.paused = paused

    def _fall_silent(self, silent: bool) -> None:
        """Pause or resume all requests, reads included."""
        self._pause(silent)
        self.reader.paused = silent

    def _hold(self, held: bool) -> None:
        """Suspend or resume all other faults."""
        self._injector.held = held
        self.operator.held = held

    def _read_at(self, host: Host, consistency: str = LEASE) -> None:
        self.readings.read(host, consistency, lambda error, result: None)

    def _propose_to(self, host: Host) -> Callable[[], None]:
        """Start a client that proposes commands to one host; return the function that stops it."""
        cluster = self.cluster
        name = f"u{len(self.clients)}"
        client = HostileClient(name, self.scheduler, cluster.rng.fork(name), [host], USURPER_PAUSE_US, cluster.record)
        if self.workload is not None:
            client.payload = self.workload.hostile_payload
        self.clients.append(client)
        return client.stop

    # The end of a run

    def _upgrade_all(self) -> None:
        """Upgrade every host to the latest release, in some runs.

        This always happens if a user's machine has several versions, and otherwise in half of the runs with mixed
        releases.
        """
        cluster = self.cluster
        rng = cluster.rng.fork("upgrade")
        if self._versions == 1 and (not cluster.programs.differ or rng.happens(0.5)):
            return
        for host in self.hosts:
            cluster.programs.upgrade(host.id, LATEST)
        timeout_us = self.cluster.timeout_us
        rolling = RollingRestart(self.cluster)
        rolling.begin(rng.shuffle(self.hosts), rng.happens(0.7), timeout_us // 10, timeout_us)
        longest_us = self.scheduler.now_us + MAX_RECOVERY_S * 1_000_000
        self.scheduler.run_until(longest_us, lambda: not rolling.is_in_flight)

    def _end_faults(self) -> None:
        """Stop the clients and the faults, and repair the network."""
        self.cluster.rng.decision_log.allow_all()
        if self.cluster.trace is not None:
            self.cluster.trace.record("heal")
        for client in self._writers:
            client.stop()
        self.reader.stop()
        self.operator.stop()
        if self.embedded is not None:
            self.embedded.is_stopped = True
        sources = self._idle_periods, self.neighbour, self._usurper, self._lasting, self.deploys, self._relaunch
        for source in (*sources, self._backups, *self._upgrades):
            if source is not None:
                source.stop()
        self._fall_silent(False)
        self.network.network_conditions = NetworkConditions()
        setting = self.cluster.setting
        setting.disk_speed.stall = 0.0
        setting.busy = setting.slow_restores = setting.failing_snapshots = setting.long_snapshots = 0.0
        setting.long_work = 0.0
        self._injector.repair(self.checker.configurations(), self.operator.waits)

    def _heal(self, recovery: Recovery) -> None:
        """Heal all faults; the cluster must recover.

        At first, only a bare majority may be running; members with a longer log but a lower term must still elect a
        leader. Later, messages are lost again while nobody proposes anything, so retransmission alone must make all
        logs converge.
        """
        for client in self.session_clients:
            if isinstance(client, RealClient):
                client.check_deadlines()
        self._end_faults()
        recovery.elect()
        recovery.commit()
        if self.cluster.tenures.has_jobs:
            recovery.begin_tenure()
        retrying: list[HostileClient | RealClient | Process] = [*self.session_clients, *self.processes]
        answered_us = self.scheduler.now_us + MAX_RECOVERY_S * 1_000_000
        if not self.scheduler.run_until(answered_us, lambda: not any(client.waits for client in retrying)):
            raise InvariantError(
                "C1", f"a command that its client keeps retrying got no answer within {MAX_RECOVERY_S} s"
            )
        self.network.network_conditions = NetworkConditions(drop=0.1 if "drop" in self._kinds else 0.0)
        self._injector.start_all()
        replaced_us = self.scheduler.now_us + MAX_RECOVERY_S * 1_000_000
        if not self.scheduler.run_until(replaced_us, lambda: self._replacement.waiting is None):
            raise InvariantError("M6", f"a lost machine was not replaced within {MAX_RECOVERY_S} s")
        given_up_us = self.scheduler.now_us + 2 * GRACE_TIMEOUTS * self.cluster.timeout_us
        if not self.scheduler.run_until(given_up_us, lambda: not self.readings.unanswered):
            raise InvariantError("L1", f"a read at {self.readings.unanswered} was never answered")
        recovery.answer()
        if self.workload is not None:
            recovery.expire_leases()
            if not self._user_test and self._kinds == KINDS and self.cluster.setting.policy is ALWAYS:
                Epilogue(self.cluster, recovery).run()
        if self.deploys is not None:
            recovery.converge()  # a schema needs every member, also one that has moved or is far behind
        recovery.adopt_schema()
        self._upgrade_all()
        recovery.raise_level(has_versions=self._versions > 1)
        if self.deploys is not None:
            self.deploys.finish(recovery)
        recovery.finish_rollout()
        if self.embedded is not None:
            recovery.converge()
            recovery.run_while_alive(self.embedded.are_ready, "a member is not ready, or no job runs", "H6", None, 100)
        # Converge last: members that are still catching up may become voters, and voters must have every entry.
        recovery.converge()
