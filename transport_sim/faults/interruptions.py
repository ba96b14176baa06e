"""Aims faults and requests at a node that is between two slices of its work on a typed machine (contract N11)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE, Backup
from quorate.raft.messages import Append
from quorate.transport_sim.checks.quorums import suffices
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host

from .backups import check_backup
from .injector import Injector
from .operator import Operator
from .rolling import RollingRestart
from .source import FaultSource

SHARE = 0.2  # of the rests
COOLDOWN_TIMEOUTS = 3  # at most; lets the cluster make progress in between
OVERTAKE_TIMEOUTS = 8
MAX_TAIL_ENTRIES = 10  # with more, the leader would still have the entries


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
        self._may_overtake = cluster.setting.config.snapshot_tail_entries <= MAX_TAIL_ENTRIES  # once in a run
        self._actions = [injector.strike, self._stop_cleanly, self._move_leadership, self._change_members, self._ask]
        self._actions.append(injector.strike)  # it stands for many kinds
        cluster.turn_checks.append(self._turn_ended)

    def stop(self) -> None:
        super().stop()
        self._rolling.stop()

    def _turn_ended(self, host: Host) -> None:
        if not host.slicer.is_resting or self._rests.get(host.id) == host.slicer.rests:
            return
        self._rests[host.id] = host.slicer.rests
        now_us = self._scheduler.now_us
        if not self._injector.is_active:
            return
        if self._can_be_overtaken(host) and self._rng.strikes("worst-moment", SHARE):
            self._overtake(host)
        elif now_us >= self._due_us and self._rng.strikes("worst-moment", SHARE):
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

    def _can_be_overtaken(self, host: Host) -> bool:
        """Whether the others can commit without this host."""
        leader = self._cluster.leader()
        if not self._may_overtake or leader is None or leader is host or not leader.node.may_propose():
            return False
        others = [each for each in self._hosts if each is not host and each.actor is not None]
        return not self._network.cut and suffices(self._cluster.checker.configurations(), others)

    def _overtake(self, host: Host) -> None:
        """Withhold entries from a follower while the others compact them, so that it needs a snapshot."""
        self._may_overtake = False
        lasts_us = OVERTAKE_TIMEOUTS * self._timeout_us
        host.slicer.prolong(lasts_us // 1000)
        hold = self._network.hold([(other.id, host.id) for other in self._hosts], (Append,))
        self._scheduler.after(lasts_us, self._network.release, hold)
        self._injector.held = True  # or the leader would seldom get that far
        self._scheduler.after(lasts_us // 2, setattr, self._injector, "held", False)
        for after_us in range(0, lasts_us // 2, self._timeout_us):
            self._scheduler.after(after_us, self._write_and_compact)

    def _write_and_compact(self) -> None:
        leader = self._cluster.leader()
        if leader is not None and self.is_active:
            self._scheduler.after(self._timeout_us, self._propose(leader))
            leader.node.snapshots.goal = max(leader.node.snapshots.goal, leader.node.log.applied_index)
