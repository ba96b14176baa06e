"""The store under floods, downtime and wrong clocks, in random runs."""

import pytest

from tests.floods.floods import Floods
from tests.workloads import check_reached, seen_in, simulation

QUICK_SEEDS = 8


@pytest.mark.contract("C6", "C7", "J3", "J5", "Q1")
@pytest.mark.long
def test_floods_and_downtime_take_only_what_may_be_lost():
    wanted = {"evictions of a page", "evictions of an unused session", "evictions of a task result"}
    wanted |= {"users who stay while sessions are evicted", "adds that find their key", "locks", "news"}
    wanted |= {"hits over a fixed limit", "hits over a moving limit", "hits over a sliding limit"}
    wanted |= {"hits refused for lack of space", "hits admitted beside a full space"}
    wanted |= {"keys that expire in a downtime", "delays that end in a downtime", "leases that outlast a downtime"}
    wanted |= {"clocks that are ahead", "clocks that are behind", "keys that expire despite a wrong clock"}
    wanted |= {"local reads of expired keys", "evictions of a session in use"}

    check_reached(wanted, QUICK_SEEDS, Floods)


@pytest.mark.extended
def test_many_seeds_pass():
    seen_in(range(200), Floods)


@pytest.mark.extended
def test_seed_repeats_its_run():
    assert simulation(3, Floods).run().check() == simulation(3, Floods).run()


@pytest.mark.contract("J5")
@pytest.mark.extended
def test_period_outlasts_a_sole_clock_that_is_set_back():
    simulation(9000393, Floods).run().check()
