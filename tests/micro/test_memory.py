"""What a member takes of a board's memory, in bytes on the 32-bit interpreter, imported from `.mpy` files."""

import subprocess
import sys

import pytest

from tests.micro.packages import CHECKOUT, listed
from tests.micropython.interpreters import find, none_found

# MicroPython's table of names takes 9 KB more from the 1261st on. Private constants are `const(…)`, which leaves none.
MOST_IMPORTED = 150 * 1024
PROGRAM = ("micro.udp", "micro.main")  # beside the modules that the mesh in virtual time has loaded

MEASURE = """
import gc, sys

def used():
    gc.collect()
    gc.collect()  # once more, for what the first time has freed
    return gc.mem_alloc()

sys.path[:] = ["", ".frozen"]
first = before = used()
for module in sys.argv[1:]:
    __import__(module)
    now = used()
    print(module, now - before)
    before = now
print("all", now - first)
"""


@pytest.fixture(scope="module")
def board():
    """The 32-bit interpreter, whose objects have the size of those on boards."""
    return next((found.argv for found in find() if found.name == "i386"), None) or none_found()


@pytest.fixture(scope="module")
def compiled(tmp_path_factory):
    """A folder with all files that a board gets, compiled."""
    folder = tmp_path_factory.mktemp("compiled")
    for file, _ in listed():
        target = (folder / file).with_suffix(".mpy")
        target.parent.mkdir(parents=True, exist_ok=True)
        # The name for tracebacks is that of the module, which MicroPython keeps anyway.
        module = file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        command = [sys.executable, "-m", "mpy_cross", "-O3", "-s", module, "-o", str(target), str(CHECKOUT / file)]
        subprocess.run(command, check=True, timeout=60)
    return folder


def run(interpreter, *arguments, folder=CHECKOUT):
    """What a program prints."""
    command = [*interpreter, *map(str, arguments)]
    ran = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def sizes(interpreter, folder, modules):
    """How many bytes each module takes in addition to those before it, and `all`."""
    (folder / "measure.py").write_text(MEASURE, encoding="utf-8")
    lines = run(interpreter, "-X", "heapsize=512k", "measure.py", *modules, folder=folder).splitlines()
    return {module: int(size) for module, size in (line.split() for line in lines)}


def test_all_that_a_member_needs_within_an_hour_fits(board, compiled, tmp_path):
    needed = run(board, "-X", "heapsize=32m", "-m", "tests.micro.first_hour", tmp_path).split()
    assert "raft.leader" in needed
    assert "raft.events.observer" not in needed

    taken = sizes(board, compiled, [*needed, *PROGRAM])

    print(*(f"{size:8,} {module}" for module, size in taken.items()), sep="\n")
    assert taken["all"] <= MOST_IMPORTED


def test_a_witness_needs_less(board, compiled):
    """It never leads; its board loads the leader only if it asks for it."""
    witness = sizes(board, compiled, ["raft.driver.actor", "raft.leader"])

    assert witness["raft.leader"] > 15_000
