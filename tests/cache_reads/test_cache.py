"""Reads of the cache under a lease, in random runs."""

import pytest

from tests.cache_reads.cache import Cache
from tests.workloads import check_reached, seen_in, simulation

pytestmark = [pytest.mark.contract("L6"), pytest.mark.contract("J3")]

QUICK_SEEDS = 25


@pytest.mark.long
def test_reads_see_every_finished_write_under_all_faults():
    readers = "by an owner", "by an attached worker", "at a learner", "without an owner", "while the owner is frozen"
    wanted = {f"local reads {each}" for each in (*readers, "while the own loop is frozen")}
    wanted |= {"stale reads", "reads at the cluster", "sessions whose use is reported again", "runs below level 8"}
    wanted |= {"replies that wait for a lease to end", "replies that a former leader holds"}
    wanted |= {"graceful stops of a leader", "graceful stops of a follower", "removed members that join again"}
    wanted |= {"writes by clear", "writes by end_or_renew_lease", "writes by use_lock_or_queue"}

    check_reached(wanted, QUICK_SEEDS, Cache)


@pytest.mark.extended
def test_many_seeds_pass():
    seen_in(range(400), Cache)


@pytest.mark.extended
def test_seed_repeats_its_run():
    assert simulation(3, Cache).run().check() == simulation(3, Cache).run()


@pytest.mark.parametrize(
    "seed",
    [10202856, 10202514, 10401934, 10504663, 10501258, 10504324, 10504911],
    ids=[
        "a revocation follows a held put on its lease",
        "the marks are deleted while no lease is granted",
        "writes that a healed partition has lost time out at a follower",
        "a renewal is retried after its lease has gone",
        "a new owner restores its snapshot slowly",
        "a removal waits for its roll call",
        "a leader waits to become a learner",
    ],
)
def test_seed_that_has_failed_passes(seed):
    simulation(seed, Cache).run().check()
