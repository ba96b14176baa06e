"""The settings of a simulated cluster."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from quorate.actors.storage.policy import ALWAYS, SyncPolicy
from quorate.raft.config import Config
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration

from .application import Application
from .delays import DiskSpeed
from .network import NetworkConditions

MODEL, REAL = STORAGES = ("model", "real")
"""The storage implementations: a model, or the real storage code on a byte-level disk."""


@dataclass
class Setting:
    """The settings of a simulated cluster.

    Attributes:
        ids: all hosts, both members and spares.
        configuration: the initial configuration.
        witnesses: the hosts that start as witnesses.
        limits: the session limits, until a log entry changes them.
        wanted_limits: the limits that some hosts propose when they lead; the other hosts keep `limits`.
        policy: when the disks sync entries.
        storage: one of `STORAGES`.
        busy: probability that an actor is delayed, so that messages pile up into one batch; also the probability that
            it defers work to the next batch.
        slow_restores: probability that a restore is slow.
        failing_snapshots: probability that `snapshot` raises.
        long_snapshots: probability that `snapshot` is slow, which stalls the node unless its machine is typed.
        sliced_work: probability that work on a typed machine's whole state takes several slices.
        long_work: probability that it lasts up to three election timeouts.
        compare_ms: the interval between state comparisons, see `StateDigest.every_ms`.
        boards: whether members behave like microcontroller boards, without the optional features of `RaftActor`.
        drift_ppm: clock drift in parts per million; each clock runs fast or slow by exactly this amount.
        drifts_ppm: clock drift by host; positive runs fast. Used if `drift_ppm` is 0.
        programs: the feature level of each host's initial release, see `InstalledReleases`.
        application: the state machine under test.
        reserve_bytes: log space that every disk preallocates; more than the largest entry.
        min_segment_bytes: serves the same purpose with the real storage; see `segment_bytes_for`.
        may_move: whether hosts may restart at another address.
        may_bootstrap: whether each member takes its initial configuration from its own settings.
        may_split: whether those may make the hosts form several clusters.
        may_replace: whether an operator may replace the cluster with another on the same hosts.
    """

    ids: Sequence[str]
    configuration: Configuration
    witnesses: Collection[str]
    config: Config
    limits: SessionLimits
    network_conditions: NetworkConditions
    disk_speed: DiskSpeed
    policy: SyncPolicy = ALWAYS
    storage: str = MODEL
    busy: float = 0.0
    slow_restores: float = 0.0
    failing_snapshots: float = 0.0
    long_snapshots: float = 0.0
    sliced_work: float = 0.0
    long_work: float = 0.0
    drift_ppm: int = 0
    drifts_ppm: Mapping[str, int] = field(default_factory=dict)
    programs: Mapping[str, int] = field(default_factory=dict)
    wanted_limits: Mapping[str, SessionLimits] = field(default_factory=dict)
    application: Application = field(default_factory=Application)
    reserve_bytes: int = 1 << 26
    min_segment_bytes: int = 0
    may_move: bool = False
    compare_ms: int = 0
    boards: bool = False
    may_bootstrap: bool = False
    may_split: bool = False
    may_replace: bool = False

    @property
    def has_several_clusters(self) -> bool:
        """Whether each cluster id needs checks of its own."""
        return self.may_split or self.may_replace

    @property
    def storage_option(self) -> str:
        """The `--storage` value that reproduces this run; "real" would also force the disks to always sync."""
        return "mixed" if self.storage == REAL and self.policy is not ALWAYS else self.storage
