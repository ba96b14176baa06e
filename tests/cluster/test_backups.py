"""Backups of running clusters, clusters restored from backups, and members seeded from a snapshot."""

import shutil
import threading
from functools import partial
from pathlib import Path

import gevent
import pytest

from quorate import (
    ClusterClosed,
    Config,
    DirectoryInTheWay,
    FileIsThere,
    LocalCluster,
    NotCaughtUp,
    NotImportable,
    OutcomeUnknown,
    TakesNoSnapshots,
    Unavailable,
    import_snapshot,
    restore,
)
from quorate.actors.storage import factories
from quorate.actors.storage.backup_file import opened_backup
from quorate.raft.driver.requests import Propose
from quorate.raft.machines import kv_commands
from quorate.raft.machines.session_commands import in_session, register
from quorate.raft.members.recovery import SKIPPED
from quorate.raft.storage.errors import WrongOwner
from quorate.raft.storage.snapshots import PIECE_BYTES
from tests.support.local_clusters import leader_status, level, others, raft_status
from tests.support.waiting import T, until

SOON_SNAPSHOTS = Config(election_timeout_ms=300, heartbeat_interval_ms=50, snapshot_entries=30, snapshot_tail_entries=2)
THREE = {"n1": "", "n2": "", "n3": ""}


def writer(cluster, acknowledged, name):
    """Writes counts under a key until it is killed, and notes the last one that was acknowledged."""
    count = 0
    while True:
        count += 1
        cluster.put(name, str(count), timeout=T)
        acknowledged[name] = count


@pytest.mark.contract("L1")
@pytest.mark.long
def test_backup_contains_all_acknowledged_writes_despite_concurrent_writes(tmp_path):
    acknowledged = {}
    with LocalCluster(3, directory=tmp_path / "old", config=SOON_SNAPSHOTS) as cluster:
        writers = [gevent.spawn(writer, cluster, acknowledged, f"w{number}") for number in range(4)]
        backups = []
        for number in range(5):
            cluster.sleep(0.1)
            if number == 2:
                cluster.kill(cluster.wait_for_leader(T))
            before = dict(acknowledged)
            backups.append((cluster.cluster.backup(tmp_path / f"{number}.backup", T), before))
        after = dict(acknowledged)
        gevent.killall(writers)
    assert sum(after.values()) > 20
    for number, (written, _) in enumerate(backups):
        assert written.snapshot.configuration.members == ("n1", "n2", "n3")
        assert written.file.name == f"{number}.backup"
    for number in (2, 4):
        written, before = backups[number]
        restore(written.file, tmp_path / f"new{number}", THREE)
        with LocalCluster(directory=tmp_path / f"new{number}") as restored:
            for name, count in before.items():
                assert int(restored.get(name, T)) >= count
            restored.put("and", "on", timeout=T)
            until(lambda restored=restored: level(restored))


@pytest.mark.contract("L1")
def test_partitioned_member_cannot_serve_a_backup(tmp_path):
    with LocalCluster(3) as cluster:
        cluster.put("key", "old", timeout=T)
        cut_off = cluster.wait_for_leader(T)
        cluster.partition([cut_off], others(cluster, cut_off))
        cluster.put("key", "new", timeout=T)
        written = cluster.cluster.backup(tmp_path / "backup", T)
        cluster.heal()
        for member in others(cluster, cut_off):
            cluster.kill(member)
        with pytest.raises(Unavailable, match="no node served the read within 0.3 s"):
            cluster.cluster.backup(tmp_path / "none", 0.3)
    assert not (tmp_path / "none").exists()
    restore(written.file, tmp_path / "new", {"a": ""})
    with LocalCluster(directory=tmp_path / "new") as cluster:
        assert cluster.get("key", T) == b"new"


@pytest.mark.contract("C1")
def test_command_retried_across_a_restore_is_applied_once(tmp_path):
    with LocalCluster(1) as cluster:
        session = cluster._core.requester.call(partial(Propose, register()), T).value
        command = in_session(session, 1, 1, kv_commands.cas(b"key", None, b"first"))
        reply = cluster._core.requester.call(partial(Propose, command), T)
        cluster.put("key", "second", timeout=T)
        written = cluster.cluster.backup(tmp_path / "backup")
        later = cluster._core.requester.call(partial(Propose, register()), T).value
    restore(written.file, tmp_path / "new", THREE)

    with LocalCluster(directory=tmp_path / "new") as cluster:
        again = cluster._core.requester.call(partial(Propose, command), T)
        assert (again.outcome, again.value) == (reply.outcome, reply.value)
        assert cluster.get("key", T) == b"second"
        # Sessions that the old cluster has opened since are unknown, and their ids are not given out again.
        assert cluster._core.requester.call(partial(Propose, in_session(later, 1, 1, b"")), T).outcome == "expired"
        assert cluster._core.requester.call(partial(Propose, register()), T).value > later


@pytest.mark.contract("M9")
def test_index_and_term_never_decrease_across_a_restore(tmp_path):
    with LocalCluster(3, directory=tmp_path / "old") as cluster:
        cluster.put("key", "value", timeout=T)
        written = cluster.cluster.backup(tmp_path / "backup")
        for _ in range(3):
            cluster.put("key", "later", timeout=T)
            cluster.cluster.transfer_leadership(timeout=T)
        old = leader_status(cluster)
    began = restore(written.file, tmp_path / "new", THREE)
    assert (began.index, began.term) == (written.snapshot.index + SKIPPED, written.snapshot.term + SKIPPED)
    assert began.stamp_ms == written.snapshot.stamp_ms
    with LocalCluster(directory=tmp_path / "new") as cluster:
        cluster.put("key", "new", timeout=T)
        new = leader_status(cluster)
    assert new.term > began.term > old.term
    assert new.last_index > began.index > old.last_index
    assert new.configuration.cluster not in (0, old.configuration.cluster)


@pytest.mark.contract("M9")
@pytest.mark.long
def test_members_of_the_old_cluster_are_refused(tmp_path):
    with LocalCluster(4, directory=tmp_path / "old") as cluster:
        cluster.put("key", "old", timeout=T)
        until(lambda: level(cluster))
        written = cluster.cluster.backup(tmp_path / "backup")
        cluster.put("key", "lost", timeout=T)
    restore(written.file, tmp_path / "new", THREE)
    # One comes back under the id of a member of the new cluster, one under an id that is new to it.
    shutil.rmtree(tmp_path / "new" / "n3")
    shutil.copytree(tmp_path / "old" / "n3", tmp_path / "new" / "n3")

    with LocalCluster(directory=tmp_path / "new") as cluster:
        assert cluster.wait_for_leader(T) != "n3"
        cluster.put("key", "new", timeout=T)
        shutil.copytree(tmp_path / "old" / "n4", tmp_path / "new" / "n4")
        with pytest.raises((NotCaughtUp, OutcomeUnknown)):
            cluster.cluster.add_member("n4", timeout=1.5)
        cluster.sleep(1.0)
        for member in ("n3", "n4"):
            assert cluster.machine(member).items() == []  # they restart, and hear from nobody how far to apply
            assert raft_status(cluster, member).last_index < SKIPPED
        assert cluster.get("key", T) == b"new"
        cluster.put("key", "newer", timeout=T)


def test_restored_cluster_can_add_members_and_take_backups(tmp_path):
    with LocalCluster(1) as cluster:
        cluster.put("key", "value", timeout=T)
        cluster.cluster.backup(tmp_path / "backup")
    restore(tmp_path / "backup", tmp_path / "new", {"n1": "", "x": ""})
    with LocalCluster(directory=tmp_path / "new") as cluster:
        cluster.cluster.add_member("n2", timeout=T)
        cluster.cluster.add_member("n3", witness=True, timeout=T)
        assert cluster.machine("n2").items() == [(b"key", b"value")]
        cluster.cluster.backup(tmp_path / "backup", T, force=True)
    restore(tmp_path / "backup", tmp_path / "newer", {"n1": ""})
    with LocalCluster(directory=tmp_path / "newer") as cluster:
        assert cluster.members == ("n1",)
        assert cluster.get("key", T) == b"value"


def test_event_loop_keeps_running_during_a_large_backup(tmp_path):
    with LocalCluster(3) as cluster:
        for number in range(64):
            cluster.put(f"key {number}", bytes(500_000), timeout=T)
        turns = 0

        def count():
            nonlocal turns
            turns += 1

        # A greenlet that did nothing but count would leave the thread that writes hardly a moment.
        rounds = gevent.get_hub().loop.check(ref=False)
        rounds.start(count)
        written = cluster.cluster.backup(tmp_path / "backup", T)
        rounds.close()
        pieces = written.size_bytes // PIECE_BYTES
        assert pieces > 400
        assert turns >= pieces // 8  # a value of the machine's is several pieces, which are written together


def test_backup_file_is_written_atomically(tmp_path):
    class Machine:
        fails = False

        def apply(self, command):
            return None

        def snapshot(self):
            yield bytes(200_000)
            if self.fails:
                raise ValueError("no more")

        def restore(self, chunks):
            list(chunks)

    with LocalCluster(1, machine=Machine) as cluster:
        cluster.propose(b"", T)
        cluster.machine("n1").fails = True
        with pytest.raises(ValueError, match="no more"):
            cluster.cluster.backup(tmp_path / "backup")
        assert list(tmp_path.iterdir()) == []
        cluster.machine("n1").fails = False
        file = cluster.cluster.backup(tmp_path / "backup").file
        assert list(tmp_path.iterdir()) == [file]
        content = file.read_bytes()
        with pytest.raises(FileIsThere, match="backup already exists: choose another file"):
            cluster.cluster.backup(file)
        cluster.machine("n1").fails = True
        with pytest.raises(ValueError, match="no more"):
            cluster.cluster.backup(file, force=True)
        assert file.read_bytes() == content
        with pytest.raises(FileNotFoundError):
            cluster.cluster.backup(tmp_path / "no" / "folder")
        assert cluster.propose(b"", T) is None
    with pytest.raises(ClusterClosed):
        cluster.cluster.backup(tmp_path / "late")
    assert list(tmp_path.iterdir()) == [file]


def test_a_machine_without_snapshots_cannot_be_backed_up(tmp_path):
    class Machine:
        def apply(self, command):
            return None

    with LocalCluster(1, machine=Machine) as cluster, pytest.raises(TakesNoSnapshots, match="Machine has no methods"):
        cluster.cluster.backup(tmp_path / "backup")


def test_member_seeded_from_a_snapshot_is_sent_the_remaining_log(tmp_path):
    events = []
    with LocalCluster(3, directory=tmp_path / "data", watch=events.append) as cluster:
        for number in range(50):
            cluster.put(str(number), "value", timeout=T)
        cluster.cluster.backup(tmp_path / "backup", T)
        cluster.put("later", "value", timeout=T)
        taken = import_snapshot(tmp_path / "backup", tmp_path / "data" / "n4", "n4")
        cluster.cluster.add_member("n4", timeout=T)
        until(lambda: level(cluster))

        assert cluster.machine("n4").items() == cluster.machine("n1").items()
        assert raft_status(cluster, "n4").first_index > taken.index
        assert not [event for event in events if type(event).__name__ == "SnapshotInstalled"]
        cluster.kill("n1")
        cluster.kill("n2")
        cluster.restart("n1")
        cluster.put("with", "n4", timeout=T)
    with LocalCluster(directory=tmp_path / "data") as cluster:
        assert cluster.get("with", T) == b"n4"


@pytest.mark.contract("M6")
def test_snapshot_import_rejects_the_id_of_an_existing_member(tmp_path):
    with LocalCluster(1, directory=tmp_path / "data") as cluster:
        cluster.put("key", "value", timeout=T)
        cluster.cluster.backup(tmp_path / "backup", T)
    # As n1, alone, it would go on by itself: the same cluster twice, with two histories.
    with pytest.raises(NotImportable, match="'n1' is a member in this snapshot"):
        import_snapshot(tmp_path / "backup", tmp_path / "copy" / "n1", "n1")
    assert not (tmp_path / "copy").exists()


@pytest.mark.contract("M9")
def test_member_seeded_from_another_clusters_snapshot_is_rejected(tmp_path, monkeypatch):
    for name in ("one", "other"):
        with LocalCluster(1, directory=tmp_path / name) as cluster:
            cluster.put("key", name, timeout=T)
            cluster.cluster.backup(tmp_path / f"{name}.backup", T)
    with LocalCluster(directory=tmp_path / "one") as cluster:
        import_snapshot(tmp_path / "other.backup", tmp_path / "one" / "n2", "n2")
        with pytest.raises(DirectoryInTheWay):
            cluster.cluster.add_member("n2", timeout=1.5)
        monkeypatch.setattr(factories, "check_joins", lambda *_: None)  # the members refuse it, too
        with pytest.raises((NotCaughtUp, OutcomeUnknown)):
            cluster.cluster.add_member("n2", timeout=1.5)
        assert cluster.machine("n2").items() == [(b"key", b"other")]
        assert cluster.get("key", T) == b"one"


@pytest.mark.contract("M6")
def test_copied_data_directory_is_not_accepted_as_a_member(tmp_path):
    with LocalCluster(2, directory=tmp_path):
        pass
    shutil.copytree(tmp_path / "n1", tmp_path / ".n1.abc.part")  # what a crash in the middle of an import leaves
    with LocalCluster(directory=tmp_path) as cluster:
        assert cluster.members == ("n1", "n2")
    shutil.copytree(tmp_path / "n1", tmp_path / "n1 copy")
    with pytest.raises(WrongOwner, match="belongs to 'n1', but was opened for 'n1 copy'"):
        LocalCluster(directory=tmp_path)


def test_backup_must_be_called_from_the_clusters_thread(tmp_path):
    from quorate import WrongThread

    raised = []
    with LocalCluster(1) as cluster:

        def elsewhere():
            try:
                cluster.cluster.backup(tmp_path / "backup")
            except WrongThread as error:
                raised.append(error)

        thread = threading.Thread(target=elsewhere)
        thread.start()
        thread.join()
    assert raised
    assert not Path(tmp_path / "backup").exists()


def test_backup_reports_its_metadata(tmp_path):
    with LocalCluster(2) as cluster:
        cluster.put("key", "value", timeout=T)
        written = cluster.cluster.backup(str(tmp_path / "backup"), T)
        status = leader_status(cluster)
    with opened_backup(tmp_path / "backup") as file:
        assert (file.snapshot, file.size) == (written.snapshot, written.size_bytes)
    assert written.snapshot.configuration == status.configuration
    assert written.snapshot.index <= status.applied_index
    assert written.snapshot.term == status.term
    assert written.as_object() == {
        "file": str(tmp_path / "backup"),
        "index": written.snapshot.index,
        "term": status.term,
        "bytes": written.size_bytes,
        "members": ["n1", "n2"],
    }
