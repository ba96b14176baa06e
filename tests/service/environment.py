"""What the workers of a service run in, and the plan from which it is built."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorate.raft.config import Config
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.workloads.member_ports import SimMachines
from quorate.transport_sim.world.cluster_setting import MODEL, Setting
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.rng import RandomSource

from .object_store import ObjectStore
from .releases import Releases

PIPES = ((150, 100), (600, 1000), (1 << 17, 100), (1 << 17, 5000))
"""The buffer size in bytes and the usual delay in microseconds of the pipes between workers."""


@dataclass
class Plan:
    """What a service is built from. Each workload adjusts it, in `Workload.prepare`.

    Attributes:
        members, spares: how many hosts are deployed at first, and how many may follow.
        workloads: all workloads of the run.
        witnesses: the ids of the first members that are witnesses.
        kinds: the kinds of faults that they may inject, see `faults.KINDS`.
        max_workers: the most processes that a deploy starts on one host.
        machine: the first release of the state machine; None for one that only records its commands.
        join, remove_absent_after_ms: as in `Member`.
        config: the fields of the nodes' `Config`.
        storage, min_segment_bytes, programs, drifts_ppm, compare_ms: as in `Setting`.
        busy, slow_restores, sliced_work, long_work: likewise.
        pauses: the typical times between two steps, in election timeouts.
        poll_s: how often a wait looks at its condition.
        is_gentle: whether faults are so mild that no patient call may fail, and no lease be lost.
        is_deployed: whether the service starts its members. Otherwise a workload does.
        may_split: whether the members may form several clusters, each of which is then checked by itself.
        may_replace: whether an operator may replace the cluster with another, which is then checked by itself.
        drawn: by workload, what else its `prepare` has drawn.
    """

    members: int
    spares: int = 0
    workloads: Sequence[type[Any]] = ()
    witnesses: Sequence[str] = ()
    kinds: Collection[str] = KINDS
    max_workers: int = 1
    machine: type[Any] | None = None
    join: bool | str = False
    remove_absent_after_ms: int = 0
    config: dict[str, int] = field(default_factory=lambda: {"election_timeout_ms": 400, "heartbeat_interval_ms": 100})
    storage: str = MODEL
    min_segment_bytes: int = 0
    programs: Mapping[str, int] = field(default_factory=dict)
    drifts_ppm: Mapping[str, int] = field(default_factory=dict)
    compare_ms: int = 0
    busy: float = 0.0
    slow_restores: float = 0.0
    sliced_work: float = 0.0
    long_work: float = 0.0
    pauses: Sequence[float] = (0, 0.02, 0.3, 1, 3)
    poll_s: float = 0.05
    is_gentle: bool = False
    is_deployed: bool = True
    may_split: bool = False
    may_replace: bool = False
    drawn: dict[type, Any] = field(default_factory=dict)

    @property
    def ids(self) -> list[str]:
        return [f"n{number}" for number in range(1, self.members + self.spares + 1)]


class Environment:
    """The part of a `Service` that knows no workers: its hosts, network, time and records.

    Attributes:
        deployed: the ids of the hosts that should be running, which their workers get as `peers`.
        release: the class of the state machine that a new host gets.
        store: holds the buckets of the members that have one.
        step_rng: the random source of the current step.
        seen: counts what has happened, to show that the runs reach everything.
        story: what has happened, one line each.
    """

    def __init__(self, rng: RandomSource, plan: Plan, operator: Operator) -> None:
        self.plan = plan
        self.rng = rng.fork("service ")
        self.step_rng = rng.fork("start")
        self.buffer_bytes, self.pipe_us = self.rng.pick(PIPES)
        self.releases = Releases(plan.machine)
        self.cluster = cluster = Cluster(rng, self._setting())
        self.scheduler = cluster.scheduler
        self.network = cluster.network
        self.now_s = cluster.loop.now_s
        self.timeout_s = cluster.timeout_us / 1e6
        self.deployed = plan.ids[: plan.members]
        self.release = plan.machine
        self.machines = SimMachines(cluster, operator)
        self.store = ObjectStore(self.scheduler, self.rng.fork("store"), self.log)
        self.seen = cluster.situations.reached
        self.story: list[str] = []

    def run(self, seconds: float) -> None:
        self.scheduler.run_until(self.scheduler.now_us + int(seconds * 1e6))

    def degrade_network(self, drop: float, reorder: float) -> None:
        """Lose and reorder these shares of the messages from now on, if the run has those kinds of faults."""
        kinds = self.plan.kinds
        self.network.network_conditions = NetworkConditions(
            drop=drop if "drop" in kinds else 0.0, reorder=reorder if "reorder" in kinds else 0.0
        )

    def log(self, text: str) -> None:
        self.cluster.record(text)
        self.story.append(f"{self.now_s():9.4f} {text}")

    def _setting(self) -> Setting:
        plan = self.plan
        return Setting(
            ids=plan.ids,
            configuration=Configuration(tuple(plan.ids[: plan.members]), witnesses=tuple(plan.witnesses)),
            witnesses=plan.witnesses,
            config=Config(**plan.config),
            limits=SessionLimits(),
            network_conditions=NetworkConditions(),
            disk_speed=DiskSpeed(),
            storage=plan.storage,
            min_segment_bytes=plan.min_segment_bytes,
            busy=plan.busy,
            slow_restores=plan.slow_restores,
            sliced_work=plan.sliced_work,
            long_work=plan.long_work,
            programs=plan.programs,
            drifts_ppm=plan.drifts_ppm,
            application=self.releases,
            compare_ms=plan.compare_ms,
            may_bootstrap=True,
            may_split=plan.may_split,
            may_replace=plan.may_replace,
        )
