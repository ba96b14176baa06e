"""Storage behaves alike on every system, although Windows restricts what can be done to open files."""

import os
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from quorate import Config, InvalidConfig, KeyValue, LocalCluster, Member
from quorate.actors.storage import factories
from quorate.actors.storage.backup_file import DamagedBackup
from quorate.actors.storage.bootstrap import restore, verify_backup
from quorate.actors.storage.member_backup import backup_directory
from quorate.actors.storage.ownership import check_may_begin, clear
from quorate.actors.storage.real_disk import (
    DirectoryInUse,
    ReadableDirectory,
    RealDisk,
    held,
    make_directory,
    warn_unless_durable,
)
from quorate.raft.storage.disk import perform, replacement
from quorate.raft.storage.errors import StorageError
from quorate.system import files
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.allow_list_file import allow, revoke
from quorate.transport_zmq.security.keys import KeyPair
from tests.support.logs import captured_log
from tests.support.waiting import until

pytestmark = pytest.mark.contract("W2")

BACKUP = Path(__file__).parents[1] / "golden" / "version_1" / "cluster.backup"
OLD = b"\r\n\n\x1a\xff"  # text mode would change these bytes, or stop at them
T = 60


@pytest.fixture
def disk(tmp_path):
    """A locked directory with one file, "log"."""
    with closing(RealDisk(tmp_path)) as disk:
        perform(disk, replacement("log", OLD))
        yield disk


@pytest.mark.parametrize("is_deleted_first", [False, True])
def test_reader_keeps_a_file_whose_name_is_reused(disk, is_deleted_first):
    with closing(ReadableDirectory(disk.directory)) as reader:
        assert reader.size("log") == len(OLD)
        if is_deleted_first:
            disk.delete("log")
            assert "log" not in disk.names()
            check_may_begin(disk.directory)
        perform(disk, replacement("log", b"new"))

        disk.check_is_in_place()
        assert disk.read("log", 0, 99) == b"new"
        assert reader.read("log", 0, 99) == OLD
    assert disk.names() == ["log"]


def test_member_notices_that_its_file_was_replaced(disk, tmp_path):
    (tmp_path / "log").rename(tmp_path / "moved")
    (tmp_path / "log").write_bytes(OLD)
    with pytest.raises(StorageError, match="log was deleted, moved or replaced"):
        disk.check_is_in_place()


def test_start_cleans_up_after_a_kill_on_windows(tmp_path):
    for suffix in ("deleted", "was.interrupted", "was.replaced"):
        (tmp_path / f".quorate-0123abcd.{suffix}").write_bytes(OLD)
    (tmp_path / "replaced").write_bytes(b"new")

    with closing(RealDisk(tmp_path)) as disk:
        assert {name: disk.read(name, 0, 99) for name in disk.names()} == {"interrupted": OLD, "replaced": b"new"}


def test_tools_share_a_directory_but_not_with_a_member(disk, tmp_path):
    with pytest.raises(DirectoryInUse), held(tmp_path):
        pass
    disk.close()
    with held(tmp_path), held(tmp_path), pytest.raises(DirectoryInUse):
        RealDisk(tmp_path)


def test_paths_may_exceed_260_characters(disk):
    name = "n" * 230
    perform(disk, replacement(name, OLD))
    disk.check_is_in_place()
    disk.delete(name)
    assert disk.names() == ["log"]


@pytest.mark.real_time
def test_cluster_compacts_and_catches_up_while_readers_keep_its_files_open(tmp_path, monkeypatch):
    monkeypatch.setattr(factories, "SEGMENT_BYTES", 0)  # as small as the entries allow
    config = Config(max_entry_bytes=40_000, snapshot_entries=8, snapshot_tail_entries=0)
    data = tmp_path / "data"
    value = OLD * 6000
    with LocalCluster(3, directory=data, config=config) as cluster, ExitStack() as readers:
        cluster.put("first", value, timeout=T)
        cluster.kill("n3")
        (first_segment,) = (data / "n1").glob("*.wal")

        def write_beside_readers():
            for file in (data / "n1").glob("0*"):
                with suppress(OSError):  # Windows refuses this reader, which would be in the way
                    readers.enter_context(file.open("rb"))
                with suppress(OSError):  # the file may be gone
                    readers.callback(os.close, files.open_file(file, os.O_RDONLY))
            cluster.put("last", value, timeout=T)
            return not first_segment.exists()

        until(write_beside_readers, "the first segment is deleted", T)
        backup_directory(data / "n1", tmp_path / "backup", KeyValue)
        cluster.kill("n2")
        cluster.kill("n1")
        cluster.restart("n1")
        cluster.restart("n3")
        cluster.put("needs", "n1 and n3", timeout=T)

    for member in list(data.iterdir()):
        clear(member)
    restore(tmp_path / "backup", data, {"n1": ""})  # which must be empty now
    with LocalCluster(directory=data, config=config) as cluster:
        assert cluster.get("first", T) == cluster.get("last", T) == value


def test_key_files_have_the_same_bytes_everywhere(tmp_path):
    pair = KeyPair.generate()
    pair.save(tmp_path / "key")
    assert KeyPair.load(tmp_path / "key").public == pair.public
    assert (tmp_path / "key").stat().st_size == 41

    path = tmp_path / "allowed"
    allow(path, "bob", ["admin"], KeyPair.generate().public)
    allow(path, "Łucja", ["admin"], pair.public)
    revoke(path, "bob")
    assert path.read_bytes().endswith(f"key\nŁucja admin {pair.public}\n".encode())
    assert not AllowList(path).is_shared


def test_backup_that_powershell_has_redirected_is_explained(tmp_path):
    (tmp_path / "backup").write_text(BACKUP.read_text("cp437"), "utf-16")
    with pytest.raises(DamagedBackup, match=r"PowerShell.* with a file name"):
        verify_backup(tmp_path / "backup")


def test_quoted_part_of_a_path_is_refused(tmp_path):
    with pytest.raises(OSError, match="the path is in quotes"):
        make_directory(tmp_path / "'data'" / "n1")


@pytest.mark.windows
class TestOnWindows:
    @pytest.mark.parametrize("busy", ["old", "new"])
    def test_replacement_waits_for_a_virus_scanner(self, tmp_path, monkeypatch, busy):
        for name in ("old", "new"):
            (tmp_path / name).write_text(name)
        with open(tmp_path / busy) as scanner:
            monkeypatch.setattr(time, "sleep", lambda _: scanner.close())
            files.replace(tmp_path / "new", tmp_path / "old")
            assert scanner.closed
        assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"old": "new"}

    def test_start_names_a_file_that_another_program_keeps_open(self, tmp_path, monkeypatch):
        LocalCluster(1, directory=tmp_path).close()
        with monkeypatch.context() as patch, open(tmp_path / "n1" / "ballot"):
            patch.setattr("quorate.system.windows_files.BUSY_TIMEOUT_S", 0)
            with pytest.raises(StorageError, match="ballot: another program has the file open; close"):
                LocalCluster(1, directory=tmp_path)
        LocalCluster(1, directory=tmp_path).close()

    @pytest.mark.parametrize("name", [r"a\b", "db:1", "nul", "COM1.x", "n1.", "n?"])
    def test_reserved_name_is_no_member_id(self, tmp_path, name):
        with pytest.raises(InvalidConfig, match="name of a directory"):
            restore(BACKUP, tmp_path / "new", {name: ""})

    def test_backup_is_not_hidden_in_a_stream_of_another_file(self, tmp_path):
        with pytest.raises(OSError, match="does not allow that file name"):
            backup_directory(BACKUP.with_name("member"), tmp_path / "12:30.backup", KeyValue)

    def test_missing_drive_is_reported(self):
        drive = next(f"{letter}:/" for letter in "YXWVUTS" if not os.path.exists(f"{letter}:/"))
        with pytest.raises(FileNotFoundError, match="no such drive"):
            make_directory(Path(drive, "data"))

    def test_durability_warning_comes_once_and_not_in_dev_mode(self, tmp_path):
        warn_unless_durable.cache_clear()
        with captured_log() as lines:
            with LocalCluster(1), Member(dev=True, data_dir=tmp_path / "dev"):
                assert "power failure" not in "".join(lines)
            with LocalCluster(2, directory=tmp_path / "data"):
                assert "".join(lines).count("power failure") == 1
