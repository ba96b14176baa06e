"""Fault profiles: how frequent and severe the faults of a run are.

A run picks a preset (a `Climate`), unless one is given, and draws its own profile from it: network latency and loss,
disk speed, time between faults, and the kinds of faults. Omitting some kinds at random finds more bugs than always
mixing all of them, because faults can mask each other (Groce et al., Swarm Testing, ISSTA 2012).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.rng import RandomSource

STRUCK = (
    "partition",
    "one-way",
    "bridge",
    "ring",
    "crash",
    "rolling-restart",
    "pause",
    "clock-jump",
    "disk-error",
    "disk-full",
)
"""The kinds of faults that are injected one at a time."""

LASTING = 0.3
"""Fraction of runs that have periods of constant conditions. Runs with lease attacks never do."""

THEMES = ("elections", "replication", "snapshots", "reads", "membership", "leases", "disks")
"""The areas of the protocol in which a run may provoke races; see `targeted_faults.py`."""

RACING = 0.6
"""Fraction of runs that provoke races. Runs with periods of constant conditions never do."""

FOCUSES = (
    ("elections", "replication", "failover"),
    ("snapshots", "membership"),
    ("hostile",),
    ("reads", "leases"),
    ("elections", "disks", "real", "interval"),
    ("lasting", "witness"),
    ("membership", "upgrades"),
    ("turnover", "moves", "disks", "model"),
    ("calm",),
    ("snapshots", "replication", "deploys"),
    ("usurper", "leases"),
    ("replication", "disks", "real"),
    ("idle", "moves", "upgrades"),
    ("membership", "reads", "deploys"),
    ("snapshots", "real", "interval"),
    ("lasting", "witness", "slow", "model"),
    ("elections", "turnover", "witness", "failover"),
    (),
    ("disks", "model", "interval", "failover"),
    ("elections", "leases", "idle"),
)
"""The focus of a run: the features that it has for certain. Everything else is drawn at random.

A rare state needs several features at once, and independent draws seldom bring them together. So the seeds take these
combinations in rotation, and any 40 consecutive seeds have each of them twice, with an odd and an even seed. Runs of a
user's state machine have no focus.

Each word is one of `THEMES`, or:

- calm, hostile: the fault profile, with nothing else decided.
- real, model: the storage. interval: disks sync at intervals.
- lasting: periods of constant conditions. slow: all disks are slow in them.
- usurper: lease attacks. idle: the leader may become quiescent.
- failover: frequent heartbeats and no leases, so that a refused connection speeds up the election.
- turnover: members start late and are replaced. witness: one initial member is a witness.
- moves: machines change their addresses. upgrades: members begin with older releases.
- deploys: a typed machine runs beside the store, see `deploys.py`.
"""

NEEDS = {
    "disks": ("crash", "disk-error", "disk-full"),
    "turnover": ("crash",),
    "moves": ("crash",),
    "upgrades": ("rolling-restart",),
}
"""The kinds of faults that a feature depends on."""


@dataclass(frozen=True)
class Climate:
    """A preset from which fault profiles are drawn. A run draws one value from each tuple.

    Attributes:
        weight: how often this preset is chosen, relative to the other presets.
        usual_us, drop, duplicate, reorder, late_us: see `NetworkConditions`.
        disk_us, stall: see `DiskSpeed`.
        busy: see `Setting`.
        pace_us: typical time between faults; empty for no faults.
        share: probability that each fault kind in `STRUCK` is enabled.
        worst_moments: probability of the races that belong to no theme.
        tearing: probability that a crash tears the pending write.
        rot: probability that a disk is corrupt after a restart.
        past: probability that the disks start with logs from earlier terms (`initial_state.py`).
        usurper: probability of lease attacks.
    """

    weight: int
    usual_us: tuple[int, ...]
    drop: tuple[float, ...]
    duplicate: tuple[float, ...]
    reorder: tuple[float, ...]
    late_us: tuple[int, ...]
    disk_us: tuple[int, ...]
    stall: tuple[float, ...]
    busy: tuple[float, ...]
    pace_us: tuple[int, ...]
    share: float
    worst_moments: tuple[float, ...]
    tearing: tuple[float, ...]
    rot: tuple[float, ...]
    past: float
    usurper: float


CLIMATES = {
    # No faults, because the elections they cause could hide a bug. The run starts from any combination of logs and
    # terms that Raft allows; without faults, a member that cannot win the first election never gets elected.
    "calm": Climate(
        weight=12,
        usual_us=(200, 800, 3_000),
        drop=(0.0, 0.0, 0.01, 0.05),
        duplicate=(0.0, 0.02),
        reorder=(0.0, 0.02),
        late_us=(5_000, 50_000),
        disk_us=(500, 2_000, 10_000),
        stall=(0.0, 0.002),
        busy=(0.0, 0.05),
        pace_us=(),
        share=0.0,
        worst_moments=(0.0,),
        tearing=(0.0,),
        rot=(0.0,),
        past=1.0,
        usurper=0.0,
    ),
    # One data center: fast, with occasional faults.
    "lan": Climate(
        weight=8,
        usual_us=(200, 800),
        drop=(0.0, 0.001),
        duplicate=(0.0,),
        reorder=(0.0, 0.02),
        late_us=(5_000,),
        disk_us=(500, 2_000),
        stall=(0.0, 0.002),
        busy=(0.0, 0.05),
        pace_us=(3_000_000, 10_000_000),
        share=0.5,
        worst_moments=(0.0, 0.3),
        tearing=(0.0, 0.5),
        rot=(0.0, 0.3),
        past=0.0,
        usurper=0.5,
    ),
    # Several regions: round trips near the shortest election timeout.
    "wan": Climate(
        weight=8,
        usual_us=(10_000, 20_000),
        drop=(0.0, 0.01, 0.05),
        duplicate=(0.0, 0.02),
        reorder=(0.02, 0.1),
        late_us=(50_000,),
        disk_us=(500, 2_000),
        stall=(0.0, 0.002),
        busy=(0.0, 0.05),
        pace_us=(1_000_000, 3_000_000),
        share=0.5,
        worst_moments=(0.0, 0.3),
        tearing=(0.0, 0.5),
        rot=(0.0, 0.3),
        past=0.1,
        usurper=0.5,
    ),
    # Frequent faults, but the cluster works most of the time.
    "flaky": Climate(
        weight=36,
        usual_us=(200, 800, 3_000, 10_000),
        drop=(0.0, 0.01, 0.05),
        duplicate=(0.0, 0.02, 0.1),
        reorder=(0.0, 0.02, 0.1),
        late_us=(5_000, 50_000, 2_000_000),
        disk_us=(500, 2_000, 10_000),
        stall=(0.0, 0.002, 0.01),
        busy=(0.0, 0.05, 0.3),
        pace_us=(300_000, 1_000_000, 3_000_000),
        share=0.5,
        worst_moments=(0.0, 0.3),
        tearing=(0.0, 0.5, 1.0),
        rot=(0.0, 0.5),
        past=0.2,
        usurper=0.5,
    ),
    # Constant faults: the cluster is never healthy for long.
    "hostile": Climate(
        weight=36,
        usual_us=(800, 3_000, 10_000),
        drop=(0.01, 0.05, 0.2),
        duplicate=(0.02, 0.1),
        reorder=(0.02, 0.1, 0.3),
        late_us=(50_000, 2_000_000),
        disk_us=(500, 2_000, 10_000),
        stall=(0.0, 0.002, 0.01),
        busy=(0.05, 0.3),
        pace_us=(300_000, 1_000_000),
        share=0.7,
        worst_moments=(0.0, 0.3, 0.7),
        tearing=(0.5, 1.0),
        rot=(0.0, 0.5),
        past=0.2,
        usurper=0.5,
    ),
}
"""All presets by name, from the mildest to the harshest."""


@dataclass
class FaultProfile:
    """The faults of one run, drawn from the preset named `climate`.

    Attributes:
        network_conditions: the network's latency and fault rates.
        struck: the fault kinds in `STRUCK` that are enabled.
        pace_us: typical time between faults; 0 for no faults.
        busy, worst_moments, tearing, rot: see `Climate`.
        past: whether the disks start with logs from earlier terms, where possible.
        usurper: whether there are lease attacks, where possible.
        lasting: whether there are periods of constant conditions, see `lasting.py`.
        themes: the `THEMES` that the run targets.
        focus: the features that the run has for certain, see `FOCUSES`.
    """

    climate: str
    network_conditions: NetworkConditions = field(default_factory=NetworkConditions)
    disk_speed: DiskSpeed = field(default_factory=DiskSpeed)
    busy: float = 0.0
    struck: tuple[str, ...] = ()
    pace_us: int = 0
    worst_moments: float = 0.0
    tearing: float = 0.0
    rot: float = 0.0
    past: bool = False
    usurper: bool = False
    lasting: bool = False
    themes: tuple[str, ...] = ()
    focus: tuple[str, ...] = ()


def draw_climate(rng: RandomSource, focus: Sequence[str] = ()) -> str:
    """Draw the name of a fault profile preset: by weight, or the one in `focus`, or a mild one that leaves it time."""
    if focus:
        mild = "lan" if "lasting" in focus else rng.pick(("lan", "flaky", "flaky"))
        return next((name for name in CLIMATES if name in focus), mild)
    at = rng.between(1, sum(climate.weight for climate in CLIMATES.values()))
    for name, climate in CLIMATES.items():
        at -= climate.weight
        if at <= 0:
            return name
    raise AssertionError("the random number must not exceed the sum of all weights")


def draw_profile(
    rng: RandomSource, name: str, kinds: Sequence[str], may_race: bool = True, focus: tuple[str, ...] = ()
) -> FaultProfile:
    """Draw a run's fault profile from the preset `name`, using only the enabled `kinds`.

    Each part of the profile uses its own fork of `rng`. `may_race` allows the run to provoke protocol races, which are
    of no use in testing a user's state machine.
    """
    climate = CLIMATES[name]
    profile = FaultProfile(name, _draw_conditions(rng.fork("weather"), climate, kinds))
    disks = rng.fork("disks")
    if "slow-disk" in kinds:
        profile.disk_speed.usual_us = disks.pick(climate.disk_us)
        profile.disk_speed.stall = disks.pick(climate.stall)
    profile.tearing = disks.pick(climate.tearing) if "torn-write" in kinds else 0.0
    profile.rot = disks.pick(climate.rot) if "bit-rot" in kinds else 0.0
    profile.busy = rng.fork("busy").pick(climate.busy) if "busy" in kinds else 0.0
    trouble = rng.fork("trouble")
    profile.past = trouble.happens(climate.past) and "crash" in kinds
    profile.usurper = trouble.happens(climate.usurper) and "usurper" in kinds
    profile.worst_moments = trouble.pick(climate.worst_moments) if "worst-moment" in kinds else 0.0
    if climate.pace_us:
        profile.pace_us = trouble.pick(climate.pace_us)
        # Clock jumps rule out leases, so enable them less often than other faults.
        drawn = {kind: trouble.happens(climate.share / (3 if kind == "clock-jump" else 1)) for kind in STRUCK}
        possible = [kind for kind in STRUCK if kind in kinds]
        profile.struck = tuple(kind for kind in possible if drawn[kind]) or tuple(possible[:1])
        profile.lasting = "lasting" in kinds and not profile.usurper and rng.fork("lasting").happens(LASTING)
        races = rng.fork("races")
        if may_race and "worst-moment" in kinds and not profile.lasting and races.happens(RACING):
            themes = [theme for theme in THEMES if theme != "membership" or theme in kinds]
            profile.themes = tuple(sorted(races.shuffle(themes)[: races.between(1, 3)]))
            profile.usurper = False  # a lease attack suspends all other faults for most of a run
            if races.happens(0.7):  # a cluster that makes no progress triggers few races
                profile.network_conditions.drop = min(profile.network_conditions.drop, 0.01)
                profile.pace_us *= 3
        if focus and name not in focus:
            _apply_focus(profile, focus, kinds)
    return profile


def _apply_focus(profile: FaultProfile, focus: tuple[str, ...], kinds: Sequence[str]) -> None:
    """Turn on what the focus names, as far as `kinds` allows, and turn off what would mask it."""
    profile.focus = focus
    profile.lasting = "lasting" in focus and "lasting" in kinds
    profile.usurper = "usurper" in focus and "usurper" in kinds
    themes = tuple(theme for theme in THEMES if theme in focus and (theme != "membership" or theme in kinds))
    may_race = "worst-moment" in kinds and not (profile.lasting or profile.usurper)
    profile.themes = (themes or profile.themes[:1]) if may_race else ()
    struck = set(profile.struck).union(*(NEEDS.get(feature, ()) for feature in focus))
    if "leases" in focus and len(struck) > 1:
        struck.discard("clock-jump")
    profile.struck = tuple(kind for kind in STRUCK if kind in struck and kind in kinds)
    profile.worst_moments = min(profile.worst_moments, 0.3)
    if profile.climate == "flaky":  # a cluster that is busy catching up reaches few states
        network = profile.network_conditions
        network.drop, network.reorder = min(network.drop, 0.01), min(network.reorder, 0.02)
        network.usual_us = min(network.usual_us, 3_000)
        profile.disk_speed.usual_us = min(profile.disk_speed.usual_us, 2_000)
    if "disks" in focus:
        profile.tearing = 1.0 if "torn-write" in kinds else 0.0
        profile.rot = 0.3 if "bit-rot" in kinds else 0.0


def _draw_conditions(rng: RandomSource, climate: Climate, kinds: Sequence[str]) -> NetworkConditions:
    network_conditions = NetworkConditions()
    if "latency" in kinds:
        network_conditions.usual_us = rng.pick(climate.usual_us)
    if "drop" in kinds:
        network_conditions.drop = rng.pick(climate.drop)
    if "duplicate" in kinds:
        network_conditions.duplicate = rng.pick(climate.duplicate)
    if "reorder" in kinds:
        network_conditions.reorder = rng.pick(climate.reorder)
        network_conditions.late_us = rng.pick(climate.late_us)
    return network_conditions


def focus_of(seed: int) -> tuple[str, ...]:
    """Return the focus of a seed."""
    return FOCUSES[seed // 2 % len(FOCUSES)]
