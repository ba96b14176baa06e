"""Runs workloads of the simulator, alone or combined.

python -m tests.workloads 1000 200 workers queues   run 200 seeds from 1000 on
python -m tests.workloads 1042 1 lives              run one seed; if it fails, shrink it and print its story
"""

import argparse
import sys
from collections import Counter

from quorate.transport_sim.world.rng import RandomSource
from tests.cache_reads.cache import Cache
from tests.deploys.deploys import Deploys
from tests.deploys.rollouts import Releases
from tests.deploys.stand_ins import StandIns
from tests.floods.floods import Floods
from tests.lives.bucket import Bucket
from tests.lives.lives import Lives
from tests.lives.replicas import Replicas
from tests.service.run import ServiceRun
from tests.support.arguments import at_least
from tests.workers.apps import Apps
from tests.workers.clients import Clients
from tests.workers.guests import Guests
from tests.workers.programs import Calls, Increments, Jobs, Leases
from tests.workers.queues import Queues
from tests.workers.rentals import Rentals
from tests.workers.schedules import Schedules
from tests.workers.visitors import Visitors
from tests.workers.workers import Untyped, Workers

WORKLOADS = {
    each.__name__.lower(): each
    for each in (
        Workers,
        Visitors,
        Apps,
        Untyped,
        Guests,
        Clients,
        Calls,
        Increments,
        Jobs,
        Leases,
        Schedules,
        Queues,
        Deploys,
        Releases,
        Lives,
        Replicas,
        Bucket,
        Rentals,
        Floods,
        StandIns,
        Cache,
    )
}


def simulation(seed, *workloads):
    """Return a run of these workloads, whose seed also picks its size."""
    rng = RandomSource(seed).fork("size")
    if workloads == (Lives,):
        return ServiceRun(seed, rng.pick((1, 1, 3, 3, 3, 5)), seconds=rng.between(1, 40), workloads=workloads)
    if Floods in workloads:
        nodes = rng.pick((1,) * 6 + (3,) * 7 + (2, 4, 5))
        return ServiceRun(seed, nodes, seconds=rng.between(1, 3), workloads=workloads)
    if Cache in workloads:
        return ServiceRun(seed, rng.pick((1, 2, 4, 5) + (3,) * 8), seconds=rng.pick((1, 1.5)), workloads=workloads)
    if Bucket in workloads:
        return ServiceRun(seed, rng.pick((1,) * 8 + (3,) * 16 + (5,)), seconds=1, workloads=workloads)
    if Replicas in workloads:
        return ServiceRun(seed, rng.pick((1, 3, 3, 3, 3, 5)), seconds=rng.between(1, 4), workloads=workloads)
    if Releases in workloads or StandIns in workloads:
        return ServiceRun(
            seed, rng.pick((1, 1, 2, 3, 3, 3, 3, 3, 4, 5)), seconds=rng.pick((1, 1, 2, 4)), workloads=workloads
        )
    if Clients in workloads:
        return ServiceRun(seed, rng.pick((2, 3, 3, 3, 5)), seconds=rng.between(2, 8), workloads=workloads)
    nodes = rng.pick((1, 3, 3) if Deploys in workloads or Lives in workloads else (1, 1, 3))
    return ServiceRun(seed, nodes, seconds=rng.between(1, 5), workloads=workloads)


def seen_in(seeds, *workloads):
    """Run these seeds, which must pass, and return what has happened in them."""
    return sum((simulation(seed, *workloads).run().check().situations for seed in seeds), Counter())


def check_reached(wanted, count, *workloads):
    """Run this many seeds, and then up to four times as many until each of the wanted events has happened."""
    missing = set(wanted) - set(seen_in(range(count), *workloads))
    for seed in range(count, 5 * count):
        if not missing:
            return
        missing -= set(seen_in([seed], *workloads))
    assert not missing


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("first", type=at_least(0), help="the first seed")
    parser.add_argument("count", type=at_least(1), help="how many seeds")
    parser.add_argument("names", nargs="+", choices=WORKLOADS, metavar="workload", help=", ".join(WORKLOADS))
    options = parser.parse_args()
    workloads = [WORKLOADS[name] for name in options.names]
    seen = Counter()
    failed = 0
    for seed in range(options.first, options.first + options.count):
        result = simulation(seed, *workloads).run()
        seen += result.situations
        if result.violation is not None:
            failed += 1
            print(f"seed {seed}: {result.violation.invariant}: {result.violation.message}"[:400], flush=True)
            if options.count == 1:
                print(simulation(seed, *workloads).shrink())
    for what, times in sorted(seen.items()):
        print(f"{times:6} {what}")
    print(f"{failed} of {options.count} failed")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
