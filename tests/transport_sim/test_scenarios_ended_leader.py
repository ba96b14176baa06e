"""The leader's process exits, or is reported to have (E13): failover need not wait for an election timeout."""

from statistics import median

import pytest

from quorate.transport_sim.simulation import Simulation
from tests.support.scenario import Scenario

E = 1000
HEARTBEAT = 100


def takes_over_in_ms(cluster, leader):
    """How long it takes until another member leads."""
    began_ms = cluster.now_ms
    cluster.run_until(lambda: cluster.leader() not in (leader, None))
    return cluster.now_ms - began_ms


@pytest.mark.contract("E13")
@pytest.mark.parametrize("nodes", [3, 5])
def test_killed_leader_is_replaced_within_a_few_heartbeats(nodes):
    took_ms = []
    for seed in range(10):
        with Scenario(nodes=nodes, seed=seed) as cluster:
            cluster.elect("n1")
            cluster.run(seed * 7)  # at any moment between two heartbeats
            cluster.kill("n1")
            took_ms.append(takes_over_in_ms(cluster, "n1"))

    assert median(took_ms) < 3 * HEARTBEAT
    assert max(took_ms) < 3 * E


@pytest.mark.contract("E13", "L2")
@pytest.mark.parametrize(("nodes", "promise_ms"), [(3, E), (5, E), (3, 3 * HEARTBEAT), (5, 4 * HEARTBEAT)])
def test_killed_leader_is_replaced_in_one_term_soon_after_lease_promises_expire(nodes, promise_ms):
    for seed in range(6):
        with Scenario(nodes=nodes, seed=seed, lease_promise_ms=promise_ms) as cluster:
            cluster.elect("n1")
            cluster.run(3 * HEARTBEAT + seed * 17)
            term = cluster.node("n1").term
            cluster.kill("n1")

            assert takes_over_in_ms(cluster, "n1") < promise_ms + 2 * HEARTBEAT
            assert cluster.node(cluster.leader()).term == term + 1


@pytest.mark.contract("E13")
def test_reachable_leader_survives_false_failure_reports():
    with Scenario(nodes=3) as cluster:
        cluster.elect("n1")
        asked = cluster.traffic.sent["PreVoteRequest"]
        for _ in range(500):
            for host in cluster.hosts:
                host.report_peer_down("n1")
            cluster.run(7)

        assert (cluster.leader(), cluster.elections) == ("n1", 1)
        assert cluster.traffic.sent["PreVoteRequest"] == asked


@pytest.mark.contract("E13", "E5")
def test_partitioned_member_cannot_depose_a_leader_with_a_majority():
    with Scenario(nodes=3) as cluster:
        cluster.elect("n1")
        term = cluster.node("n1").term
        cluster.cut(("n1", "n2"), ("n2", "n1"))
        for _ in range(500):
            for id in ("n2", "n3"):  # also who hears the leader may be told so
                cluster.host(id).report_peer_down("n1")
            cluster.run(HEARTBEAT // 10)

        assert (cluster.leader(), cluster.node("n3").term) == ("n1", term)


@pytest.mark.contract("E13", "L2")
def test_lease_promise_is_kept_although_the_leader_is_reported_down():
    with Scenario(nodes=3, lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.run(E)
        cluster.isolate("n1")
        cluster.run(HEARTBEAT)
        for id in ("n2", "n3"):
            cluster.host(id).report_peer_down("n1")

        assert takes_over_in_ms(cluster, "n1") >= E - 2 * HEARTBEAT


@pytest.mark.contract("E13")
def test_members_unaware_of_the_leaders_exit_do_not_prolong_the_election():
    """As in a cluster that is being upgraded."""
    for seed in range(10):
        with Scenario(nodes=3, seed=seed) as cluster:
            cluster.elect("n1")
            cluster.crash("n1")
            cluster.run(HEARTBEAT)
            cluster.host("n2").report_peer_down("n1")

            assert takes_over_in_ms(cluster, "n1") < 2.2 * E


@pytest.mark.contract("E13", "E6")
@pytest.mark.long
def test_random_runs_kill_leaders_and_report_live_ones_as_down():
    reached = set()
    for seed in range(80):
        result = Simulation(seed, nodes=3, faults="crash", climate="hostile", seconds=4).run()
        assert result.violation is None, result.violation
        reached |= set(result.situations)
        if {"fast-failover", "live-leader-reported-down"} <= reached:
            return
    pytest.fail(f"80 runs reached only {sorted(reached)}")
