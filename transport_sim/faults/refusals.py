"""Refused connections, from which followers learn that their leader's process has exited (contract E13)."""

from __future__ import annotations

from collections.abc import Sequence

from transport_sim.world.host import Host
from transport_sim.world.network import Network
from transport_sim.world.rng import RandomSource
from transport_sim.world.scheduler import Scheduler

RECONNECT_US = 100_000  # ZeroMQ's reconnect interval
LATE = 0.1  # fraction of reports that are delayed, possibly until the process has restarted
KILLED_LEADERS, KILLED_OTHERS = 0.5, 0.1  # share of crashes that kill only the process


class Refusals:
    """Kills processes, and reports refused connections to the other members: promptly, late, or falsely."""

    def __init__(
        self, scheduler: Scheduler, rng: RandomSource, network: Network, hosts: Sequence[Host], timeout_us: int
    ) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self._network = network
        self._hosts = hosts
        self._timeout_us = timeout_us

    def crash(self, host: Host) -> None:
        """Kill a host's process or cut its power. Only a machine that is still up refuses connections."""
        if self._rng.strikes("kill", KILLED_OTHERS if host.node.leading is None else KILLED_LEADERS):
            host.crash(loses_power=False)
            self.process_ended(host)
        else:
            host.crash()

    def process_ended(self, ended: Host) -> None:
        """Make the other members try to reconnect to a host whose process has exited."""
        for host in self._hosts:
            if host is not ended:
                self._scheduler.after(self._rng.between(0, RECONNECT_US), self._reconnect, host, ended, ended.starts)

    def refuse_falsely(self, leader: Host | None) -> None:
        """Refuse some members' connections to a leader that is running, as a firewall may."""
        refused = self._rng.shuffle(self._hosts)[: self._rng.between(1, len(self._hosts))]
        if leader is not None and self._rng.strikes("false-refusal"):
            for host in refused:
                self._report(host, leader)

    def _reconnect(self, host: Host, ended: Host, starts: int) -> None:
        if ended.starts != starts or not _follows(host, ended):
            return
        if (host.id, ended.id) not in self._network.cut:
            delay_us = self._rng.between(0, 2 * self._timeout_us)
            self._scheduler.after(delay_us if self._rng.strikes("late-refusal", LATE) else 0, self._report, host, ended)
        self._scheduler.after(RECONNECT_US, self._reconnect, host, ended, starts)

    def _report(self, host: Host, leader: Host) -> None:
        if not _follows(host, leader):  # the transport reports refusals only for the leader
            return
        if leader.actor is not None:
            self._network.changes += 1  # a false refusal counts as a link fault, so it may cause an election (P2)
        host.report_peer_down(leader.id)


def _follows(host: Host, leader: Host) -> bool:
    return host is not leader and host.actor is not None and host.node.role.leader == leader.id
