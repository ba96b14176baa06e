"""A file system that refuses an optional call gets a fallback, a warning or a clear error. An I/O error gets none."""

import errno
import itertools
import os
import sys
from contextlib import closing

import pytest

from quorate import LocalCluster, Member
from quorate.actors.storage import real_disk
from quorate.actors.storage.real_disk import RealDisk, VolumeUnusable, held
from quorate.raft.storage.errors import StorageError
from quorate.system import files
from quorate.transport_zmq.errors import KeyFileError
from quorate.transport_zmq.security.allow_list_file import allow
from quorate.transport_zmq.security.keys import KeyPair
from tests.support.leaks import no_descriptor_leaked
from tests.support.logs import captured_log

pytestmark = [pytest.mark.posix, pytest.mark.contract("W1")]

F_FULLFSYNC = 51
SIZE = (1 << 20) + 5


@pytest.fixture
def refuse(monkeypatch):
    """A function that makes a call fail with an error code."""

    def refuse(call, code):
        def fail(*_):
            raise OSError(code, os.strerror(code))

        monkeypatch.setattr(call, fail, raising=False)

    return refuse


@pytest.fixture
def file(tmp_path):
    with open(tmp_path / "file", "wb") as opened:
        yield opened.fileno()


@pytest.fixture
def fsyncs(monkeypatch):
    """The descriptors that reach `fsync`, on a system that has no F_FULLFSYNC unless the test says so."""
    synced = []
    monkeypatch.setattr(sys, "platform", "linux")
    monkeypatch.setattr(os, "fsync", synced.append)
    return synced


@pytest.mark.parametrize("code", [errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS])
def test_refused_preallocation_writes_zeros(tmp_path, file, refuse, code):
    refuse("os.posix_fallocate", code)
    files.reserve(file, SIZE)
    assert (tmp_path / "file").read_bytes() == bytes(SIZE)


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
def test_failed_preallocation_is_an_error(file, refuse, code):
    refuse("os.posix_fallocate", code)
    with pytest.raises(OSError, match=os.strerror(code)):
        files.reserve(file, SIZE)


@pytest.mark.parametrize(("platform", "call"), [("linux", "os.fdatasync"), ("darwin", "fcntl.fcntl")])
def test_sync_falls_back_after_a_refusal_but_not_after_a_failure(file, refuse, fsyncs, monkeypatch, platform, call):
    monkeypatch.setattr(sys, "platform", platform)
    refuse(call, errno.EIO)
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        files.sync(file)
    assert fsyncs == []

    refuse(call, errno.ENOTSUP)
    files.sync(file)
    assert fsyncs == [file]


def test_macos_flushes_the_drive_even_if_python_has_fdatasync(tmp_path, file, fsyncs, monkeypatch):
    commands = []
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(os, "fdatasync", fsyncs.append, raising=False)
    monkeypatch.setattr("fcntl.fcntl", lambda _, command: commands.append(command))

    files.sync(file)
    assert files.sync_directory(tmp_path)

    assert commands == [F_FULLFSYNC] * 2
    assert fsyncs == []


@pytest.mark.parametrize(("platform", "call"), [("linux", "os.fsync"), ("darwin", "fcntl.fcntl")])
def test_directory_that_cannot_be_synced_gets_one_warning(tmp_path, refuse, monkeypatch, platform, call):
    monkeypatch.setattr(real_disk, "_unsyncable_devices", set())
    monkeypatch.setattr(sys, "platform", platform)
    refuse(call, errno.EINVAL)
    with captured_log() as lines, closing(RealDisk(tmp_path / "n1")) as disk:
        disk.sync_directory()
        refuse(call, errno.EIO)
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            disk.sync_directory()
    assert sum("a power failure may lose data" in line for line in lines) == 1


def test_member_does_not_start_without_any_sync(tmp_path, refuse, monkeypatch):
    monkeypatch.setattr(real_disk, "_unsyncable_devices", set())
    for call in ("os.fdatasync", "os.fsync", "fcntl.fcntl"):
        refuse(call, errno.EINVAL)
    with pytest.raises(VolumeUnusable, match=r"cannot sync files .* local disk"):
        LocalCluster(1, directory=tmp_path)


@pytest.mark.parametrize("code", [errno.ENOLCK, errno.EOPNOTSUPP])
def test_directory_is_never_used_without_its_lock(tmp_path, refuse, code):
    refuse("fcntl.flock", code)
    with pytest.raises(VolumeUnusable, match=r"n1: the file system cannot lock files .* local disk"):
        LocalCluster(1, directory=tmp_path)
    with no_descriptor_leaked():
        with pytest.raises(files.Unsupported):
            RealDisk(tmp_path / "n1")
        with pytest.raises(files.Unsupported), held(tmp_path / "n1"):
            pass
    assert os.listdir(tmp_path / "n1") == ["lock"]


@pytest.mark.system
def test_embedded_member_names_the_missing_locks(tmp_path, refuse):
    refuse("fcntl.flock", errno.ENOLCK)
    with pytest.raises(VolumeUnusable, match="cannot lock files"), Member(dev=True, data_dir=tmp_path):
        pass


def test_file_that_root_has_replaced_is_reported_as_replaced(tmp_path, refuse):
    with closing(RealDisk(tmp_path)) as disk:
        disk.create("log", 1)
        (tmp_path / "log").rename(tmp_path / "old")
        (tmp_path / "log").touch()
        refuse("quorate.system.files.open_file", errno.EACCES)

        with pytest.raises(StorageError, match="log was deleted, moved or replaced"):
            disk.check_is_in_place()


def test_unstable_inode_numbers_do_not_stop_a_member(tmp_path, monkeypatch):
    numbers = itertools.count(1)
    fstat = os.fstat

    def renumbered(file):
        mode, _, *rest = fstat(file)
        return os.stat_result((mode, next(numbers), *rest))

    monkeypatch.setattr(os, "fstat", renumbered)
    with closing(RealDisk(tmp_path)) as disk:
        disk.create("log", 1)
        disk.check_is_in_place()
        (tmp_path / "log").unlink()
        with pytest.raises(StorageError, match="log was deleted"):
            disk.check_is_in_place()


def test_allow_list_needs_chmod_only_to_keep_another_mode(tmp_path, refuse):
    path = tmp_path / "allowed"
    allow(path, "ann", ["admin"], KeyPair.generate().public)
    chmod = os.chmod
    refuse("os.chmod", errno.EOPNOTSUPP)
    refuse("os.chown", errno.EOPNOTSUPP)
    allow(path, "bob", ["admin"], KeyPair.generate().public)

    chmod(path, 0o640)
    with pytest.raises(KeyFileError, match="cannot keep the file's mode and owner"):
        allow(path, "eve", ["admin"], KeyPair.generate().public)
    assert [line.split()[0] for line in path.read_text().splitlines()] == ["#", "ann", "bob"]
