"""A work queue in random runs."""

import pytest

from tests.workers import queues
from tests.workers.workers import Workers
from tests.workloads import check_reached, simulation


@pytest.mark.contract("Q1", "Q2", "Q3", "Q5")
@pytest.mark.long
def test_every_job_ends_done_or_dead_under_all_faults():
    wanted = {"dead letters", "put raises QueueFull", "put raises OutcomeUnknown", "take raises JobLost"}
    wanted |= {"attempts refunded", "puts that found their key", "cancel returns True", "cancel returns False"}
    wanted |= {"claims among several priorities", "crashes that used no attempt", "results that count after the lease"}
    wanted |= {"prefetched jobs that began", "claims that did not begin"}

    check_reached(wanted, 40, Workers, queues.Queues)


@pytest.mark.long
def test_seed_repeats_its_run():
    assert simulation(3, Workers, queues.Queues).run().check() == simulation(3, Workers, queues.Queues).run()
