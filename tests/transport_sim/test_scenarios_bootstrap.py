"""Members that lose their disks and restart with the same command do not bootstrap a second cluster (contract M12)."""

from random import Random

import pytest

from quorate.raft.errors import NotLeader
from tests.support.scenario import Scenario

MAJORITY_OF = {3: 2, 5: 3}


def lose(cluster, *ids):
    """Start machines with empty disks, as they were started at first."""
    for id in ids:
        cluster.lose_disk(id, joins=False)
    cluster.restart(*ids)


def clusters(cluster):
    """The ids of all clusters that anybody knows to be committed."""
    nodes = [cluster.node(host.id) for host in cluster.hosts if host.starts]
    return {node.identity.cluster for node in nodes if node.identity.cluster}


@pytest.mark.contract("M12")
def test_wiped_majority_does_not_bootstrap_over_a_surviving_member():
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.expect_success(*[cluster.propose() for _ in range(5)])
        cluster.run(cluster.election_timeout_ms)
        lose(cluster, "n2", "n3")

        cluster.run(30 * cluster.election_timeout_ms)

        assert cluster.leader() is None
        assert len(clusters(cluster)) == 1
        for id in ("n1", "n2", "n3"):
            cluster.expect_error(cluster.propose(id), NotLeader)
        assert cluster.node("n2").log.last_index == 0
        assert len(cluster.host("n1").machine.commands) == 5
        cluster.abandon()


@pytest.mark.contract("M12")
def test_cluster_survives_one_lost_disk_and_can_add_the_member_again():
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.run(cluster.election_timeout_ms)
        lose(cluster, "n3")
        cluster.expect_success(cluster.propose())
        assert cluster.node("n3").log.last_index == 0

        cluster.expect_success(cluster.remove("n3"))
        cluster.expect_success(cluster.add("n3"))


@pytest.mark.contract("M12")
@pytest.mark.parametrize("lost", [("n1",), ("n1", "n3"), ("n1", "n2", "n3")], ids=len)
def test_disks_lost_before_bootstrap_do_not_block_it(lost):
    with Scenario() as cluster:
        cluster.run(300)
        lose(cluster, *lost)

        cluster.elect()
        cluster.expect_success(cluster.propose())


@pytest.mark.contract("M12")
def test_initial_member_that_starts_minutes_late_still_joins():
    with Scenario() as cluster:
        cluster.crash("n3")
        cluster.elect()
        cluster.expect_success(cluster.propose())
        cluster.run(120_000)

        cluster.restart("n3")
        cluster.run_until(lambda: len(cluster.host("n3").machine.commands) == 1)


@pytest.mark.contract("M12")
def test_cluster_continues_when_most_initial_members_restart_with_empty_disks():
    # Seed 26101862: the check of S8 took these for members that could elect a leader.
    with Scenario(nodes=3, spares=2) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.replace(["n2", "n3"], ["n4", "n5"]))
        lose(cluster, "n2", "n3")

        cluster.run(30 * cluster.election_timeout_ms)

        cluster.expect_success(cluster.propose())
        assert len(clusters(cluster)) == 1


@pytest.mark.contract("M12")
def test_unresponsive_member_delays_the_first_election_by_a_few_timeouts():
    with Scenario() as cluster:
        cluster.crash("n3")

        assert not cluster.runs_into(lambda: cluster.leader() is not None, 3 * cluster.election_timeout_ms)
        assert cluster.runs_into(lambda: cluster.leader() is not None, 4 * cluster.election_timeout_ms)


def play(seed, programs=None):
    """Let some founders lose their disks at some moment, while at least one that knows the cluster can be asked."""
    rng = Random(seed)
    nodes = rng.choice([3, 5])
    levels = programs and {f"n{number}": rng.choice(programs) for number in range(1, nodes + 1)}
    quiescent = rng.choice([0, 5])
    with Scenario(nodes, seed=seed, programs=levels, quiescent_timeouts=quiescent) as cluster:
        ids = [host.id for host in cluster.hosts]
        cluster.elect()
        for _ in range(rng.randrange(4)):
            cluster.expect_success(cluster.propose())
        cluster.run(rng.choice([50, 1000, 20_000]))
        acknowledged = len(cluster.acknowledged)
        lost = rng.sample(ids, rng.randrange(1, nodes))
        survivors = [id for id in ids if id not in lost]
        assert all(cluster.host(id).disk.cluster for id in survivors), "the id is stored as soon as it is known"
        restarted = [id for id in survivors if rng.random() < 0.5]
        cluster.crash(*lost, *restarted)
        for id in lost:
            cluster.host(id).lose_disk(joins=False)
        order = rng.sample([*lost, *restarted], len(lost) + len(restarted))
        for id in order:
            cluster.restart(id)
            cluster.run(rng.randrange(500))

        cluster.run(30 * cluster.election_timeout_ms)

        assert len(clusters(cluster)) == 1
        for id in survivors:
            cluster.run_until(lambda id=id: len(cluster.host(id).disk.entries) >= acknowledged)
        if len(survivors) < MAJORITY_OF[nodes]:
            assert cluster.leader() is None
            assert all(cluster.node(id).log.last_index == 0 for id in lost)
            cluster.abandon()
            return
        cluster.elect(without=lost)
        cluster.expect_success(cluster.propose())
        for id in lost:
            cluster.expect_success(cluster.remove(id))
            cluster.run(2 * cluster.election_timeout_ms)  # the feature level may rise without it
            if levels:
                cluster.upgrade(id, level=3)
            cluster.expect_success(cluster.add(id))
            cluster.run(2 * cluster.election_timeout_ms)


@pytest.mark.contract("M12")
@pytest.mark.parametrize("seed", range(30))
def test_random_disk_loss_loses_no_write_and_bootstraps_no_second_cluster(seed):
    play(seed)


@pytest.mark.contract("M12", "M10")
@pytest.mark.parametrize("seed", range(30))
def test_random_disk_loss_is_safe_with_mixed_feature_levels(seed):
    play(seed, programs=[1, 2, 3])
