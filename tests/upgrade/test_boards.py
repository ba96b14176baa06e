"""A mesh of boards upgrades from each release, board by board."""

import pytest

from tests.micro.mixed_cluster import mesh_of_three
from tests.support.boards import interpreter  # noqa: F401
from tests.support.daemons import CHECKOUT
from tests.support.waiting import until
from tests.upgrade.releases import V0_1, V0_2, V0_3, V0_4, extract

EXTENDED = pytest.mark.extended


def modules_of(commit, folder):
    """Return a folder with what a release installs on a board."""
    return extract(commit, folder / "release", "micro", "raft")


def eventually(board, line, answer):
    """Repeat a line at the prompt, through elections and restarts, until it has this answer."""
    until(lambda: board.ask(line) == answer, f"{line} is {answer}")


@EXTENDED
@pytest.mark.contract("B2")
@pytest.mark.parametrize("has_snapshot", [False, True], ids=["log", "snapshot"])
def test_mesh_of_0_1_upgrades_under_writes_and_gains_typed_values(has_snapshot, interpreter, tmp_path, closing):  # noqa: F811
    modules = modules_of(V0_1, tmp_path)
    boards = mesh_of_three(tmp_path / "mesh", interpreter, map_bytes=200)
    for board in boards:
        closing(board.start(modules))
    stored = {}

    def write(board, key, value):
        eventually(board, f"await put({key!r}, {value!r})", "None")
        stored[key] = value

    for number in range(12 if has_snapshot else 0):  # these fill the log, although the map refuses them
        until(lambda: "the map is full" in boards[number % 3].ask("await put('filler', 'x' * 480)"))  # noqa: B023
    write(boards[0], "pump", "off")
    until(lambda: "the map is full" in boards[0].ask("await put('pump', 'x' * 300)"))
    until(lambda: any(path.name[0].isdigit() for path in (boards[0].folder / "data").iterdir()) == has_snapshot)

    for number, board in enumerate(boards):
        if number:
            until(lambda: "upgrade" in boards[0].ask("await put('setpoint', 21.5)"))
        board.kill()
        write(boards[number - 1], f"down {number}", "1")
        board.start()
        write(boards[number - 2], f"starting {number}", "2")
        write(board, f"up {number}", "3")
    write(boards[0], "setpoint", 21.5)

    for board in boards:
        board.kill()
        board.edit(map_bytes=1000)
    for board in boards:
        board.start()
    write(boards[1], "large", "x" * 300)
    for board in boards:
        eventually(board, "await get()", repr(sorted(stored)))
        assert board.ask("[local.get(key) for key in local.get()]") == repr([stored[key] for key in sorted(stored)])
        eventually(board, "status()['map_bytes'], status()['problem']", "(1000, None)")


@pytest.mark.contract("B2", "M10")
@pytest.mark.parametrize(
    ("commit", "new_boards"),
    [
        (V0_4, 0),
        *(pytest.param(commit, 0, marks=EXTENDED) for commit in (V0_2, V0_3)),
        *(pytest.param(commit, 2, marks=EXTENDED) for commit in (V0_2, V0_3, V0_4)),
    ],
)
def test_mesh_upgrades_under_writes_and_rolls_back(commit, new_boards, interpreter, tmp_path, closing):  # noqa: F811
    modules = modules_of(commit, tmp_path)
    boards = mesh_of_three(tmp_path / "mesh", interpreter)
    stored = {}

    def write(board, key, value):
        eventually(board, f"await put({key!r}, {value!r})", "None")
        stored[key] = value

    for number, board in enumerate(boards):
        if number == 2:  # the first two have bootstrapped the mesh
            write(boards[0], "setpoint", 21.5)
        closing(board.start(CHECKOUT if number < new_boards else modules))
    eventually(boards[2], "await get('setpoint')", "21.5")

    # Each write while a board is down needs the two others, whichever versions they run.
    for step, installed in (("upgrade", CHECKOUT), ("rollback", modules)):
        for number, board in enumerate(boards):
            board.kill()
            write(boards[number - 1], f"{step} {number}", number)
            board.start(installed)
            write(board, "last", f"{step} {number}")
        for board in boards:
            eventually(board, "await get()", repr(sorted(stored)))
            eventually(board, "[local.get(key) for key in local.get()]", repr([stored[key] for key in sorted(stored)]))
