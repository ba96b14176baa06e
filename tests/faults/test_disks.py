"""How the fault-injecting disk behaves for a process, and what it keeps after a power loss."""

import subprocess
import sys
import time

import pytest

from tests.faults.disks import PAGE_BYTES, Disk, build
from tests.support.waiting import until

OPEN = "import os, sys; f = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT); "
OLD, NEW, SYNC = f"os.pwrite(f, b'o' * {PAGE_BYTES}, 0); ", "os.pwrite(f, b'new', 1); ", "os.fdatasync(f); "


class Always:
    """A chance that draws one number."""

    def __init__(self, number):
        self._number = number

    def random(self):
        return self._number


LOST, KEPT = Always(0.0), Always(0.9)


class Process:
    """Starts processes whose disk is one of ours."""

    def __init__(self, folder):
        self._data = folder / "data"
        self._data.mkdir()
        self.disk = Disk(build(folder), folder / "disk", self._data)

    def start(self, *steps):
        command = [sys.executable, "-c", OPEN + "".join(steps), str(self._data / "file")]
        return subprocess.Popen(command, env=self.disk.environment, stderr=subprocess.PIPE, text=True)

    def run(self, *steps):
        """What it said before it ended."""
        return self.start(*steps).communicate(timeout=60)[1]

    @property
    def begins(self):
        return (self._data / "file").read_bytes()[:5]


@pytest.fixture
def process(tmp_path, in_namespaces):
    return Process(tmp_path)


@pytest.mark.parametrize(("chance", "left"), [(LOST, b"ooooo"), (KEPT, b"onewo")])
def test_power_loss_may_drop_or_keep_unsynced_writes(process, chance, left):
    assert process.run(OLD, SYNC, NEW) == ""
    assert process.begins == b"onewo"

    assert process.disk.lose_power(chance) == 1
    assert process.begins == left


def test_data_of_a_failed_sync_is_lost_even_if_a_later_sync_succeeds(process):
    process.run(OLD, SYNC)
    with process.disk.failing("sync"):
        assert "Input/output error" in process.run(NEW, SYNC)
    assert process.run(SYNC) == ""
    assert process.begins == b"onewo"

    assert process.disk.lose_power(KEPT) == 1
    assert process.begins == b"ooooo"


def test_data_rewritten_after_a_failed_sync_is_durable(process):
    with process.disk.failing("sync"):
        process.run(NEW, SYNC)
    assert process.run(NEW, SYNC) == ""

    assert process.disk.lose_power(LOST) == 0
    assert process.begins == b"\0new"


def test_failed_write_stores_nothing(process):
    with process.disk.failing("write"):
        assert "Input/output error" in process.run(NEW)
    assert process.begins == b""


def test_syncs_can_be_delayed_or_blocked(process):
    began_s = time.monotonic()
    with process.disk.slow(300):
        process.run(NEW, SYNC, SYNC)
    assert time.monotonic() - began_s >= 0.6

    with process.disk.hanging():
        hangs = process.start(NEW, SYNC)
        waited = process.disk.waited
        until(lambda: process.disk.waited > waited, "does it write")
        assert hangs.poll() is None
    assert hangs.communicate(timeout=60)[1] == ""
