"""The atomic writer: a path holds the old file or the whole new one."""

import errno
import os
from pathlib import Path

import pytest

from quorate.runtime import crash_file
from quorate.system import files
from quorate.system.atomic_file import replacing


@pytest.fixture
def old(tmp_path):
    (tmp_path / "file").write_bytes(b"old")
    return tmp_path / "file"


def contents(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def fail_to_sync(descriptor):
    raise OSError(errno.EIO, "I/O error")


def test_new_content_appears_when_the_block_ends(old):
    with replacing(old) as new:
        new.write("n\xe9w\n")
        new.flush()
        assert old.read_bytes() == b"old"
    assert contents(old.parent) == {"file": b"n\xc3\xa9w\n"}


def test_interrupt_leaves_only_the_old_file(old):
    with pytest.raises(KeyboardInterrupt), replacing(old):
        raise KeyboardInterrupt
    assert contents(old.parent) == {"file": b"old"}


def test_failed_sync_leaves_only_the_old_file(old, monkeypatch):
    monkeypatch.setattr(files, "sync_all", fail_to_sync)
    with pytest.raises(OSError, match="I/O error"), replacing(old) as new:
        new.write("new")
    assert contents(old.parent) == {"file": b"old"}


@pytest.mark.posix
def test_content_is_synced_before_the_rename_and_the_directory_after_it(old, monkeypatch):
    synced = []
    monkeypatch.setattr(files, "sync_all", lambda file: synced.append((os.fstat(file), old.read_bytes())))
    with replacing(old) as new:
        new.write("newer")
    (file, before), (directory, after) = synced
    assert (file.st_ino, file.st_size, before) == (old.stat().st_ino, 5, b"old")
    assert (directory.st_ino, after) == (old.parent.stat().st_ino, b"newer")


@pytest.mark.posix
def test_private_file_is_never_readable_by_others(old):
    with replacing(old, private=True) as new:
        assert os.stat(new.name).st_mode & 0o777 == 0o600
    assert old.stat().st_mode & 0o777 == 0o600


def test_clean_up_deletes_what_a_killed_writer_has_left(old):
    with replacing(old) as new:
        left = Path(new.name)
    left.write_bytes(b"half")
    files.clean_up(old.parent)
    assert list(contents(old.parent)) == ["file"]


def test_crash_dump_is_written_although_syncs_fail(tmp_path, monkeypatch):
    (tmp_path / "identity").touch()
    monkeypatch.setattr(files, "sync_all", fail_to_sync)
    monkeypatch.setattr(crash_file, "WRITE_S", 60)
    assert crash_file.write(tmp_path, b"{}").read_bytes() == b"{}"
