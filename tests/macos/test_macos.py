"""What CI runs under the imitation of macOS."""

import pytest

pytestmark = [pytest.mark.system, pytest.mark.contract("W5")]

SHARE = ("tests/test_smoke.py", "tests/actors/test_real_disk.py", "tests/transport_zmq/test_datagrams.py")

DIFFERENCES = """
import multiprocessing, os, socket, time
from quorate.system import processes

def fails(call, *arguments):
    try:
        call(*arguments)
    except OSError:
        return True

assert processes.page_wiped_on_fork() is None
assert processes.open_file_limit() == 256
assert multiprocessing.get_start_method() == "spawn"
assert not {"fdatasync", "SOCK_NONBLOCK", "CLOCK_BOOTTIME"} & {*dir(os), *dir(socket), *dir(time)}
assert fails(open, "/proc/self/stat") and fails(os.listdir, "/sys") and fails(os.stat, "/dev/shm")
assert fails(socket.socket().bind, ("127.0.0.2", 0))
assert fails(socket.socket().setsockopt, socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
assert fails(socket.socket(socket.AF_UNIX).bind, "s" * 104)
assert not fails(socket.socket(socket.AF_UNIX).bind, "s" * 103)
"""
PARENT = """
import os, subprocess, sys
subprocess.run([sys.executable, "-c", sys.argv[1]], cwd=sys.argv[2], env={"PYTHONPATH": os.getcwd()}, check=True)
"""


@pytest.mark.linux
def test_imitation_reaches_a_child_with_its_own_environment(on_macos, tmp_path):
    on_macos("-c", PARENT, DIFFERENCES, tmp_path)


def test_share_of_the_tests_passes(on_macos, tmp_path):
    """Pytest searches all folders for them, so it loads every `conftest.py`, as it does for the fast tier."""
    files = f"python_files={' '.join(SHARE)}"

    output = on_macos("-m", "pytest", "-o", files, "-p", "no:cacheprovider", f"--basetemp={tmp_path}")

    assert all(file in output for file in SHARE)


@pytest.mark.extended
def test_three_members_leave_a_third_of_the_descriptors_free(on_macos, tmp_path):
    counts = on_macos("-m", "tests.macos.three_members", tmp_path, 3).split()

    assert max(map(int, counts)) <= 170
    assert min(int(segment.stem) for segment in tmp_path.glob("n1/*.wal")) > 5, "the log was compacted many times"
