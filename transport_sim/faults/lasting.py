"""Persistent faults under otherwise constant conditions: the healthy members must make progress (P1, P2)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from quorate.raft.messages import Append, AppendAccepted, Heartbeat, VoteReply
from quorate.transport_sim.checks.conditions import STEPS
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.byte_disk import ByteDisk
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.rng import RandomSource

from . import partitions
from .source import FaultSource

LASTS = 3 * STEPS
"""Length of a constant-condition period, in multiples of an election timeout plus a write to the slowest disk.

This allows time for a disk to count as hung, plus two of the liveness checker's periods.
"""

SLOW = 0.5
"""Fraction of constant-condition periods in which every disk is slow."""

MAX_LOST = 0.01  # more would lengthen the limit for progress beyond the period
MAX_LATE = 0.02
FINAL = 0.5
"""Fraction of the other runs that end with a period. It costs little, because it ends once there is progress."""
FINAL_TIMEOUTS = 3  # its minimum length

PARTIAL = 0.25
"""Fraction of periods with a bridge or a ring in place of faulty hosts."""

HANGS_US = 3_600_000_000


class Lasting(FaultSource):
    """Injects persistent faults: for a period, some hosts, usually a minority, keep or repeat the same fault.

    `hold` suspends or resumes all other faults.
    """

    def __init__(self, cluster: Cluster, rng: RandomSource, hold: Callable[[bool], None], focus: Sequence[str]) -> None:
        super().__init__(cluster, rng)
        self._hold = hold
        self._focus = focus
        self._is_in_flight = False
        self._broken: list[Host] = []  # machines to restart when the period ends
        self._slowed: set[Host] = set()
        self._speeds = {host.id: host.disk.speed for host in cluster.hosts}
        self._conditions = cluster.network.network_conditions
        self._ends = 0  # how many periods have ended
        self._length_us = 0

    def begin_finally(self, end_us: int) -> None:
        """Schedule a single period, shortly before the faults end."""
        self._scheduler.at(end_us - FINAL_TIMEOUTS * self._timeout_us, self._begin)

    def outlast_stall(self) -> None:
        """Extend the current period while an able group stalls, so that healing does not hide a violation of P1."""
        self.is_stopped = True
        scheduler = self._scheduler
        liveness = self._cluster.liveness
        since_us = scheduler.now_us - self._timeout_us // 2
        while self._is_in_flight and liveness.advanced_us < since_us:
            is_overdue = scheduler.now_us - since_us > 2 * self._length_us
            if is_overdue or not any(liveness.conditions.able_groups(scheduler.now_us)):
                return
            scheduler.run_until(scheduler.now_us + self._timeout_us // 4)

    def stop(self) -> None:
        """End the current period and start no more."""
        self.is_stopped = True
        if self._is_in_flight:
            self._end()
        for host in self._hosts:
            # A job with many syncs that started on a slow disk would otherwise overrun the recovery deadline.
            if isinstance(host.disk, ByteDisk) and host in self._slowed:
                host.disk.retime()

    def begin_soon(self) -> None:
        """Schedule a period. Others follow it."""
        self._scheduler.after(self._rng.between(200_000, 1_000_000 if self._focus else 3_000_000), self._begin)

    def _begin(self) -> None:
        """Heal all faults, then inject one persistent fault on each of a few machines."""
        if self.is_stopped or not self._rng.strikes("lasting"):
            return
        if self._focus and self._cluster.leader() is None:  # the victims are chosen from a leader's configuration
            self._scheduler.after(self._timeout_us, self._begin)
            return
        self._is_in_flight = True
        self._hold(True)
        self._network.heal()
        self._network.late.clear()
        network_conditions = self._conditions = self._network.network_conditions
        self._network.network_conditions = replace(
            network_conditions,
            usual_us=min(network_conditions.usual_us, self._timeout_us // 50),
            drop=min(network_conditions.drop, MAX_LOST),
            reorder=min(network_conditions.reorder, MAX_LATE),
        )
        slowest_us = 0
        if self._focus:  # slower disks would need more time than a short run has
            slowest_us = self._timeout_us * 11 // 10 if "slow" in self._focus else 0
        elif self._rng.happens(SLOW):
            slowest_us = self._timeout_us * self._rng.pick((2, 12, 12, 12, 20, 50)) // 10
        for host in self._hosts:
            host.disk.make_space()
            if host.actor is None and host.starts:
                host.start()
            if slowest_us:
                self._slow_down(host, slowest_us)
            else:
                host.disk.speed = replace(host.disk.speed, stall=0.0)
        self._afflict()
        self._length_us = LASTS * (self._timeout_us + slowest_us)
        self._scheduler.after(self._length_us, self._end_unless_stopped)

    def _afflict(self) -> None:
        if self._rng.happens(0.5) and self._strand_favourite():
            return
        leader = self._cluster.leader()
        if leader is not None and self._rng.happens(PARTIAL):
            voters = leader.node.configuration.voters
            shape = self._rng.pick((partitions.bridge, partitions.ring))
            self._cut(shape(self._rng, voters) or partitions.bridge(self._rng, voters))
            return
        faults: list[Callable[[Host], None]]
        faults = [self._fill, self._hang, self._slow, self._cut_off, self._silence, self._deafen, self._stop]
        for repeated in (self._pause, self._restart, self._flap, self._delay):
            faults.append(partial(self._repeat, self._ends, repeated))
        for host in self._victims():
            if host.actor is not None:
                self._rng.pick(faults)(host)

    def _victims(self) -> list[Host]:
        """Return a minority of the voters, often including the leader. Full voters are chosen before witnesses."""
        leader = self._cluster.leader()
        if leader is None:
            return []
        configuration = leader.node.configuration
        voters = configuration.voters
        victims = [host for host in self._rng.shuffle(self._hosts) if host.id in voters and host is not leader]
        victims.sort(key=lambda host: host.id in configuration.witnesses)
        if self._rng.happens(0.4):
            victims.insert(0, leader)
        return victims[: self._rng.between(min(1, (len(voters) - 1) // 2), (len(voters) - 1) // 2)]

    def _end_unless_stopped(self) -> None:
        if not self.is_stopped:
            self._end()
            self.begin_soon()

    def _end(self) -> None:
        self._is_in_flight = False
        self._ends += 1
        self._network.heal()
        self._network.network_conditions = self._conditions
        for host in self._hosts:
            host.disk.speed = self._speeds[host.id]
            host.disk.make_space()
        for host in self._broken:
            host.crash()
            host.start()
        self._broken.clear()
        self._hold(False)

    # Faults

    def _fill(self, host: Host) -> None:
        host.disk.space.fill()

    def _hang(self, host: Host) -> None:
        host.disk.stall(HANGS_US)
        self._broken.append(host)

    def _slow(self, host: Host) -> None:
        self._slow_down(host, self._timeout_us * self._rng.between(5, 80) // 10)
        self._broken.append(host)

    def _slow_down(self, host: Host, least_us: int) -> None:
        self._slowed.add(host)
        host.disk.speed = DiskSpeed(least_us=least_us, hasty=0.0)

    def _cut_off(self, host: Host) -> None:
        self._cut(partitions.between([host.id], self._others(host)))

    def _silence(self, host: Host) -> None:
        self._cut({(host.id, other) for other in self._others(host)})

    def _deafen(self, host: Host) -> None:
        self._cut({(other, host.id) for other in self._others(host)})

    def _strand_favourite(self) -> bool:
        """Connect the top-priority voter only to the next in priority, so that transfers to the former keep failing."""
        leader = self._cluster.leader()
        if leader is None or not leader.node.configuration.priorities or len(leader.node.configuration.voters) < 2:
            return False
        configuration = leader.node.configuration
        first, second, *_ = sorted(configuration.voters, key=configuration.priority, reverse=True)
        self._cut(partitions.between([first], [host.id for host in self._hosts if host.id not in (first, second)]))
        return True

    def _others(self, host: Host) -> list[str]:
        return [other.id for other in self._hosts if other is not host]

    def _cut(self, links: partitions.Links) -> None:
        self._network.cut = self._network.cut | links

    def _stop(self, host: Host) -> None:
        host.crash()
        self._broken.append(host)

    # Repeated faults

    def _repeat(self, ends: int, fault: Callable[[Host, int], None], host: Host) -> None:
        if ends == self._ends:
            duration_us = self._rng.between(self._timeout_us // 4, 2 * self._timeout_us)
            fault(host, duration_us)
            self._scheduler.after(duration_us + self._timeout_us // 4, self._repeat, ends, fault, host)

    def _pause(self, host: Host, duration_us: int) -> None:
        host.pause(duration_us)

    def _restart(self, host: Host, duration_us: int) -> None:
        if host.actor is not None:
            host.crash()
            host.start()

    def _flap(self, host: Host, duration_us: int) -> None:
        self._network.cut = self._network.cut ^ partitions.between([host.id], self._others(host))

    def _delay(self, host: Host, duration_us: int) -> None:
        links = partitions.between([host.id], self._others(host))
        hold = self._network.hold(links, [self._rng.pick((Append, AppendAccepted, Heartbeat, VoteReply))])
        self._scheduler.after(duration_us, self._network.release, hold)
