"""Faults during bootstrap and machine replacement, when a member id is bound to a disk (contract M6).

Members disagree about the membership only if some of them miss the entries that bind an id, and the disagreement shows
only in an election. So each scenario keeps one member out of contact and then forces an election.
"""

from __future__ import annotations

from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.rng import RandomSource

from . import partitions
from .injector import Injector
from .replacement import Replacement
from .source import FaultSource

LATE_STARTS = 0.25  # share of the runs in which some initial members miss the first election
REPLACEMENTS = 0.5  # share of the runs in which healthy machines are replaced
MAX_TIMEOUTS = 20  # election timeouts after which a stalled scenario is abandoned


class Turnover(FaultSource):
    """Starts initial members late and, if `loses_disks`, replaces hosts while another member is down."""

    def __init__(
        self,
        cluster: Cluster,
        rng: RandomSource,
        injector: Injector,
        replacement: Replacement,
        loses_disks: bool,
        focus: tuple[str, ...],
    ) -> None:
        super().__init__(cluster, rng)
        self._injector = injector
        self._replacement = replacement
        if rng.happens(LATE_STARTS) or "turnover" in focus:
            self._scheduler.after(0, self._delay_minority)
        if ("turnover" in focus if focus else rng.happens(REPLACEMENTS)) and loses_disks:
            self._schedule_replacement()

    def _delay_minority(self) -> None:
        voters = self._cluster.setting.configuration.voters
        for id in self._rng.shuffle(voters)[: (len(voters) - 1) // 2]:
            delay_us = self._rng.between(4 * self._timeout_us, 8 * self._timeout_us)
            if self._rng.strikes("late-start"):
                self._cluster.host(id).crash()
                self._scheduler.after(delay_us, self._arrive, self._cluster.host(id))

    def _arrive(self, host: Host) -> None:
        if not self._injector.is_stopped and host.actor is None:
            host.start()
            leader = self._cluster.leader()
            if leader is not None and self._rng.happens(0.6) and self._rng.strikes("crash"):
                self._injector.switch_off(leader, 3 * self._timeout_us)  # before it can bind the late member's id
            else:
                self._scheduler.after(self._rng.between(0, self._timeout_us // 4), self._depose)

    def _depose(self) -> None:
        """Force an election, with or without the old leader."""
        leader = self._cluster.leader()
        restarts = self._rng.happens(0.5)
        if leader is None or not self._injector.is_active or not self._rng.strikes("crash"):
            return
        if restarts:
            leader.crash()
            leader.start()
        else:
            self._injector.switch_off(leader)

    def _schedule_replacement(self) -> None:
        self._scheduler.after(self._rng.between(self._timeout_us, 5 * self._timeout_us), self._replace)

    def _replace(self) -> None:
        if self._injector.is_stopped:
            return
        leader = self._cluster.leader()
        voters = () if leader is None else leader.node.configuration.voters
        others = [host for host in self._rng.shuffle(self._cluster.hosts) if host.id in voters and host is not leader]
        comes_back = self._rng.happens(0.5)
        may_begin = others and self._injector.is_active and self._replacement.may_begin(others[0])
        if not may_begin or not self._rng.strikes("replacement"):
            self._schedule_replacement()
            return
        victim = others[0]
        victim.crash()
        self._replacement.begin(victim, comes_back)
        away = [others[1].id] if len(voters) >= 5 else []  # the others still form a majority
        links = self._isolate(away)
        if away:
            self._cluster.network.cut = links
        self._wait_for_promotion(victim, away, links, self._scheduler.now_us + MAX_TIMEOUTS * self._timeout_us)

    def _isolate(self, ids: list[str]) -> partitions.Links:
        return partitions.between(ids, [host.id for host in self._cluster.hosts if host.id not in ids])

    def _wait_for_promotion(self, host: Host, away: list[str], links: partitions.Links, deadline_us: int) -> None:
        """Once `host` is a voter again, restart it and force an election, often with only `away` reachable."""
        is_voter = host.actor is not None and host.node.configuration.votes(host.id)
        is_voter = is_voter and host.node.configuration.incarnations.get(host.id) == host.disk.incarnation
        if not is_voter and self._scheduler.now_us < deadline_us and not self._injector.is_stopped:
            self._scheduler.after(self._timeout_us // 4, self._wait_for_promotion, host, away, links, deadline_us)
            return
        if self._cluster.network.cut is links:
            self._cluster.network.heal()
        alone = self._rng.happens(0.7)
        if is_voter and self._injector.is_active and self._rng.strikes("crash"):
            host.crash()  # the restart resets its commit index
            host.start()
            if alone:
                self._injector.cut(self._isolate([host.id, *away]))
            else:
                self._depose()
        self._schedule_replacement()
