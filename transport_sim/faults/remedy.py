"""What an operator does when every holder of the code in force is gone, and other code may not replay its entries."""

from __future__ import annotations

from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host

from .rolling import RollingRestart


class Remedy:
    """Follows the error: starts the previous release on a member, stops it cleanly, and deploys again (contract T5)."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._rolling = RollingRestart(cluster, _deploy_again)
        self._look()

    def _look(self) -> None:
        cluster = self._cluster
        cluster.scheduler.after(cluster.timeout_us, self._look)
        replicas = [host for host in cluster.hosts if host.actor is not None and host.replay is not None]
        refused = [host for host in replicas if _is_refused(host) and host.previous is None]
        done = [host for host in replicas if host.previous is not None and _has_replayed(host)]
        if refused:
            host = max(refused, key=lambda host: host.snapshot_index)
            cluster.faults["old-machine"] += 1
            host.stop()
            host.roll_back()
            host.start()
        elif done and not self._rolling.is_in_flight:
            self._rolling.begin(done, True, 1, 1)


def _deploy_again(host: Host) -> None:
    host.previous = None


def _is_refused(host: Host) -> bool:
    return host.replay is not None and "start the release that wrote it" in host.replay.why_not_ready()


def _has_replayed(host: Host) -> bool:
    return host.replay is not None and host.replay.is_verified()
