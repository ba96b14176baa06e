"""A member's memory usage in bytes, on the 32-bit interpreter, imported from `.mpy` files."""

import json
import shutil
import subprocess

import pytest

from micro.build import build
from raft.errors import LastVoter
from tests.micro.packages import CHECKOUT
from tests.micropython.interpreters import find, none_found

# MicroPython's table of names takes 9 KB more from the 1261st on. Private constants are `const(…)`, which leaves none,
# and micro/build.py strips what boards never use.
MAX_IMPORTED = 150 * 1024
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
    build(folder)
    (folder / "tests/micro").mkdir(parents=True)
    for name in ("first_hour", "mesh", "virtual_time"):
        shutil.copy(CHECKOUT / f"tests/micro/{name}.py", folder / "tests/micro")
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


def test_modules_loaded_in_the_first_hour_fit_in_memory(board, compiled, tmp_path):
    needed = run(board, "-X", "heapsize=32m", "-m", "tests.micro.first_hour", tmp_path, folder=compiled).split()
    assert "raft.leader" in needed
    assert "raft.events.observer" not in needed
    assert "raft.lazy_errors" not in needed

    taken = sizes(board, compiled, [*needed, *PROGRAM])

    print(*(f"{size:8,} {module}" for module, size in taken.items()), sep="\n")
    assert taken["all"] <= MAX_IMPORTED


def test_witness_needs_less_memory(board, compiled):
    """It never leads; its board loads the leader only if it asks for it."""
    witness = sizes(board, compiled, ["raft.driver.actor", "raft.leader"])

    assert witness["raft.leader"] > 15_000


def test_compiled_modules_import_and_rare_errors_keep_their_texts(board, compiled):
    files = [file for file, _ in json.loads((compiled / "package.json").read_text(encoding="utf-8"))["urls"]]
    modules = [file.removesuffix(".mpy").removesuffix("/__init__").replace("/", ".") for file in files]
    program = (
        "from raft.errors import ChangeRefused, LastVoter\n"
        "print(issubclass(LastVoter, ChangeRefused), LastVoter())\n"
        f"for module in {modules}: __import__(module)"
    )

    assert run(board, "-X", "heapsize=1m", "-c", program, folder=compiled) == f"True {LastVoter()}\n"
    assert sorted(files) == sorted(file.relative_to(compiled).as_posix() for file in compiled.rglob("*.mpy"))
