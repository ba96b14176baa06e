"""An embedded member whose data directory disappears, cannot be written, or fills up."""

import errno
import os
import pickle
import shutil
import subprocess
import sys

import pytest

from quorate import MemberFailed, VolumeUnusable
from quorate.actors.storage.real_disk import RealDisk
from quorate.raft.storage.files import BALLAST
from tests.member.members import T, create, origin_has
from tests.support.waiting import until

pytestmark = pytest.mark.contract("D2")


def _empty(directory):
    for file in directory.iterdir():
        if file.is_dir():
            shutil.rmtree(file)
        else:
            file.unlink()


def _replace_with_a_copy(directory):
    shutil.copytree(directory.rename(directory.with_name("moved")), directory, ignore=shutil.ignore_patterns("socket"))


def _delete_the_log(directory):
    next(directory.glob("*.wal")).unlink()


@pytest.fixture
def member(start, tmp_path):
    """An idle member. It writes `origin` after it is ready, which would race with a test that deletes its files."""
    (member,) = start(1)
    origin_has("cluster", tmp_path / "n1")  # an earlier version of the file has none
    return member


@pytest.mark.parametrize("mishap", [shutil.rmtree, _empty, _replace_with_a_copy, _delete_the_log])
def test_idle_member_fails_when_its_files_are_gone(member, tmp_path, mishap):
    mishap(tmp_path / "n1")

    until(lambda: member.failure)
    with pytest.raises(MemberFailed, match=f"{tmp_path}/n1.* was deleted, moved or replaced"):
        member.put("key", "value")


def test_failure_leaves_an_emptied_directory_fit_for_a_new_member(member, tmp_path):
    _empty(tmp_path / "n1")
    until(lambda: member.failure)
    member.close()

    member.start()

    member.wait_until_ready(T)


def test_neither_a_deleted_ballast_nor_a_new_working_directory_is_a_loss(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    disk = RealDisk((tmp_path / "data").relative_to(tmp_path))
    disk.create(BALLAST, 1)
    (tmp_path / "data" / BALLAST).unlink()
    monkeypatch.chdir(tmp_path.parent)

    disk.check_is_in_place()

    disk.close()


def test_forbidden_directory_is_still_a_permission_error(tmp_path, monkeypatch):
    def refuse(path, mode):  # permissions do not bind root
        raise OSError(errno.EACCES, os.strerror(errno.EACCES), str(path))

    (member,) = create(tmp_path, 1)
    monkeypatch.setattr(os, "mkdir", refuse)

    with pytest.raises(PermissionError, match=f"^cannot write to {tmp_path}/n1: Permission denied") as caught:
        member.start()

    copy = pickle.loads(pickle.dumps(caught.value))
    assert isinstance(copy, VolumeUnusable)
    assert (copy.errno, str(copy)) == (errno.EACCES, str(caught.value))


ON_A_SMALL_VOLUME = """
import contextlib, pathlib, subprocess, sys
from quorate import ProposalRefused, VolumeUnusable
from tests.member.members import T, create, running
from tests.support.waiting import until

def mount(options):
    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "small", sys.argv[1]], check=True)

def write():
    with contextlib.suppress(ProposalRefused):
        member.put("key", bytes(500_000), timeout=T)
    return member.why_not_ready

(member,) = create(pathlib.Path(sys.argv[1]), 1)
for options in ("ro", "size=1m"):
    mount(options)
    try:
        member.start()
    except VolumeUnusable as error:
        print(error)
mount("remount,size=70m")
with running([member]):
    print(until(write))
    mount("remount,size=200m")
    member.wait_until_ready(T)
"""


@pytest.mark.long
def test_read_only_small_and_full_volumes_are_explained(namespace, tmp_path):
    line = [*namespace, sys.executable, "-c", ON_A_SMALL_VOLUME, tmp_path]

    read_only, small, full = subprocess.check_output(line, text=True, timeout=10 * T).splitlines()

    assert read_only.startswith(f"cannot write to {tmp_path}/n1: Read-only file system")
    assert small.startswith(f"cannot write to {tmp_path}/n1: No space left on device")
    assert "129 MiB" in small
    assert full == "the disk is full"
