"""Backups take as few snapshots as they can, and need neither an intact disk nor space on it."""

from unittest.mock import patch

import pytest

from quorate import Config, LocalCluster
from quorate.raft.driver.machine_reads import MachineReads
from quorate.raft.driver.requests import Backup
from tests.support.local_clusters import raft_status
from tests.support.scenario import Scenario
from tests.support.waiting import T, until
from tests.workers.releases import First

pytestmark = pytest.mark.contract("N12", "D7")


@pytest.fixture
def captures():
    with patch.object(MachineReads, "capture", autospec=True, side_effect=MachineReads.capture) as recorded:
        yield recorded


def back_up(scenario, count=1):
    """Return the indexes and the contents of backups that begin 10 ms apart."""
    results = []
    for _ in range(count):
        scenario.host("n1").tell(Backup(lambda error, result: results.append(error or result)))
        scenario.run(10)
    scenario.run_until(lambda: len(results) == count)
    return [(snapshot.index, b"".join(chunks)) for snapshot, chunks in results]


def test_backup_is_the_stored_snapshot_until_the_next_write(captures):
    with Scenario(machine=First) as scenario:
        scenario.elect("n1")
        scenario.expect_success(scenario.propose())
        scenario.run(1000)
        node = scenario.node("n1")
        stored = node.snapshots.goal = node.log.applied_index
        scenario.run(1000)

        [(index, _)] = back_up(scenario)
        assert (index >= stored, captures.call_count) == (True, 0)

        scenario.expect_success(scenario.propose())
        written = node.log.applied_index
        [(index, _)] = back_up(scenario)
        assert (index >= written, captures.call_count) == (True, 1)


@pytest.mark.parametrize("is_disk_full", [False, True])
def test_concurrent_backups_share_a_capture(is_disk_full, captures):
    with Scenario(machine=First) as scenario:
        scenario.elect("n1")
        scenario.run(1000)
        scenario.expect_success(scenario.propose())
        if is_disk_full:
            scenario.fill_disk("n1")
        scenario.slow_snapshots("n1", 3 * scenario.election_timeout_ms)
        term = scenario.node("n1").term

        first, *others = back_up(scenario, 3)

        assert (others, captures.call_count) == ([first, first], 1)
        assert scenario.node("n1").term == term or is_disk_full  # which makes a leader hand over


def test_backup_comes_from_memory_if_the_stored_snapshot_is_damaged(tmp_path):
    with LocalCluster(1, directory=tmp_path / "old", config=Config(snapshot_entries=1)) as cluster:
        cluster.put("key", bytes(200_000), timeout=T)
        until(lambda: list(tmp_path.glob(f"old/**/{raft_status(cluster, 'n1').last_index:020}-*.snap")))
        cluster.cluster.backup(tmp_path / "intact", T)
        with max(tmp_path.glob("old/**/*.snap")).open("r+b") as file:
            file.seek(150_000)
            file.write(b"rot")

        cluster.cluster.backup(tmp_path / "damaged", T)

    assert (tmp_path / "damaged").read_bytes() == (tmp_path / "intact").read_bytes()
