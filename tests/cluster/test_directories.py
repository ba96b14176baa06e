"""Clusters with data directories resume where they stopped, however they were shut down."""

import gevent
import pytest

from quorate import LocalCluster
from quorate.actors.errors import Unavailable
from quorate.actors.storage.policy import InvalidPolicy, SyncPolicy
from quorate.actors.storage.real_disk import DirectoryInUse, ReadableDirectory
from quorate.cluster.local_cluster import LOCAL_CONFIG
from quorate.raft.config import Config
from quorate.raft.errors import InvalidConfig
from quorate.raft.events.observer import AcknowledgedLost
from quorate.raft.storage.errors import DamagedStorage, WrongOwner
from quorate.raft.storage.identity import read_identity
from tests.support.local_clusters import leader_status, level, raft_status, voters
from tests.support.waiting import T, until


@pytest.mark.long
def test_cluster_resumes_from_its_directory(tmp_path):
    with LocalCluster(3, directory=tmp_path) as cluster:
        cluster.put("key", "first")
    with LocalCluster(3, directory=tmp_path) as cluster:
        assert cluster.get("key") == b"first"
        cluster.put("key", "second")
        cluster.kill("n1")
        cluster.put("key", "third")
        cluster.restart("n1")
    with LocalCluster(1, directory=tmp_path) as cluster:
        assert cluster.members == ("n1", "n2", "n3")
        assert cluster.get("key") == b"third"


def test_relative_directory_survives_a_change_of_the_working_directory(tmp_path, monkeypatch):
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    monkeypatch.chdir(tmp_path)
    with LocalCluster(1, directory="data") as cluster:
        cluster.put("key", "value")
        monkeypatch.chdir(elsewhere)
        cluster.kill("n1")
        cluster.restart("n1")
        assert cluster.get("key") == b"value"
    assert not list(elsewhere.iterdir())


def fail(work):
    raise OSError("the disk is broken")


def closed_in_good_order(directory):
    """The nodes that have left a note of a clean end, and what the next cluster finds."""
    notes = {note.parent.name for note in directory.glob("*/closed")}
    with LocalCluster(directory=directory) as cluster:
        found = {id for id in cluster.members if cluster._nodes[id].storage.store.recovered.was_closed}
        assert cluster.get("key") == b"value"
    return notes, found


@pytest.mark.contract("D1")
@pytest.mark.parametrize("sync", ["always", "interval(60000)"])
def test_start_after_a_clean_shutdown_rewrites_no_data(sync, tmp_path):
    with LocalCluster(3, directory=tmp_path, sync=sync) as cluster:
        cluster.put("key", "value")
        cluster.kill("n1")

    assert closed_in_good_order(tmp_path) == ({"n1", "n2", "n3"}, {"n1", "n2", "n3"})


@pytest.mark.contract("D1")
def test_interrupt_does_not_wait_for_a_clean_shutdown(tmp_path):
    with pytest.raises(KeyboardInterrupt), LocalCluster(3, directory=tmp_path) as cluster:
        cluster.put("key", "value")
        raise KeyboardInterrupt

    assert closed_in_good_order(tmp_path) == (set(), set())


@pytest.mark.contract("D1")
def test_failed_node_leaves_no_clean_shutdown_marker(tmp_path):
    with LocalCluster(3, directory=tmp_path) as cluster:
        cluster.put("key", "value")
        cluster._nodes["n1"].storage._unless_failed = fail
        cluster.put("key", "value")
        until(lambda: not cluster.status()[0].running)

    assert closed_in_good_order(tmp_path) == ({"n2", "n3"}, {"n2", "n3"})


@pytest.mark.contract("N5")
def test_members_and_witnesses_survive_a_restart(tmp_path):
    with LocalCluster(3, witnesses=1, directory=tmp_path) as cluster:
        cluster.put("key", "value")
        added = "n4"
        cluster.cluster.add_member(added)
    with LocalCluster(3, directory=tmp_path) as cluster:
        assert cluster.members == ("n1", "n2", "n3", added)
        assert cluster.get("key") == b"value"
        cluster.cluster.remove_member(added)
    assert not (tmp_path / added).exists()


@pytest.mark.long
def test_long_history_is_restored_from_a_snapshot(tmp_path):
    config = Config(election_timeout_ms=300, heartbeat_interval_ms=50, snapshot_entries=20, snapshot_tail_entries=2)
    for life in range(3):
        with LocalCluster(3, directory=tmp_path, config=config) as cluster:
            assert cluster.get("99") == (b"99" * 50 if life else None)
            for number in range(100):
                cluster.put(str(number), str(number) * 50)
    assert list((tmp_path / "n1").glob("*.snap"))


@pytest.mark.contract("D1")
@pytest.mark.parametrize("gone", [False, True])
def test_full_log_is_replayed_if_every_snapshot_is_lost(gone, tmp_path):
    config = Config(election_timeout_ms=300, heartbeat_interval_ms=50, snapshot_entries=20, snapshot_tail_entries=2)
    with LocalCluster(1, directory=tmp_path, config=config) as cluster:
        for number in range(70):
            cluster.put(str(number), str(number))
    lost = list((tmp_path / "n1").glob("*.snap"))
    assert len(lost) == 2
    for file in lost:
        if gone:
            file.unlink()
        else:
            file.write_bytes(file.read_bytes()[:-1] + b"?")
    for _ in range(2):
        with LocalCluster(1, directory=tmp_path, config=config) as cluster:
            assert [cluster.get(str(number)) for number in range(70)] == [b"%d" % number for number in range(70)]
            for number in range(30):
                cluster.put("more", str(number))


@pytest.mark.contract("M6")
def test_two_clusters_cannot_share_a_directory(tmp_path):
    with LocalCluster(1, directory=tmp_path), pytest.raises(DirectoryInUse, match="in use by another node"):
        LocalCluster(1, directory=tmp_path)

    LocalCluster(1, directory=tmp_path).close()


@pytest.mark.contract("M6")
def test_a_directory_belongs_to_one_node(tmp_path):
    with LocalCluster(2, directory=tmp_path):
        pass
    (tmp_path / "n1").rename(tmp_path / "aside")
    (tmp_path / "n2").rename(tmp_path / "n1")
    (tmp_path / "aside").rename(tmp_path / "n2")

    with pytest.raises(WrongOwner, match="belongs to 'n2', but was opened for 'n1'|belongs to 'n1'"):
        LocalCluster(2, directory=tmp_path)


@pytest.mark.contract("D1")
def test_damaged_directory_stops_the_node_and_the_error_gives_the_location(tmp_path):
    with LocalCluster(1, directory=tmp_path) as cluster:
        for number in range(20):
            cluster.put("key", str(number) * 100)
    (segment,) = (tmp_path / "n1").glob("*.wal")
    content = bytearray(segment.read_bytes())
    content[700] ^= 1
    segment.write_bytes(content)

    with pytest.raises(
        DamagedStorage, match=rf"{segment.name} is damaged at offset \d+: data that had been synced is corrupt"
    ):
        LocalCluster(1, directory=tmp_path)


# What a policy makes of a node that starts again (contract D6)


def incarnation(directory):
    disk = ReadableDirectory(directory)
    try:
        return read_identity(disk).incarnation
    finally:
        disk.close()


@pytest.mark.contract("D6", "M6")
def test_restarted_no_sync_node_is_rejected_until_re_added(tmp_path):
    with LocalCluster(3, directory=tmp_path, sync="never") as cluster:
        cluster.put("key", "value", timeout=T)
        # Before that it may come back with another directory: nothing that it has promised counts yet.
        until(lambda: "n2" in raft_status(cluster, "n1").configuration.incarnations)
        before = incarnation(tmp_path / "n2")
        cluster.kill("n2")
        cluster.restart("n2")
        assert incarnation(tmp_path / "n2") != before
        assert raft_status(cluster, "n2").configuration.members == (), "it knows nobody, and bootstraps nothing"
        until(lambda: cluster.status()[1].refused is not None)
        assert cluster.status()[1].state.startswith("refused by n")
        assert cluster.get("key", timeout=T) == b"value"
        assert raft_status(cluster, "n2").last_index == 0

        cluster.cluster.remove_member("n2", T)
        cluster.cluster.add_member("n2", timeout=T)
        until(lambda: level(cluster))
        assert "n2" in voters(cluster)
        assert cluster.machine("n2").items() == cluster.machine("n1").items()


@pytest.mark.contract("D6")
def test_restarted_sole_no_sync_member_does_not_bootstrap_a_new_cluster(tmp_path):
    with LocalCluster(1, directory=tmp_path, sync="never") as cluster:
        cluster.put("key", "value", timeout=T)
        cluster.kill("n1")
        cluster.restart("n1")
        cluster.sleep(1.0)
        assert cluster.leader() is None
        with pytest.raises(Unavailable):
            cluster.get("key", timeout=0.5)


@pytest.mark.contract("D6")
def test_no_sync_cluster_starts_empty_in_an_existing_directory(tmp_path):
    with LocalCluster(2, directory=tmp_path, sync="never") as cluster:
        cluster.put("key", "value", timeout=T)
        cluster.cluster.add_member("n3", timeout=T)
        with pytest.raises(DirectoryInUse):
            LocalCluster(2, directory=tmp_path, sync="never")
        assert cluster.get("key", timeout=T) == b"value"
    with LocalCluster(2, directory=tmp_path, sync="never") as cluster:
        assert cluster.members == ("n1", "n2")
        assert cluster.get("key", timeout=T) is None
    assert sorted(path.name for path in tmp_path.iterdir()) == ["n1", "n2"]


def lose_the_newest_entries(cluster, directory, losses):
    """Writes ten entries that everybody acknowledges, and brings back what n2's directory held before them."""
    cluster.put("key", "first", timeout=T)
    until(lambda: level(cluster))
    leader = cluster.wait_for_leader(T)
    if leader == "n2":
        cluster.cluster.transfer_leadership("n1", T)
    cluster.put("key", "second", timeout=T)
    until(lambda: level(cluster))
    gevent.sleep(1.5)  # who is idle writes down how far it is durable
    before = {path: path.read_bytes() for path in (directory / "n2").iterdir()}
    for number in range(10):
        cluster.put(str(number), "lost", timeout=T)
    until(lambda: level(cluster))
    cluster.kill("n2")
    for path, content in before.items():
        path.write_bytes(content)
    cluster.restart("n2")
    cluster.put("key", "third", timeout=T)
    until(lambda: losses)


def watching(losses):
    return lambda event: losses.append(event) if isinstance(event, AcknowledgedLost) else None


@pytest.mark.contract("D6")
@pytest.mark.parametrize("own", [None, LOCAL_CONFIG])
def test_interval_sync_node_catches_up_after_losing_entries(tmp_path, own):
    losses = []
    with LocalCluster(3, directory=tmp_path, sync="interval(100)", watch=watching(losses)) as cluster:
        for node in cluster.members:
            cluster.stop(node, T)
            cluster.restart(node, own)
        lose_the_newest_entries(cluster, tmp_path, losses)

        until(lambda: level(cluster))
        assert [(loss.follower, loss.replace) for loss in losses] == [("n2", False)]
        assert losses[0].kept < losses[0].acknowledged
        assert cluster.machine("n2").items() == cluster.machine("n1").items()


@pytest.mark.contract("D6")
def test_node_that_lost_synced_entries_must_be_replaced(tmp_path):
    losses = []
    with LocalCluster(3, directory=tmp_path, watch=watching(losses)) as cluster:
        lose_the_newest_entries(cluster, tmp_path, losses)

        assert [(loss.follower, loss.replace) for loss in losses] == [("n2", True)]
        until(lambda: cluster.status()[1].refused is not None)
        (status,) = [each for each in leader_status(cluster).followers if each.id == "n2"]
        assert status.has_lost
        cluster.cluster.remove_member("n2", T)
        cluster.cluster.add_member("n2", timeout=T)
        until(lambda: level(cluster))
        assert cluster.machine("n2").items() == cluster.machine("n1").items()


@pytest.mark.parametrize(
    "text", ["", "sometimes", "interval", "interval()", "interval(0)", "interval(60001)", "interval(1", None, 100]
)
def test_invalid_sync_policy_is_rejected(text, tmp_path):
    with pytest.raises(InvalidPolicy, match="use always, never, or interval"):
        SyncPolicy.parse(text)
    with pytest.raises(InvalidPolicy):
        LocalCluster(1, directory=tmp_path, sync=text)


class Measuring:
    """Replies how large a command is."""

    def apply(self, command):
        return len(command)


@pytest.mark.contract("R6", "D2")
def test_maximum_size_command_fits_on_disk(tmp_path):
    config = LOCAL_CONFIG.replaced(max_entry_bytes=33 << 20)
    with LocalCluster(1, machine=Measuring, directory=tmp_path, config=config) as cluster:
        assert cluster.propose(bytes(32 << 20), T) == 32 << 20


def test_invalid_path_is_rejected():
    with pytest.raises(InvalidConfig, match="directory is 5; it must be a path or None"):
        LocalCluster(1, directory=5)
