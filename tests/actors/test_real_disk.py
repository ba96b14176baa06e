"""A member's directory survives a power loss, however deeply it is nested and whichever process created it."""

import os
import sys
from pathlib import Path

import pytest

from quorate import LocalCluster
from quorate.actors.storage.real_disk import RealDisk, make_directory


def before_full_sync(monkeypatch, hook):
    """Pass a hook each descriptor that the system is asked to sync with its metadata."""
    if sys.platform == "darwin":
        import fcntl

        module, name, expected = fcntl, "fcntl", (fcntl.F_FULLFSYNC,)
    else:
        module, name, expected = os, "fsync", ()
    call = getattr(module, name)

    def hooked(file, *arguments):
        if arguments == expected:
            hook(file)
        return call(file, *arguments)

    monkeypatch.setattr(module, name, hooked)


def path_of(file, folder):
    """Return the path of a descriptor, which is in a folder or above it."""
    paths = [*folder.parents, folder, *folder.rglob("*")]
    return next(path for path in paths if os.path.samestat(path.stat(), os.fstat(file)))


@pytest.fixture
def durable(tmp_path, monkeypatch):
    """The directories that are synced, in turn, each with what it held then."""
    synced = []
    before_full_sync(monkeypatch, lambda file: synced.append((path_of(file, tmp_path), set(os.listdir(file)))))
    return synced


@pytest.mark.contract("D3")
def test_nested_directories_are_made_durable_from_the_top_down(tmp_path, durable):
    directory = tmp_path / "a" / "b" / "c"
    RealDisk(directory).close()
    assert [folder for folder, _ in durable[-3:]] == [tmp_path, tmp_path / "a", tmp_path / "a" / "b"]
    assert [names for _, names in durable[-3:]] == [{"a"}, {"b"}, {"c"}]


@pytest.mark.contract("D3")
def test_existing_unsynced_directory_is_made_durable(tmp_path, durable):
    (tmp_path / "a").mkdir()
    RealDisk(tmp_path / "a").close()
    assert durable == [(tmp_path, {"a"})]
    (tmp_path / "a" / "b").mkdir()
    durable.clear()
    make_directory(tmp_path / "a" / "b" / "c" / "d")
    assert [folder for folder, _ in durable] == [tmp_path / "a", tmp_path / "a" / "b", tmp_path / "a" / "b" / "c"]


def test_error_names_the_file_that_blocks_the_path(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(NotADirectoryError, match="file"):
        RealDisk(tmp_path / "file" / "n1")


def test_concurrent_members_can_create_a_shared_parent_directory(tmp_path, monkeypatch):
    before_full_sync(monkeypatch, lambda _: (tmp_path / "data").mkdir(exist_ok=True))  # another process does
    RealDisk(tmp_path / "data" / "n1").close()
    assert (tmp_path / "data" / "n1").is_dir()


@pytest.mark.contract("D3")
def test_data_is_durable_without_fdatasync_and_fallocate(tmp_path, monkeypatch):
    synced = []
    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.delattr(os, "posix_fallocate", raising=False)
    before_full_sync(monkeypatch, lambda file: synced.append(os.fstat(file).st_ino))
    with LocalCluster(1, directory=tmp_path) as cluster:
        (log,) = (tmp_path / "n1").glob("*.wal")
        assert log.stat().st_blocks * 512 >= log.stat().st_size > 1 << 20  # no hole that a full disk could not fill
        synced.clear()
        cluster.put("x", "1")
        assert log.stat().st_ino in synced
    with LocalCluster(1, directory=tmp_path) as cluster:
        assert cluster.get("x") == b"1"


def test_another_process_may_create_the_directory_between_two_checks(tmp_path, monkeypatch):
    directory = tmp_path / "data"

    def overtaken(check):
        def checked(path):
            result = check(path)
            os.makedirs(directory, exist_ok=True)
            return result

        return checked

    monkeypatch.setattr(Path, "exists", overtaken(Path.exists))
    monkeypatch.setattr(Path, "is_dir", overtaken(Path.is_dir))

    make_directory(directory)

    assert os.listdir(tmp_path) == ["data"]
