"""The tenures in which leader-only jobs run. Every simulation checks them."""

import pytest

from quorate import Simulation
from tests.support.scenario import Scenario

E = 1000


def with_jobs(scenario, has_jobs=True):
    """Elect n1, wait for its tenure, and return the checker."""
    tenures = scenario._cluster.tenures
    tenures.has_jobs = has_jobs
    scenario.elect("n1")
    scenario.run_until(lambda: tenures.holds(scenario.host("n1")))
    return tenures


@pytest.mark.contract("H6")
def test_stable_leader_has_one_tenure_and_appends_nothing_for_it():
    with Scenario() as cluster:
        tenures = with_jobs(cluster)
        cluster.run(E)
        last_index = cluster.node("n1").log.last_index

        cluster.run(10 * E)

        assert list(tenures.tokens.values()) == [[1]]
        assert cluster.node("n1").log.last_index == last_index


@pytest.mark.contract("H6")
def test_tenure_waits_until_the_leader_has_applied_the_earlier_terms():
    with Scenario() as cluster:
        tenures = with_jobs(cluster)
        cluster.expect_success(cluster.propose())
        cluster.run(E)
        cluster.slow_disk("n2", E // 4)

        cluster.transfer("n2")
        cluster.run_until(lambda: cluster.leader() == "n2")

        assert not tenures.holds(cluster.host("n2"))
        cluster.run_until(lambda: tenures.holds(cluster.host("n2")))


@pytest.mark.contract("H7")
@pytest.mark.parametrize("fault", ["isolate", "crash", "pause"])
def test_tenure_ends_within_an_election_timeout_of_a_fault(fault):
    with Scenario() as cluster:
        tenures = with_jobs(cluster)
        cluster.run(E)

        cluster.pause("n1", 5 * E) if fault == "pause" else getattr(cluster, fault)("n1")
        cluster.run(E)

        assert not tenures.holds(cluster.host("n1"))


@pytest.mark.contract("H7")
def test_tenure_survives_quiescence_and_its_end():
    with Scenario(quiescent_timeouts=5) as cluster:
        tenures = with_jobs(cluster)

        for _ in range(3):
            cluster.run(13 * E)
            cluster.expect_success(cluster.propose())

        assert list(tenures.tokens.values()) == [[1]]


@pytest.mark.contract("H8")
@pytest.mark.parametrize("has_jobs", [True, False])
def test_leader_that_outlasts_a_pause_gets_a_second_tenure_in_the_term(has_jobs):
    with Scenario(1) as cluster:
        tenures = with_jobs(cluster, has_jobs)
        cluster.run(E)
        last_index = cluster.node("n1").log.last_index

        cluster.pause("n1", 3 * E)
        cluster.run(4 * E)

        assert list(tenures.tokens.values()) == [[1, last_index + 1 if has_jobs else 1]]
        assert cluster.node("n1").log.last_index == last_index + has_jobs


@pytest.mark.contract("H7", "H8")
def test_failed_transfer_ends_the_tenure_and_another_follows():
    with Scenario() as cluster:
        tenures = with_jobs(cluster)
        cluster.isolate("n2")

        cluster.transfer("n2")
        cluster.run(E // 2)
        assert not tenures.holds(cluster.host("n1"))
        cluster.run_until(lambda: tenures.holds(cluster.host("n1")))

        [[first, second]] = tenures.tokens.values()
        assert first < second


@pytest.mark.contract("H6", "H7", "H8")
@pytest.mark.parametrize("seed", range(15))
@pytest.mark.long
def test_tenures_hold_under_random_faults(seed):
    simulation = Simulation(seed, (3, 5, 1, 3, 2)[seed % 5], seconds=6)
    simulation.cluster.tenures.has_jobs = True

    result = simulation.run()

    result.check()
    assert simulation.cluster.tenures.tokens or result.lost
