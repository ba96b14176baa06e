"""Aims faults and requests at a node that is between two slices of its work on a typed machine (contract N11)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE, Backup
from quorate.raft.messages import Append
from quorate.transport_sim.checks.backups import check_backup
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host

from .injector import Injector
from .operator import Operator
from .rolling import RollingRestart
from .source import FaultSource

SHARE = 0.2  # of the rests
COOLDOWN_TIMEOUTS = 3  # at most; lets the cluster make progress in between


class Interruptions(FaultSource):
    """Prolongs some rests, and disturbs the node meanwhile. The arguments are those of `TargetedFaults`."""

    def __init__(
        self,
        cluster: Cluster,
        injector: Injector,
        operator: Operator,
        read: Callable[[Host, str], object],
        propose: Callable[[Host], Callable[[], None]],
    ) -> None:
        super().__init__(cluster, cluster.rng.fork("interruptions"))
        self._injector = injector
        self._operator = operator
        self._read = read
        self._propose = propose
        self._rolling = RollingRestart(cluster, install=lambda host: None)
        self._rests: dict[str, int] = {}
        self._due_us = 0
        self._actions = [injector.strike, self._stop_cleanly, self._move_leadership, self._change_members, self._ask]
        self._actions += [injector.strike, self._overtake]
        cluster.turn_checks.append(self._turn_ended)

    def stop(self) -> None:
        super().stop()
        self._rolling.stop()

    def _turn_ended(self, host: Host) -> None:
        if not host.slicer.is_resting or self._rests.get(host.id) == host.slicer.rests:
            return
        self._rests[host.id] = host.slicer.rests
        now_us = self._scheduler.now_us
        if now_us >= self._due_us and self._injector.is_active and self._rng.strikes("worst-moment", SHARE):
            self._due_us = now_us + self._rng.between(0, COOLDOWN_TIMEOUTS * self._timeout_us)
            host.slicer.prolong(self._rng.between(1, 2 * self._timeout_us // 1000))
            self._scheduler.after(0, self._interrupt, host)

    def _interrupt(self, host: Host) -> None:
        if host.slicer.is_resting and self._injector.is_active:
            self._rng.pick(self._actions)(host)

    def _stop_cleanly(self, host: Host) -> None:
        if not self._rolling.is_in_flight:
            self._rolling.begin([host], in_good_order=True, down_us=self._timeout_us // 10, pause_us=0)

    def _move_leadership(self, host: Host) -> None:
        leader = self._cluster.leader() or host
        leader.transfer(None if leader is host else host.id, lambda error, result: None)

    def _change_members(self, host: Host) -> None:
        if (leader := self._cluster.leader()) is not None:
            self._operator.prompt("membership", leader)

    def _ask(self, host: Host) -> None:
        for consistency in (LEASE, LINEARIZABLE):
            self._read(host, consistency)
        host.read(STALE, lambda error, result: None)
        host.tell(Backup(partial(check_backup, self._cluster, host)))

    def _overtake(self, host: Host) -> None:
        """Withhold entries from a follower while its leader compacts them, so that it needs a snapshot."""
        leader = self._cluster.leader()
        if leader is None or leader is host:
            return
        host.slicer.prolong(4 * self._timeout_us // 1000)
        hold = self._network.hold([(leader.id, host.id)], (Append,))
        self._scheduler.after(self._timeout_us, self._propose(leader))
        self._scheduler.after(self._timeout_us, _ask_for_snapshot, leader)
        self._scheduler.after(4 * self._timeout_us, self._network.release, hold)


def _ask_for_snapshot(host: Host) -> None:
    host.node.snapshots.goal = max(host.node.snapshots.goal, host.node.log.applied_index)
