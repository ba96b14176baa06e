"""State machines whose snapshots raise: members keep running and retry (contract N8)."""

import pytest

from quorate import Simulation
from quorate.transport_sim.world.cluster_setting import MODEL, REAL
from tests.support.scenario import Scenario

pytestmark = pytest.mark.contract("N8")

SETTINGS = {"election_timeout_ms": 300, "heartbeat_interval_ms": 50, "snapshot_entries": 30, "snapshot_tail_entries": 5}
MEMBERS = ("n1", "n2", "n3")


def write(cluster, entries):
    for _ in range(entries):
        cluster.expect_success(cluster.propose())


def newest(cluster, id):
    """The last entry in the newest snapshot of a member."""
    snapshot = cluster.node(id).snapshots.newest
    return 0 if snapshot is None else snapshot.index


@pytest.mark.parametrize("storage", [MODEL, REAL])
@pytest.mark.parametrize("seed", range(4))
def test_members_keep_serving_while_snapshots_fail_and_compact_afterwards(storage, seed):
    with Scenario(3, seed=seed, storage=storage, **SETTINGS) as cluster:
        cluster.elect("n1")
        write(cluster, 40)
        cluster.run_until(lambda: all(newest(cluster, id) for id in MEMBERS), what="a snapshot of each member")
        before = [newest(cluster, id) for id in MEMBERS]
        for id in MEMBERS:
            cluster.fail_snapshots(id)

        write(cluster, 200)
        cluster.run(3000)
        assert [newest(cluster, id) for id in MEMBERS] == before, "what was stored stays"
        assert all(cluster.runs(id) for id in MEMBERS)
        assert cluster.elections == 1 or cluster.leader() == "n1"
        for id in MEMBERS:
            assert type(cluster.host(id).actor.behaviour.snapshots.failure).__name__ == "SnapshotError"
        assert len(MEMBERS) * 2 <= cluster.faults["failing-snapshot"] <= len(MEMBERS) * 6, "the pauses double"

        cluster.crash("n2")
        cluster.restart("n2")
        for id in MEMBERS:
            cluster.fail_snapshots(id, 0.0)
        cluster.run_until(lambda: all(newest(cluster, id) > 200 for id in MEMBERS), 64 * 300, "new snapshots")
        assert all(cluster.host(id).actor.behaviour.snapshots.failure is None for id in MEMBERS)


def test_entries_of_a_failed_snapshot_count_towards_the_next_threshold():
    """Else a log of few large entries would grow by another `snapshot_bytes` before each attempt."""
    with Scenario(1, **{**SETTINGS, "snapshot_entries": 10_000, "snapshot_bytes": 5_000}) as cluster:
        cluster.elect("n1")
        cluster.fail_snapshots("n1")
        while not cluster.faults["failing-snapshot"]:
            cluster.expect_success(cluster.propose(size=1_000))
        cluster.fail_snapshots("n1", 0.0)

        cluster.run_until(lambda: newest(cluster, "n1") > 0, what="a snapshot without another command")


@pytest.mark.parametrize("storage", [MODEL, REAL])
@pytest.mark.long
def test_no_violation_with_random_faults_and_failing_snapshots(storage):
    failed = taken = 0
    for seed in range(8):
        simulation = Simulation(seed, 3, seconds=5, storage=storage)
        simulation.cluster.setting.failing_snapshots = 0.5
        simulation.run().check()
        failed += simulation.faults["failing-snapshot"]
        taken += sum(bool(host.disk.snapshots) for host in simulation.hosts)
    assert failed >= 8
    assert taken >= 8
