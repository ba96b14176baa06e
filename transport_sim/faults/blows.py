"""How `pairing.py` causes each fault and provokes each mechanism, and how it prolongs a state. All of them pass."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import Any, NamedTuple

from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE, Backup
from quorate.raft.messages import Append, Heartbeat, Message
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.rng import RandomSource

from . import partitions
from .backups import check_backup
from .fault_profile import FaultProfile
from .injector import Injector
from .operator import Operator
from .states import Work
from .tracker import Moment

SLOW_TO_PROVOKE = frozenset(("pre-vote", "truncation", "download"))
"""The states whose actions need more than an election timeout."""


class Aim(NamedTuple):
    """Where an action strikes, and for how long. `process` is the worker that is in the state, if there is one."""

    host: Host
    process: Any
    lasts_us: int
    rng: RandomSource


Action = Callable[[Aim], object]


def prolong(cluster: Cluster, moment: Moment, lasts_us: int, kinds: Collection[str]) -> None:
    """Delay what a state waits for, if the run may have that kind of fault."""
    awaits = moment.state.awaits
    if isinstance(awaits, Work):
        if awaits.value in kinds:
            delay_work(cluster, moment.host, awaits, lasts_us)
    elif awaits and "latency" in kinds:
        _withhold(cluster, moment.host, awaits, lasts_us)


def delay_work(cluster: Cluster, host: Host, work: Work, lasts_us: int) -> None:
    """Make a host's disk or state machine stand still in the middle of what it is doing."""
    if work is Work.DISK:
        host.disk.freeze(lasts_us)
    elif host.slicer.is_resting:
        host.slicer.prolong(lasts_us // 1000)
    else:
        host.restorer.prolong(lasts_us)
    _announce(cluster, host, work.value, lasts_us)


def ask_for_snapshot(host: Host) -> None:
    """Ask for a snapshot now, as a board's storage does when it is short of space."""
    host.node.snapshots.goal = max(host.node.snapshots.goal, host.node.log.applied_index)


def ask_for_backup(cluster: Cluster, host: Host) -> None:
    """Ask for a backup of a typed machine, and check what it holds."""
    host.tell(Backup(partial(check_backup, cluster, host)))


def _announce(cluster: Cluster, host: Host, kind: str, lasts_us: int) -> None:
    """Signal a fault, and tell the check of progress that the host's conditions change now and when it ends."""

    def note_change() -> None:
        host.changes += 1

    host.notice(kind)
    note_change()
    cluster.scheduler.after(lasts_us, note_change)


def _withhold(cluster: Cluster, host: Host, types: Collection[type[Message]], lasts_us: int) -> None:
    hold = cluster.network.hold([(other.id, host.id) for other in cluster.hosts if other is not host], types)
    cluster.scheduler.after(lasts_us, cluster.network.release, hold)


def _ignore(error: Exception | None, result: object) -> None:
    pass


class Blows:
    """The actions that leave every node running, which are the same in a bare cluster and in a service."""

    def __init__(self, cluster: Cluster, kinds: Collection[str]) -> None:
        self._cluster = cluster
        self._scheduler = cluster.scheduler
        self._network = cluster.network
        self._kinds = kinds

    def actions(self) -> dict[str, Action]:
        """Return the actions by the fault or the state that they cause."""
        cluster = self._cluster
        actions: dict[str, Action] = {
            "busy": self._overload,
            "slow-disk": lambda aim: delay_work(cluster, aim.host, Work.DISK, aim.lasts_us),
            "save": lambda aim: ask_for_snapshot(aim.host),
        }
        ids = cluster.setting.ids
        if len(ids) == 1:
            return actions
        for kind in ("latency", "drop", "duplicate", "reorder"):
            actions[kind] = partial(self._disturb_messages, kind)
        actions["partition"] = lambda aim: self._cut(aim, partitions.around(aim.host.id, ids))
        actions["one-way"] = lambda aim: self._cut(aim, partitions.one_way(aim.rng, ids, aim.host.id))
        if len(ids) >= partitions.MIN_BRIDGE_MEMBERS:
            actions["bridge"] = lambda aim: self._cut(aim, partitions.bridge(aim.rng, ids))
        if len(ids) >= partitions.MIN_RING_MEMBERS:
            actions["ring"] = lambda aim: self._cut(aim, partitions.ring(aim.rng, ids))
        if "transfer" in self._kinds:
            actions["transfer"] = self._transfer
        if "latency" in self._kinds:
            actions["pre-vote"] = lambda aim: _withhold(cluster, aim.host, (Append, Heartbeat), aim.lasts_us)
        return actions

    def _disturb_messages(self, kind: str, aim: Aim) -> None:
        links = partitions.around(aim.host.id, self._cluster.setting.ids)
        self._network.disturb(kind, links, aim.lasts_us)

    def _cut(self, aim: Aim, links: partitions.Links) -> None:
        self._network.cut_for(links, aim.lasts_us)

    def _overload(self, aim: Aim) -> None:
        aim.host.is_overloaded = True
        _announce(self._cluster, aim.host, "busy", aim.lasts_us)
        self._scheduler.after(aim.lasts_us, setattr, aim.host, "is_overloaded", False)

    def _transfer(self, aim: Aim) -> None:
        if (leader := self._cluster.leader()) is not None:
            leader.transfer(None if leader is aim.host else aim.host.id, _ignore)


class ClusterBlows(Blows):
    """All actions of a bare cluster. The other arguments are those of `TargetedFaults`."""

    def __init__(
        self,
        cluster: Cluster,
        kinds: Collection[str],
        profile: FaultProfile,
        injector: Injector,
        operator: Operator,
        read: Callable[[Host, str], object],
        propose: Callable[[Host], Callable[[], None]],
    ) -> None:
        super().__init__(cluster, kinds)
        self._profile = profile
        self._injector = injector
        self._operator = operator
        self._read = read
        self._propose = propose

    def actions(self) -> dict[str, Action]:
        injector = self._injector
        actions = super().actions() | {
            "crash": lambda aim: injector.switch_off(aim.host, aim.lasts_us),
            "pause": lambda aim: aim.host.pause(aim.lasts_us),
            "read": self._ask,
            "write": self._write,
        }
        if "clock-jump" in self._profile.struck:  # other runs may have leases
            actions["clock-jump"] = lambda aim: aim.host.jump_clock(injector.draw_jump_us(aim.rng))
        if self._profile.rot:
            actions["bit-rot"] = lambda aim: injector.wipe(aim.host)
        if not Exemption.VOLATILE_DISK.covers(self._cluster.hosts[0].disk.forgets):
            actions["rolling-restart"] = lambda aim: injector.stop_cleanly(aim.host, aim.lasts_us)
            actions["disk-error"] = lambda aim: setattr(aim.host.disk, "fails", True)
            actions["disk-full"] = self._fill_disk
        if "membership" in self._kinds:
            actions["change"] = lambda aim: self._operator.reseat(aim.host)
            actions["joint"] = self._swap_voters
        if "partition" in self._kinds:
            actions["truncation"] = self._depose
        if "drop" in self._kinds:
            actions["download"] = self._leave_behind
        return actions

    def _fill_disk(self, aim: Aim) -> None:
        aim.host.disk.space.fill()
        self._scheduler.after(aim.lasts_us, aim.host.disk.make_space)

    def _ask(self, aim: Aim) -> None:
        host = aim.host
        for consistency in (LEASE, LINEARIZABLE):
            self._read(host, consistency)
        host.read(STALE, _ignore)
        if host.replay is not None and self._profile.focus:  # the check cannot construct a user's machine
            ask_for_backup(self._cluster, host)

    def _write(self, aim: Aim) -> None:
        lasts_us = min(aim.lasts_us, self._cluster.timeout_us)
        self._scheduler.after(lasts_us, self._propose(self._cluster.leader() or aim.host))

    def _swap_voters(self, aim: Aim) -> None:
        if (leader := self._cluster.leader()) is not None:
            self._operator.swap_voters(leader)

    def _depose(self, aim: Aim) -> None:
        """Cut the leader off with new entries, until the others have elected another."""
        if (leader := self._cluster.leader()) is not None:
            self._write(aim)
            self._injector.cut(partitions.around(leader.id, self._cluster.setting.ids), aim.lasts_us)

    def _leave_behind(self, aim: Aim) -> None:
        """Let the leader compact entries that a follower has missed."""
        leader = self._cluster.leader()
        if leader is not None and leader is not aim.host:
            self._write(aim)
            self._network.disturb("drop", {(leader.id, aim.host.id)}, aim.lasts_us // 2)
            self._scheduler.after(aim.lasts_us // 3, ask_for_snapshot, leader)
