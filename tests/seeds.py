"""The runs that sweeps, mutants and the reach report share. A seed alone determines each of them."""

from quorate import Simulation
from quorate.transport_sim.world.rng import RandomSource

CLUSTER_SECONDS = 6
CLUSTER_PERIOD = 5  # every fifth mixed run is a cluster run

PROGRAMS = "calls increments jobs leases schedules queues guests"
APPS_PERIOD = 8  # `apps` rotates five groups of drills, so it needs five of any 40 seeds
COMPANION_SHARE = 0.1  # of the runs that may have a companion

# The workloads that lead a run, and the companions that its seed may add. Any 40 consecutive seeds have every row.
MIXES = (
    ("workers calls jobs leases", f"{PROGRAMS} deploys lives"),
    ("releases", ""),  # only alone does it have witnesses, learners and calm rollouts
    ("workers schedules", f"{PROGRAMS} deploys lives"),
    ("lives", ""),  # only alone may it form several clusters
    ("workers queues", f"{PROGRAMS} releases"),
    ("canaries", ""),
    ("visitors calls jobs leases", PROGRAMS),
    ("workers releases", PROGRAMS),
    ("workers guests increments", f"{PROGRAMS} deploys lives"),
    ("replicas", "calls guests"),
    ("deploys", ""),  # only alone does it upgrade Quorate, and diverge
    ("workers calls schedules", f"{PROGRAMS} releases"),
    ("stalls", ""),
    ("workers untyped calls jobs guests", "leases"),
    ("outages", ""),
    ("workers deploys lives", PROGRAMS),
    ("heals", ""),
    ("workers apps increments", ""),
    ("releases", PROGRAMS),
)
# The rest of the 40 seeds repeat the first rows, but with other drills.
SECOND_DRILLS = {"canaries": "handovers", "stalls": "successions", "outages": "windows"}
MIXES += tuple((SECOND_DRILLS.get(leaders, leaders), companions) for leaders, companions in MIXES[:15])
MIXES += (("crons", ""),)


def cluster(seed):
    """Return a run of `quorate sim run`: bare nodes under faults of the network, the disks and the clocks."""
    return Simulation(seed, nodes=3 if seed % 2 else 5, seconds=CLUSTER_SECONDS)


def service(seed):
    """Return a run of embedded members in worker processes, with one of the mixes of workloads."""
    from tests.workloads import WORKLOADS, simulation  # slow to import, and each planted bug has its own process

    apps, offset = divmod(seed, APPS_PERIOD)
    leaders, companions = MIXES[(seed - apps - 1) % len(MIXES)] if offset else ("workers apps", "")
    rng = RandomSource(seed).fork("companions")
    names = leaders.split() + [name for name in companions.split() if rng.happens(COMPANION_SHARE)]
    return simulation(seed, *[WORKLOADS[name] for name in dict.fromkeys(names)])


def mixed(seed):
    """Return a run of either family. Consecutive seeds give consecutive runs of each, so that no focus is skipped."""
    clusters, offset = divmod(seed, CLUSTER_PERIOD)
    return service(seed - clusters - 1) if offset else cluster(clusters)


FAMILIES = {family.__name__: family for family in (cluster, service, mixed)}
