"""The runs that sweeps, mutants and the reach report share. A seed alone determines each of them."""

from quorate import Simulation
from tests.workloads import WORKLOADS, simulation

CLUSTER_SECONDS = 6
CLUSTER_PERIOD = 5  # every fifth mixed run is a cluster run

MIXES = (
    "workers calls jobs leases",
    "releases",
    "workers schedules",
    "lives",
    "workers queues",
    "deploys",
    "visitors calls jobs leases",
    "workers releases",
    "workers guests increments",
    "replicas calls",
    "workers calls schedules queues",
    "releases",
    "workers calls jobs leases schedules queues deploys lives",
)


def cluster(seed):
    """Return a run of `quorate sim run`: bare nodes under faults of the network, the disks and the clocks."""
    return Simulation(seed, nodes=3 if seed % 2 else 5, seconds=CLUSTER_SECONDS)


def service(seed):
    """Return a run of embedded members in worker processes, with one of the mixes of workloads."""
    return simulation(seed, *[WORKLOADS[name] for name in MIXES[seed % len(MIXES)].split()])


def mixed(seed):
    """Return a run of either family. Consecutive seeds give consecutive runs of each, so that no focus is skipped."""
    clusters, offset = divmod(seed, CLUSTER_PERIOD)
    return service(seed - clusters - 1) if offset else cluster(clusters)


FAMILIES = {family.__name__: family for family in (cluster, service, mixed)}
