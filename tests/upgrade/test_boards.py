"""A mesh upgrades board by board, and a server on an older release copes with a board that it cannot reach."""

import re
import subprocess

import pytest

from tests.micro.mixed_cluster import Board, Writer, addresses, create, mesh_of_three, servers
from tests.support.boards import interpreter  # noqa: F401
from tests.support.daemons import CHECKOUT, Daemon, free_ports, quorate, ready
from tests.support.operated import QUICK
from tests.support.waiting import T, until
from tests.upgrade.programs import PREVIOUS, THIRD


def test_previous_release_skips_a_board_and_reports_it(released, interpreter, tmp_path, closing):  # noqa: F811
    ports = free_ports(9)
    board_address = f"127.0.0.1:{ports[8]}"
    create(tmp_path / "mesh", f"b={board_address}", "--witness", "b", *addresses(ports))
    peers = f"n1=127.0.0.1:{ports[0]},n2=127.0.0.1:{ports[4]},b=udp://{board_address}"
    daemons = servers(tmp_path, ports, peers, "--witnesses", "b", "--feature-level", "1")
    old, new = [closing(daemon).start() for daemon in daemons]
    closing(Board(tmp_path / "mesh" / "b", interpreter)).start()
    ready(old, new)
    writer = closing(Writer([old, new]))
    writer.write()

    # Boards come with the new program, so nobody can add one while an older program may lead.
    asked = ("--address", "udp://127.0.0.1:1", "--incarnation", "1", "--endpoints", new.client_address)
    refused = quorate("member", "add", "c", "--witness", *asked, "--timeout", T, stderr=subprocess.PIPE)
    assert re.search("older (releases|programs) cannot reach", refused.communicate()[1])  # either may be the leader

    # One server goes back.
    assert old.stop() == 0
    writer.write()
    old = closing(Daemon("n1", tmp_path, ports[:3], "", QUICK)).start(**released.launch)
    until(lambda: old.is_ready or not old.runs, "ready")
    writer.write()
    until(lambda: "b cannot be reached there" in old.logged, "does it say so")

    # With the board the new program goes on alone, and the old one waits for it.
    old.kill()
    writer.write()
    old.start(**released.launch)
    until(lambda: old.is_ready)
    assert writer.missing() == []


def modules_of(commit, folder):
    """Fill a folder with what a release installs on a board."""
    archive = subprocess.run(
        ["git", "-C", CHECKOUT, "archive", commit, "micro", "raft"], capture_output=True, check=True
    )
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder


@pytest.fixture(scope="module")
def previous_modules(tmp_path_factory):
    return modules_of(PREVIOUS, tmp_path_factory.mktemp("previous"))


def eventually(board, line, answer):
    """Repeat a line at the prompt, through elections and restarts, until it has this answer."""
    until(lambda: board.ask(line) == answer, f"{line} is {answer}")


@pytest.mark.parametrize("has_snapshot", [False, True], ids=["log", "snapshot"])
@pytest.mark.contract("B2")
def test_mesh_upgrades_board_by_board_under_writes(previous_modules, interpreter, has_snapshot, tmp_path, closing):  # noqa: F811
    boards = mesh_of_three(tmp_path, interpreter, map_bytes=200)
    for board in boards:
        closing(board.start(previous_modules))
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


@pytest.mark.contract("M10")
@pytest.mark.parametrize("new", [0, 2], ids=["old mesh", "new mesh with an old board"])
def test_boards_of_30ecb34_upgrade_and_roll_back(new, interpreter, tmp_path, tmp_path_factory, closing):  # noqa: F811
    modules = modules_of(THIRD, tmp_path_factory.mktemp("third"))
    boards = mesh_of_three(tmp_path, interpreter)
    for number, board in enumerate(boards):
        if number == 2:  # the first two have bootstrapped the mesh
            eventually(boards[0], "await put('setpoint', 21.5)", "None")
        closing(board.start(CHECKOUT if number < new else modules))
    eventually(boards[2], "await get('setpoint')", "21.5")

    for number, board in enumerate(boards):
        board.kill()
        eventually(board.start(), f"await put('up', {number})", "None")
    for board in boards:
        eventually(board, "await get('setpoint')", "21.5")
        eventually(board, "await get('up')", "2")

    boards[0].kill()
    eventually(boards[0].start(modules), "await get('up')", "2")
