"""State machines whose snapshots raise: members keep running and retry (contract N8)."""

import pytest

from quorate import Simulation
from quorate.transport_sim.world.cluster_setting import MODEL, REAL
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import PROMPT_MS, TIMEOUT_MS, Drill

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


@pytest.mark.parametrize("storage", [MODEL, REAL])
@pytest.mark.extended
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


@pytest.mark.contract("N10", "D2")
@pytest.mark.parametrize("seed", SEEDS)
def test_failed_snapshot_stays_due_and_a_full_disk_ends_a_delay(seed):
    """A snapshot that fails stays due. One that waits for a longer log is due once the disk is full."""
    with Drill(seed, snapshot_bytes=4000, snapshot_growth_percent=50) as drill:
        drill.start()
        host = drill.leader.host
        host.failing_snapshots = 1.0
        drill.write(drill.command(size_bytes=4 * drill.config.snapshot_bytes))
        drill.run(PROMPT_MS)
        host.failing_snapshots = 0.0
        drill.expect(lambda: host.snapshot_index > 0, "N8", "the retry of a snapshot", 3 * TIMEOUT_MS)
        drill.write(drill.command(size_bytes=drill.config.snapshot_bytes))
        host.disk.space.fill()
        drill.expect(
            lambda: drill.leader.saves[-1].entry == host.node.log.applied_index, "N10", "compacting a full disk"
        )
