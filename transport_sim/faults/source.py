"""The base class of everything that injects faults into a cluster."""

from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.rng import RandomSource


class FaultSource:
    """Injects faults into one cluster, with random decisions of its own, until it is stopped."""

    def __init__(self, cluster: Cluster, rng: RandomSource) -> None:
        self.is_stopped = False
        self.held = False  # while another source needs the cluster to itself
        self._cluster = cluster
        self._rng = rng
        self._scheduler = cluster.scheduler
        self._network = cluster.network
        self._hosts = cluster.hosts
        self._timeout_us = cluster.timeout_us

    @property
    def is_active(self) -> bool:
        """Whether new faults may be injected now."""
        return not self.is_stopped and not self.held

    def stop(self) -> None:
        self.is_stopped = True
