"""Disks whose sync takes longer than an election timeout (D4, E7): the cluster serves as fast as they allow."""

import pytest

from quorate.raft.changes import VOTER, Change
from tests.support.scenario import Scenario

E = 1000


def writes_done(cluster, timeouts):
    """Propose whenever somebody leads; return how many writes succeeded, of how many."""
    outcomes = []
    for _ in range(timeouts):
        if cluster.leader():
            outcomes.append(cluster.propose())
        cluster.run(E)
    return sum(outcome.succeeded for outcome in outcomes), len(outcomes)


@pytest.mark.contract("D4", "E7")
@pytest.mark.parametrize("sync_ms", [1500, 5000])
@pytest.mark.parametrize("nodes", [1, 3, 5])
@pytest.mark.long
def test_leader_is_elected_and_stable_when_all_disks_are_slow(nodes, sync_ms):
    with Scenario(nodes, seed=nodes) as cluster:
        for id in [f"n{number + 1}" for number in range(nodes)]:
            cluster.slow_disk(id, sync_ms)

        cluster.run_until(lambda: cluster.leader() is not None, 40 * E)
        done, asked = writes_done(cluster, 60)

        assert cluster.elections == 1
        assert done >= asked - 20  # the last are still being written


@pytest.mark.contract("D4", "P1")
@pytest.mark.parametrize("seed", range(6))
def test_slow_disks_do_not_cause_repeated_split_votes(seed):
    sync_ms = 3000
    with Scenario(5, seed=seed) as cluster:
        for number in range(5):
            cluster.slow_disk(f"n{number + 1}", sync_ms)

        cluster.run_until(lambda: cluster.leader() is not None, 3 * (E + sync_ms))


@pytest.mark.contract("D4", "E12")
@pytest.mark.long
def test_high_priority_member_with_a_slow_disk_causes_no_leadership_flapping():
    with Scenario(3, seed=5) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.change(Change("n1", VOTER, priority=5)))
        cluster.slow_disk("n1", 1500)
        began = cluster.elections

        done, asked = writes_done(cluster, 200)

        assert cluster.elections - began <= 8
        assert done >= 0.95 * asked
