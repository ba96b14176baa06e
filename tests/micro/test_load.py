"""A member's heap usage on a board, which stays flat under hours of load.

One 32-bit interpreter runs five boards from `.mpy` files, as they are on boards, in a heap that is little larger than
what they use. `load.py` kills them in the end: the heap of a member is what becomes free. The modules stay, so their
memory does not count.
"""

import json
import subprocess

import mpy_cross
import pytest

from quorate.micro.build import build
from tests.micro.packages import CHECKOUT
from tests.micropython.interpreters import find, none_found

TESTS = ("tests/micro/load.py", "tests/micro/mesh.py", "tests/micro/virtual_time.py")
HEAP = "440k"  # five boards and their modules use 235 KB of it
HOURS = 24
WRITES = 1500
HEARTBEAT_MS = 60_000
MEMBER_BYTES = 40 * 1024
WITNESS_BYTES = 20 * 1024


@pytest.fixture(scope="module")
def compiled(tmp_path_factory):
    """A folder with all that the mesh needs as `.mpy` files."""
    folder = tmp_path_factory.mktemp("compiled")
    build(folder, clients=[CHECKOUT / file for file in TESTS])
    for file in TESTS:
        target = folder / file.replace(".py", ".mpy")
        target.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run([mpy_cross.mpy_cross, "-O3", "-s", file, "-o", target, CHECKOUT / file], check=True)
    return folder


@pytest.fixture(scope="module")
def readings(compiled, tmp_path_factory):
    """What `load.py` has told."""
    interpreter = next((each for each in find() if each.name == "i386"), None) or none_found()
    files = tmp_path_factory.mktemp("flash")
    numbers = [str(number) for number in (HOURS, WRITES, HEARTBEAT_MS)]
    command = [*interpreter.argv, "-X", f"heapsize={HEAP}", "-m", "tests.micro.load", str(files), *numbers]
    ran = subprocess.run(command, cwd=compiled, capture_output=True, text=True, timeout=240, check=False)
    assert ran.returncode == 0 and not ran.stderr, ran.stdout[-2000:] + ran.stderr  # a MemoryError, for example
    return [json.loads(line) for line in ran.stdout.splitlines()]


def test_the_heap_stays_flat_for_24_hours(readings):
    curve = [reading["used"] for reading in readings if "hour" in reading]
    print("heap in KB after each hour:", *(round(used / 1024, 1) for used in curve))

    assert len(curve) == HOURS
    assert max(curve) - min(curve) < 4096
    assert max(curve[3:]) - min(curve[3:]) < 1024  # the rings take their pages until the first snapshots


def test_member_and_witness_stay_within_their_documented_heap(readings):
    heap = {reading["member"]: reading["bytes"] for reading in readings if "member" in reading}
    print("heap of each member in KB:", {member: round(taken / 1024, 1) for member, taken in heap.items()})

    witness = heap.pop("e")
    assert len(heap) == 4
    assert max(heap.values()) <= MEMBER_BYTES
    assert min(heap.values()) > 8192  # the log and the map; with less, something would still hold the member
    assert 4096 < witness <= WITNESS_BYTES
