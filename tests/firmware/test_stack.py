"""The C stack stays under 7 KB. Imports take most of it, so these tests set off the ones that happen on first use.

To see where the stack is deepest: `python -m tests.firmware.measure mpy 400 --stack 6000`.
"""

import re

import pytest

from tests.firmware.emulator import KB
from tests.firmware.laptop import laptop_of
from tests.firmware.mesh import BoardError, mesh_of
from tests.firmware.workload import EXAMPLE, MAX_STACK_BYTES, SETTINGS, Workload

FREE_BYTES = 400 * KB
DEEPEST_VALUE = [[[[{"a": {"b": {"c": {"d": 21.5}}}}]]]]


@pytest.fixture
def mesh():
    """Imports from files go deeper than frozen ones. test_memory.py checks the stack on both routes."""
    with mesh_of("mpy", FREE_BYTES, EXAMPLE.read_bytes(), **SETTINGS) as mesh:
        yield mesh


def test_stack_fits_through_snapshots_and_restarts(mesh):
    workload = Workload(mesh)
    mesh.call(mesh.leader(), "put", "deep", DEEPEST_VALUE)
    workload.put("large", 400)
    behind = mesh.leader()

    workload.outrun(behind, restart=True)
    mesh.boards[behind].power_off()
    mesh.start(behind)

    assert mesh.call(behind, "get", "deep") == DEEPEST_VALUE
    assert mesh.stack_peak_bytes() < MAX_STACK_BYTES


def test_stack_fits_with_prompt_client_and_membership_changes(mesh):
    leader = mesh.leader()
    successor, other = (id for id in mesh.boards if id != leader)
    laptop = laptop_of(mesh)

    laptop.write("deep", DEEPEST_VALUE, timeout=30)
    assert laptop.read("deep", timeout=30).values == {"deep": DEEPEST_VALUE}
    assert laptop.status(timeout=30)[leader]["role"] == "leader"
    assert mesh.enter(leader, f"await put('deep', {DEEPEST_VALUE})") == ""
    assert mesh.enter(other, "status()['role']") == "'follower'"
    assert mesh.call(leader, "transfer", successor) == successor
    mesh.call(successor, "remove", other)
    mesh.wait_until(lambda: "removed" in (mesh.call(other, "status")["problem"] or ""), "the removal")
    mesh.enter(other, "import os; os.rename('data', 'old')")
    mesh.boards[other].power_off()
    mesh.start(other)
    mesh.call(successor, "add", other, mesh.call(other, "status")["incarnation"])
    mesh.catch_up(other)

    assert mesh.stack_peak_bytes() < MAX_STACK_BYTES


def test_stack_fits_when_errors_are_first_raised(mesh):
    """Rare errors are imported where they are raised. Each restart forgets those that have been."""
    for call in ("transfer('nobody')", "add('a', '1')", "put('key', 'v' * 600)"):
        leader = mesh.leader()
        assert re.match(r"\w+: ", mesh.enter(leader, "await " + call)), call
        mesh.boards[leader].power_off()
        mesh.start(leader)
    leader = mesh.leader()
    mesh.boards[leader].is_cut_off = True
    assert mesh.enter(leader, "await put('key', 1)").startswith("OutcomeUnknown")
    assert mesh.enter(leader, "await get('key')").startswith("ReadFailed")
    with pytest.raises(BoardError, match="nested"):
        mesh.call(mesh.leader(), "put", "key", [DEEPEST_VALUE])

    assert mesh.stack_peak_bytes() < MAX_STACK_BYTES


def test_stack_fits_when_the_flash_is_full_or_damaged(mesh):
    fill = "with open('filler', 'w') as file: [file.write(bytes(4000)) and file.flush() for _ in range(300)]"
    for id in mesh.boards:
        mesh.leader()
        assert mesh.enter(id, fill).startswith("OSError")
    with pytest.raises(BoardError, match="Refused.*full"):
        for _ in range(10):
            mesh.call(mesh.leader(), "put", "key", "v" * 400)
    mesh.enter("a", "import os; os.remove('filler')")
    mesh.enter("a", "open('data/log', 'w').close()")
    mesh.boards["a"].power_off()

    mesh.start("a")

    assert "halted" in mesh.boards["a"].console
    assert mesh.stack_peak_bytes() < MAX_STACK_BYTES


def test_deep_recursion_shows_in_the_high_water_mark():
    main = b"def descend():\n    descend()\ndescend()\n"

    with mesh_of("frozen", FREE_BYTES, main) as mesh:
        assert mesh.stack_peak_bytes() > MAX_STACK_BYTES
        assert "maximum recursion depth exceeded" in mesh.boards["a"].console
