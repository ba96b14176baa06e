"""Foreign files are never overwritten or deleted: a member starts in an empty directory and deletes only its own."""

import os
import stat
from pathlib import Path

import pytest

from quorate import DirectoryInTheWay, LocalCluster, Unavailable
from quorate.actors.storage import first_limits
from quorate.actors.storage.backup_file import FileIsThere, write_backup
from quorate.actors.storage.bootstrap import import_snapshot
from quorate.actors.storage.directory import DirectoryStorage, warn_if_exposed
from quorate.actors.storage.ownership import check_may_begin, clear
from quorate.actors.storage.policy import ALWAYS, NEVER
from quorate.actors.storage.real_disk import DirectoryInUse, RealDisk
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.disk import SYNC, perform
from quorate.raft.storage.errors import DamagedStorage, WrongOwner
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.store import create_from
from tests.support.logs import captured_log
from tests.support.waiting import T

pytestmark = pytest.mark.contract("A1")


def files_in(folder):
    return {file.relative_to(folder).as_posix(): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


@pytest.fixture
def photos(tmp_path):
    folder = tmp_path / "here" / "photos"
    (folder / "2019").mkdir(parents=True)
    (folder / "2019" / "cat.jpg").write_bytes(b"a cat")
    return folder


def test_foreign_directory_is_rejected_and_left_untouched(photos):
    before = files_in(photos)
    with LocalCluster(1, directory=photos.parent) as cluster:
        with pytest.raises(DirectoryInTheWay, match="it holds '2019'"):
            cluster.cluster.add_member("photos", timeout=T)
        assert cluster.members == ("n1",)
    assert files_in(photos) == before


def test_initial_members_do_not_bootstrap_in_a_foreign_directory(photos):
    photos.rename(photos.parent / "n2")
    before = files_in(photos.parent)
    with pytest.raises(DirectoryInTheWay):
        LocalCluster(3, directory=photos.parent)
    assert files_in(photos.parent) == before


@pytest.mark.parametrize("id", ["../victim", "/victim", ".", "..", "a/b", "a\0b", ".a.part", "\N{GRINNING FACE}" * 64])
def test_id_that_escapes_the_directory_is_rejected(id, tmp_path):
    victim = tmp_path / "victim"
    victim.mkdir()
    with LocalCluster(1, directory=tmp_path / "here") as cluster:
        with pytest.raises(InvalidConfig, match="name of a directory"):
            cluster.cluster.add_member(id, timeout=T)
        cluster.put("key", "value", timeout=T)
    assert victim.is_dir()
    assert sorted(path.name for path in tmp_path.rglob("*")) == sorted(
        ["here", "n1", "victim", *files_in(tmp_path / "here" / "n1")]
    )


def test_ids_with_a_leading_dot_or_spaces_remain_valid(tmp_path):
    with LocalCluster(1, directory=tmp_path) as cluster:
        cluster.cluster.add_member(".hidden", timeout=T)
        cluster.cluster.add_member("with space", timeout=T)
        cluster.put("key", "value", timeout=T)
    with LocalCluster(1, directory=tmp_path) as cluster:
        assert cluster.members == (".hidden", "n1", "with space")
        assert cluster.get("key", timeout=T) == b"value"


@pytest.mark.parametrize("sync", ["always", "never"])
def test_removing_a_member_deletes_only_its_own_files(sync, tmp_path):
    with LocalCluster(2, directory=tmp_path, sync=sync) as cluster:
        cluster.cluster.add_member("n3", timeout=T)
        for id in ("n2", "n3"):
            (tmp_path / id / "notes.part").write_text("mine")
        cluster.kill("n2")
        cluster.erase("n2")
        assert files_in(tmp_path / "n2") == {"notes.part": b"mine"}
        cluster.cluster.remove_member("n2", T)
        cluster.cluster.add_member("n2", timeout=T)
        cluster.cluster.remove_member("n3", T)
        assert files_in(tmp_path / "n3") == {"notes.part": b"mine"}
    with LocalCluster(2, directory=tmp_path, sync=sync) as cluster:
        cluster.put("key", "value", timeout=T)
    assert (tmp_path / "n2" / "notes.part").read_text() == "mine"


@pytest.mark.long
def test_no_sync_cluster_deletes_no_directory_while_any_is_in_use(tmp_path):
    with LocalCluster(2, directory=tmp_path) as cluster:
        cluster.put("key", "value", timeout=T)
    before = files_in(tmp_path / "n1")
    storage = DirectoryStorage(tmp_path / "n2", "n2")
    storage.load()
    with pytest.raises(DirectoryInUse):
        LocalCluster(2, directory=tmp_path, sync="never")
    storage.release()
    assert files_in(tmp_path / "n1") == before

    (tmp_path / "n2").rename(tmp_path / "n3")
    with pytest.raises(WrongOwner):
        LocalCluster(2, directory=tmp_path, sync="never")
    assert files_in(tmp_path / "n1") == before


def test_resetting_a_no_sync_member_keeps_foreign_files(tmp_path):
    for _ in range(2):
        storage = DirectoryStorage(tmp_path, "n1", policy=NEVER)
        storage.load()
        storage.release()
        (tmp_path / "notes").write_text("mine")
    assert (tmp_path / "notes").read_text() == "mine"


def test_directory_in_use_by_another_cluster_is_not_deleted(tmp_path):
    with LocalCluster(1, directory=tmp_path) as one:
        other = LocalCluster(1, directory=tmp_path / "elsewhere")
        with other:
            one.cluster.add_member("n2", timeout=T)
            other._nodes._factory._directory = tmp_path
            with pytest.raises(DirectoryInUse):
                other.cluster.add_member("n2", timeout=T)
        one.put("key", "value", timeout=T)
    with LocalCluster(directory=tmp_path) as one:
        assert one.get("key", timeout=T) == b"value"


def test_directory_of_a_different_member_is_not_deleted(tmp_path):
    with LocalCluster(1, directory=tmp_path) as cluster:
        DirectoryStorage(tmp_path / "n2", "other").load()
        before = files_in(tmp_path / "n2")
        with pytest.raises(WrongOwner):
            cluster.cluster.add_member("n2", timeout=T)
        assert files_in(tmp_path / "n2") == before


@pytest.mark.long
def test_imported_member_directory_survives_failed_adds(tmp_path):
    with LocalCluster(1, directory=tmp_path / "cluster") as cluster:
        cluster.put("key", "value", timeout=T)
        cluster.cluster.backup(tmp_path / "file")
        prepared = tmp_path / "cluster" / "n4"
        import_snapshot(tmp_path / "file", prepared, "n4")
        identity = (prepared / "identity").read_bytes()
        cluster.kill("n1")
        with pytest.raises(Unavailable):
            cluster.cluster.add_member("n4", timeout=0.1)
        assert cluster.members == ("n1",)
        assert (prepared / "identity").read_bytes() == identity

        ballot = (prepared / "ballot").read_bytes()
        (prepared / "ballot").write_bytes(b"rot")
        before = files_in(prepared)
        with pytest.raises(DamagedStorage):
            cluster.cluster.add_member("n4", timeout=0.1)
        assert files_in(prepared) == before

        (prepared / "ballot").write_bytes(ballot)
        cluster.restart("n1")
        cluster.cluster.add_member("n4", timeout=T)
        cluster.cluster.remove_member("n4", T)
        assert not prepared.exists()


@pytest.mark.long
def test_directory_of_another_clusters_member_is_rejected_and_preserved(tmp_path):
    with LocalCluster(2, directory=tmp_path / "other") as other:
        other.put("key", "value", timeout=T)
    with LocalCluster(1, directory=tmp_path / "own") as cluster:
        cluster.put("key", "another", timeout=T)
        (tmp_path / "other" / "n2").rename(tmp_path / "own" / "n2")
        before = files_in(tmp_path / "own" / "n2")
        with pytest.raises(DirectoryInTheWay):
            cluster.cluster.add_member("n2", timeout=T)
        assert cluster.members == ("n1",)
        assert files_in(tmp_path / "own" / "n2") == before


def test_leftovers_of_a_crash_during_creation_are_tolerated(tmp_path):
    storage = DirectoryStorage(tmp_path / "n1", "n1")
    storage.load()
    storage.release()
    (tmp_path / "n1" / "identity").unlink()
    (tmp_path / "n1" / "lost+found").mkdir()
    check_may_begin(tmp_path / "n1")

    (tmp_path / "n1" / "ballot").write_text("to be counted")
    with pytest.raises(DirectoryInTheWay, match="ballot"):
        check_may_begin(tmp_path / "n1")


@pytest.mark.parametrize("policy", [ALWAYS, NEVER])
def test_leftovers_of_a_crash_during_deletion_are_tolerated(policy, tmp_path):
    disk = RealDisk(tmp_path)
    create_from(disk, Identity("n1", 5, False), Snapshot(40, 3, 1, Configuration(("n1",))), [b"old"])
    perform(disk, first_limits.creation(SessionLimits(sessions=3)))
    disk.rename("0000000000000001.wal", "0000000000000007.wal")  # the end of a long log
    disk.delete("identity")  # the first step of a deletion
    disk.close()
    check_may_begin(tmp_path)

    storage = DirectoryStorage(tmp_path, "n1", policy=policy, limits=SessionLimits())
    restored = storage.load()
    storage.release()
    assert (restored.snapshot, restored.term, restored.entries) == (None, 0, ())
    assert first_limits.read(tmp_path).sessions == SessionLimits().sessions


def test_file_created_while_a_backup_is_syncing_is_not_overwritten(tmp_path):
    def carry_out(disk, operations):
        for operation in operations:
            if operation[0] == SYNC:
                (tmp_path / "file").write_text("mine")
            perform(disk, [operation])

    with pytest.raises(FileIsThere):
        write_backup(tmp_path / "file", Snapshot(1, 1, 1, Configuration(("n1",))), [b"x"], carry_out=carry_out)
    assert files_in(tmp_path) == {"file": b"mine"}


def test_clearing_a_symlinked_directory_empties_the_target_and_keeps_the_link(tmp_path):
    (tmp_path / "volume").mkdir()
    (tmp_path / "n1").symlink_to(tmp_path / "volume")
    storage = DirectoryStorage(tmp_path / "n1", "n1")
    storage.load()
    storage.release()
    clear(tmp_path / "n1")
    assert (tmp_path / "n1").is_symlink()
    assert list((tmp_path / "volume").iterdir()) == []


@pytest.mark.parametrize("name", ["spare", "lock", "closed", "identity.new", "limits"])
def test_user_file_with_a_reserved_name_is_not_replaced(name, tmp_path):
    (tmp_path / name).write_text("a key")
    with pytest.raises(DirectoryInTheWay, match=name):
        check_may_begin(tmp_path, besides=[tmp_path / name])


def test_declared_user_files_may_stay_in_the_directory(tmp_path):
    (tmp_path / "n1" / "keys").mkdir(parents=True)
    (tmp_path / "n1" / "keys" / "own").write_text("a key")
    (tmp_path / "n1" / "allowed").write_text("")
    (tmp_path / "n1" / "settings").symlink_to(tmp_path / "elsewhere")
    (tmp_path / "link").symlink_to(tmp_path / "n1")
    besides = [
        tmp_path / "n1" / "keys" / "own",
        tmp_path / "n1" / ".." / "link" / "allowed",
        tmp_path / "n1" / "settings",
    ]
    check_may_begin(tmp_path / "link", besides)
    (tmp_path / "n1" / "keys" / "other").write_text("a key")
    with pytest.raises(DirectoryInTheWay, match="'keys'"):
        check_may_begin(tmp_path / "link", besides[1:])


@pytest.mark.contract("A6")
@pytest.mark.parametrize(
    ("mode", "owner", "group", "is_told"),
    [
        (0o700, 1000, 1000, False),
        (0o755, 1000, 1000, False),
        (0o775, 1000, 1000, True),
        (0o777, 0, 0, True),
        (0o2775, 0, os.getegid(), False),
        (0o2775, 0, 54321, True),
    ],
)
def test_data_directory_writable_by_other_users_is_reported(mode, owner, group, is_told, tmp_path, monkeypatch):
    status = os.stat_result((stat.S_IFDIR | mode, 1, 1, 1, owner, group, 0, 0, 0, 0))
    monkeypatch.setattr(Path, "stat", lambda path: status)
    with captured_log() as said:
        warn_if_exposed("n1", tmp_path)
    assert ["other users may write to" in line for line in said] == [True] * is_told


@pytest.mark.contract("A6")
def test_directory_permissions_are_checked_on_every_start(tmp_path):
    tmp_path.chmod(0o777)
    with captured_log() as said:
        storage = DirectoryStorage(tmp_path, "n1")
        storage.load()
        storage.release()
    assert "(mode 777)" in "".join(said)
