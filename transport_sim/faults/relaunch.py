"""The upgrade from a release that is too old to mix with: all members stop, and this one starts on their disks."""

from __future__ import annotations

from collections.abc import Callable

from quorate.raft.features import MIN_LEVEL
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.programs import LATEST
from quorate.transport_sim.world.rng import RandomSource

from .source import FaultSource


class Relaunch(FaultSource):
    """Stops the hosts one by one while clients write, so that their logs end differently. One may come back late.

    Args:
        within_us: the time by which the first host has stopped.
        installed: called when all hosts have the new release.
    """

    def __init__(self, cluster: Cluster, rng: RandomSource, within_us: int, installed: Callable[[], None]) -> None:
        super().__init__(cluster, rng)
        self._installed = installed
        self._stopped: dict[str, Host] = {}
        self._scheduler.after(rng.between(within_us // 4, within_us), self._stop_next, rng.shuffle(self._hosts))

    def stop(self) -> None:
        """Install the new release now, if the run has been too short for that. The hosts then stay down."""
        if self._cluster.programs.are_outdated:
            self._install()
        super().stop()

    def _stop_next(self, running: list[Host]) -> None:
        if self.is_stopped:
            return
        if running:
            self._stop(running[0])
            self._scheduler.after(self._rng.between(0, self._timeout_us // 2), self._stop_next, running[1:])
            return
        self._install()
        hosts = self._rng.shuffle(list(self._stopped.values()))
        if hosts and self._rng.happens(0.5):
            self._cluster.faults["late-directory"] += 1
            self._scheduler.after(self._rng.between(4, 10) * self._timeout_us, self._start, hosts.pop())
        for host in hosts:
            self._scheduler.after(self._rng.between(0, self._timeout_us), self._start, host)

    def _stop(self, host: Host) -> None:
        if host.actor is None:
            return
        self._stopped[host.id] = host
        if self._rng.happens(0.5):
            host.stop()
        else:
            host.crash(loses_power=False)

    def _install(self) -> None:
        for host in self._hosts:
            self._stop(host)  # another fault may have started it again
        tails = {(host.node.log.last_index, host.node.log.last_term) for host in self._stopped.values()}
        self._cluster.faults["relaunch"] += 1
        self._cluster.faults["differing-tails"] += len(tails) > 1
        levels = {host.id: self._rng.pick((MIN_LEVEL, LATEST, LATEST)) for host in self._hosts}
        self._cluster.programs.replace_all(levels)
        self._installed()

    def _start(self, host: Host) -> None:
        if host.actor is None and not self.is_stopped:
            host.start()
