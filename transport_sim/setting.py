"""Picks the settings of a random run: members, limits, timeouts, network, disks and clocks.

The shares below apply where the focus of the run does not decide, see `fault_profile.FOCUSES`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from quorate.actors.storage.policy import ALWAYS, NEVER, SyncPolicy
from quorate.raft.config import Config
from quorate.raft.errors import InvalidConfig
from quorate.raft.features import BASE_LEVEL, FEATURE_LEVEL, MIN_LEVEL
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.transport_sim.faults.fault_profile import FaultProfile
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.cluster_setting import MODEL, REAL, Setting
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.places import initial_address
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.slicer import draw_slicing

SPARES = 2
"""Number of standby machines that may become members."""

INTERVALS = 0.06
"""Share of the runs whose disks sync at intervals."""
FORGETTING = 0.03
"""Share of the runs whose disks never sync. Few: each crash there costs a member, so little else happens."""
ALL_REPLIES = (1_500, 1 << 26, 1 << 26, 1 << 26)
"""Limits of the bytes of stored replies; above the limit, no command of a session is applied."""

REAL_SHARE = 0.15
"""Share of the runs with the real storage on their disks. They are slower than those with the model."""

PRIORITIES = 0.25
"""Share of the runs in which two initial members are preferred as leaders."""

PROMPT_COMPARISONS = 0.1
"""Share of our own runs in which members also compare their states on a timer and after restores."""
COMPARE_MS = 3_000

BOARDS = 0.1
"""Share of our own runs in which members run as boards do, without the optional features of the actor."""

MOVING = 0.3
"""Share of the runs with crashes in which machines may restart at another address."""
MOVING_AT_BASE_LEVEL = 0.5
"""Share of those that begin with the oldest release, so that its directories also open at new addresses."""


def draw_setting(
    rng: RandomSource,
    nodes: int,
    kinds: Sequence[str],
    profile: FaultProfile,
    application: Application,
    of_users: bool,
    sync: str | None = None,
    storage: str | None = None,
) -> Setting:
    """Draw random settings for a simulated cluster.

    Args:
        nodes: number of members, 1 to 9.
        kinds: the kinds of faults that may happen.
        application: the state machine under test.
        of_users: whether the state machine is a user's.
        sync: when disks sync entries, see `SyncPolicy`; None for a random policy. A user's machine defaults to `always`
            instead, because such a run tests the machine and not the disks.
        storage: the storage on the disks, one of `host.STORAGES`; None for a random choice. The real storage does not
            support disks that never sync. Nor does it support users' machines, whose commands may be larger than a log
            segment. With the real storage, the policy is `always`, unless `sync` sets another policy or both `storage`
            and `sync` are chosen at random.

    Raises:
        InvalidConfig: the real storage was requested where it is not supported.
    """
    if storage == REAL and (of_users or sync == NEVER.text):
        raise InvalidConfig(
            "storage", storage, "'model' when simulating a custom state machine or disks that never sync"
        )
    focus = profile.focus
    if sync is None and not of_users and storage != REAL:
        policy = _draw_policy(rng.fork("policy"), focus)
    else:
        policy = SyncPolicy.parse(sync or ALWAYS.text)
    if storage is None:
        may_be_real = policy is not NEVER and not of_users
        is_real = REAL in focus or (MODEL not in focus and rng.fork("storage").happens(REAL_SHARE))
        storage = REAL if may_be_real and is_real else MODEL
    # Users' commands must never be too large, and each of their clients must get a session.
    max_entry_bytes, sessions = (1 << 23, 10_000) if of_users else (300, 8)
    # A race takes several timeouts.
    election_timeout_ms = rng.pick((150,) if focus else (150, 300, 300 if profile.themes else 1000))
    # Leases assume a bounded clock drift (L2), so no run with jumping clocks uses them.
    min_ms, max_ms = election_timeout_ms // 4, election_timeout_ms
    least_ms = min_ms if "leases" in focus else 0
    promises_ms = (
        (0,) if Exemption.WILD_CLOCK.covers("clock-jump" in profile.struck) else (least_ms, min_ms, max_ms, max_ms)
    )
    config = Config(
        election_timeout_ms=election_timeout_ms,
        commit_delay_ms=rng.fork("news").pick((0, 5, 5, 20)),
        heartbeat_interval_ms=election_timeout_ms // rng.pick((3, 5) if focus else (3, 5, 10)),
        max_append_entries=rng.pick((1, 4, 1024)),
        max_append_bytes=rng.pick((64, 512, 262_144)),
        window_messages=rng.pick((3, 64) if focus else (1, 3, 64)),
        window_bytes=rng.pick((2_000 if focus else 200, 1 << 22)),
        max_entry_bytes=rng.pick((max_entry_bytes, 1 << 23)),
        max_uncommitted_bytes=rng.pick((2_000, 1 << 26)),
        max_apply_entries=rng.pick((2, 4096)),
        max_pending_reads=3 if focus and rng.fork("reads").happens(0.2) else Config().max_pending_reads,
        snapshot_entries=rng.pick((10, 100, 10_000)),
        snapshot_bytes=1_500 if not of_users and rng.fork("snapshot bytes").happens(0.15) else Config().snapshot_bytes,
        snapshot_growth_percent=rng.fork("growth").pick((0, 0, 50)),
        snapshot_tail_entries=rng.pick((0, 10, 1000)),
        snapshot_chunk_bytes=rng.pick((4000 if focus else 200, 1000, 262_144)),
        lease_promise_ms=rng.pick(promises_ms),
        max_clock_drift_ppm=rng.pick((10_000, 200_000, 200_000)),
        quiescent_timeouts=rng.pick((0, 0, 0, 2)),
        may_lose_acknowledged=int(policy.may_lose_acknowledged),
    )
    if "replication" in profile.themes:
        config = config.replaced(max_append_entries=min(config.max_append_entries, 4))
    if "failover" in focus:
        config = config.replaced(heartbeat_interval_ms=election_timeout_ms // 10, lease_promise_ms=0)
    if "idle" in focus or "lasting" in focus:  # with quiescence, the deadline for progress lies beyond a short run
        config = config.replaced(quiescent_timeouts=2 if "idle" in focus else 0)
    if "snapshots" in profile.themes:
        config = config.replaced(snapshot_entries=10, snapshot_tail_entries=0, snapshot_chunk_bytes=1000)
    ids = [f"n{number}" for number in range(1, nodes + 1 + (SPARES if "membership" in kinds else 0))]
    witnesses = _draw_witnesses(rng.fork("witnesses"), ids, nodes, kinds)
    if "witness" in focus and "membership" in kinds and nodes > 2:
        witnesses.add(ids[1])
    first = tuple(ids[:nodes])
    timeout_ms = rng.pick((500, 2_000, 10_000, 3_600_000))
    few = rng.pick((sessions, 10_000))
    limits = SessionLimits(
        timeout_ms=timeout_ms,
        # Registrations with an unknown outcome fill the session table. If sessions never expired, a small table would
        # lock out new clients.
        sessions=few if timeout_ms < 3_600_000 else 10_000,
        window=rng.pick((2, 16, 1024)),
        session_reply_bytes=rng.pick((500, 1 << 22)),
        # If sessions never expire, each keeps its last reply, and those replies alone would reach a small limit.
        reply_bytes=rng.fork("all replies").pick(ALL_REPLIES) if timeout_ms < 3_600_000 else 1 << 26,
    )
    wanted = _draw_wanted_limits(rng.fork("wanted limits"), ids, limits)
    moving = rng.fork("places")
    can_move = policy is ALWAYS and not of_users and "crash" in profile.struck
    may_move = can_move and ("moves" in focus or moving.happens(MOVING))
    has_addresses = may_move and moving.happens(0.7)  # a restored cluster may have no addresses
    addresses = {id: initial_address(id) for id in first if has_addresses}
    # A node stops if its release is too old, and under the `never` policy it would lose its data on restart.
    is_current = Exemption.VOLATILE_DISK.covers(policy is NEVER) or application.waits_for_schema
    programs = {} if is_current else _draw_feature_levels(rng.fork("programs"), ids, nodes, profile)
    if has_addresses and moving.happens(MOVING_AT_BASE_LEVEL):
        programs = dict.fromkeys(ids, BASE_LEVEL)
    ranked = rng.fork("priorities")
    favourites = ranked.shuffle(first) if "transfer" in kinds and ranked.happens(PRIORITIES) else []
    priorities = dict(zip(favourites, (5, 4), strict=False))
    initial_witnesses = tuple(sorted(witnesses.intersection(first)))
    sliced_work, long_work = draw_slicing(rng.fork("slices"), kinds)
    return Setting(
        ids=ids,
        configuration=Configuration(first, witnesses=initial_witnesses, addresses=addresses, priorities=priorities),
        witnesses=witnesses,
        config=config,
        limits=limits,
        wanted_limits={} if of_users else wanted,
        network_conditions=profile.network_conditions,
        disk_speed=replace(profile.disk_speed, at_once=rng.fork("at once").pick((0.0, 0.0, 0.0, 0.8))),
        policy=policy,
        storage=storage,
        busy=profile.busy,
        slow_restores=rng.fork("restores").pick((0.5,) if "snapshots" in focus else (0.0, 0.0, 0.5))
        if "busy" in kinds
        else 0.0,
        long_snapshots=rng.fork("long snapshots").pick((0.0, 0.0, 0.0, 0.5))
        if "pause" in kinds and not of_users
        else 0.0,
        sliced_work=sliced_work,
        long_work=0.0 if of_users else long_work,
        failing_snapshots=rng.fork("snapshots").pick((0.0, 0.0, 0.0, 0.5)) if "busy" in kinds and not of_users else 0.0,
        drift_ppm=rng.fork("drift").pick((0, config.max_clock_drift_ppm, config.max_clock_drift_ppm))
        if "drift" in kinds
        else 0,
        programs=programs,
        application=application,
        may_move=may_move,
        compare_ms=COMPARE_MS if of_users or rng.fork("comparisons").happens(PROMPT_COMPARISONS) else 0,
        boards=not of_users and rng.fork("boards").happens(BOARDS),
        reserve_bytes=1 << 26
        if of_users
        else rng.fork("reserve").pick((1_000,) if "disks" in focus else (1_000, 10_000, 1 << 26)),
    )


def _draw_wanted_limits(rng: RandomSource, ids: Sequence[str], first: SessionLimits) -> dict[str, SessionLimits]:
    """Draw the session limits that hosts set as leader: the initial limits, one shared new set, or one set per host."""
    kind = rng.pick(("first", "others", "own"))

    def draw() -> SessionLimits:
        return SessionLimits(
            timeout_ms=rng.pick((first.timeout_ms, 2_000)),
            sessions=rng.pick((4, 8, 10_000)),
            window=rng.pick((2, 16, 1024)),
            session_reply_bytes=rng.pick((500, 1 << 22)),
            reply_bytes=rng.pick((400, 1_500, 1 << 26)),
            idle_ms=rng.pick((0, 100, 1_000)),
        )

    common = draw()
    return {} if kind == "first" else {id: common if kind == "others" else draw() for id in ids}


def _draw_feature_levels(rng: RandomSource, ids: Sequence[str], nodes: int, profile: FaultProfile) -> dict[str, int]:
    """Draw the initial feature level of each host, in some of the runs with rolling restarts."""
    if "rolling-restart" not in profile.struck or not (rng.happens(0.2) or "upgrades" in profile.focus):
        return {}
    oldest = rng.pick((1, 1, 2, 3, 4, 5, 6, MIN_LEVEL, MIN_LEVEL, MIN_LEVEL, MIN_LEVEL))
    newest = min(oldest + 2, MIN_LEVEL - 1) if oldest < MIN_LEVEL else FEATURE_LEVEL  # the two kinds never mix
    members = {id: rng.between(oldest, newest) for id in ids[:nodes]}
    if "upgrades" in profile.focus:  # one member alone holds the cluster back
        members = dict.fromkeys(members, min(oldest + 1, newest)) | {rng.pick((ids[0], ids[nodes - 1])): oldest}
    return members | {id: rng.between(oldest, newest) for id in ids[nodes:]}


def set_power_loss(rng: RandomSource, hosts: Sequence[Host], focus: Sequence[str]) -> None:
    """Draw whether crashes are power losses, which lose unsynced data, or process crashes, or a mix of both."""
    power_loss = rng.pick((1.0,) if "disks" in focus else (0.0, 0.5, 1.0))
    for host in hosts:
        host.disk.power_loss = power_loss


def _draw_policy(rng: RandomSource, focus: Sequence[str] = ()) -> SyncPolicy:
    unit = rng.unit()
    if unit < FORGETTING and "interval" not in focus and REAL not in focus:
        return NEVER
    if unit < FORGETTING + INTERVALS or "interval" in focus:
        intervals_ms = (500, 5000) if "disks" in focus else (50, 500, 5000)  # crashes must find unsynced entries
        return SyncPolicy.parse(f"interval({rng.pick(intervals_ms)})")
    return ALWAYS


def _draw_witnesses(rng: RandomSource, ids: list[str], nodes: int, kinds: Sequence[str]) -> set[str]:
    """Draw the hosts that start as witnesses: an initial member, a standby host, or none."""
    witnesses = set()
    if "membership" in kinds and nodes > 2 and rng.happens(0.3):
        witnesses.add(ids[1])
    if len(ids) > nodes and rng.happens(0.3):
        witnesses.add(ids[-1])
    return witnesses
