"""The runs that sweeps, mutants and the reach report share. A seed alone determines each of them."""

from itertools import count

from quorate import Simulation
from quorate.transport_sim.world.rng import RandomSource

CLUSTER_SECONDS = 6
CLUSTER_PERIOD = 5  # every fifth mixed run is a cluster run

PROGRAMS = "calls increments jobs leases schedules queues guests"
COMPANION_SHARE = 0.1  # of the runs that may have a companion

# The workloads that lead a run, and the companions that its seed may add. The seeds take the rows in rotation.
MIXES = (
    ("workers rentals calls jobs leases", f"{PROGRAMS} deploys lives"),
    ("releases", ""),  # only alone does it have witnesses, learners and calm rollouts
    ("workers schedules", f"{PROGRAMS} deploys lives"),
    ("lives", ""),  # only alone may it form several clusters
    ("workers queues", f"{PROGRAMS} releases"),
    ("visitors calls jobs leases", PROGRAMS),
    ("workers releases", PROGRAMS),
    ("workers rentals guests increments", f"{PROGRAMS} deploys lives"),
    ("replicas", "calls guests"),
    ("deploys", ""),  # only alone does it upgrade Quorate, and diverge
    ("workers calls schedules", f"{PROGRAMS} releases"),
    ("workers untyped calls jobs guests", "leases"),
    ("workers deploys lives", PROGRAMS),
    ("workers apps increments", "rentals"),
    ("releases", PROGRAMS),
    ("bucket", ""),
    ("floods", ""),
    ("workers clients", "calls leases"),
    ("standins", ""),
    ("cache", ""),
)
TYPED_MIXES = ("deploys", "releases", "workers rentals", "deploys", "workers releases", "workers rentals apps")
TYPED_STRIDE = 40  # any 40 consecutive cluster runs have each focus, and so some with a typed machine


def cluster(seed):
    """Return a run of `quorate sim run`: bare nodes under faults of the network, the disks and the clocks."""
    return Simulation(seed, nodes=3 if seed % 2 else 5, seconds=CLUSTER_SECONDS)


def service(seed):
    """Return a run of embedded members in worker processes, with one of the mixes of workloads."""
    from tests.workloads import WORKLOADS, simulation  # slow to import, and each planted bug has its own process

    leaders, companions = MIXES[seed % len(MIXES)]
    rng = RandomSource(seed).fork("companions")
    names = leaders.split() + [name for name in companions.split() if rng.happens(COMPANION_SHARE)]
    return simulation(seed, *[WORKLOADS[name] for name in dict.fromkeys(names)])


def mixed(seed):
    """Return a run of either family. Consecutive seeds give consecutive runs of each, so that no focus is skipped."""
    clusters, offset = divmod(seed, CLUSTER_PERIOD)
    return service(seed - clusters - 1) if offset else cluster(clusters)


def typed(seed):
    """Return a run with a typed machine: of a cluster for an even seed, and otherwise of a service."""
    from tests.workloads import WORKLOADS, simulation

    if seed % 2:
        return simulation(seed, *[WORKLOADS[name] for name in TYPED_MIXES[seed // 2 % len(TYPED_MIXES)].split()])
    runs = map(cluster, count(seed * TYPED_STRIDE + seed // 2 % TYPED_STRIDE))
    return next(run for run in runs if run.deploys)


FAMILIES = {family.__name__: family for family in (cluster, service, mixed, typed)}
