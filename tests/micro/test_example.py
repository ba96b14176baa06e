"""Runs `examples/boards/main.py` as it is, on three processes whose pins write to one file."""

import signal

import pytest

from tests.micro.example import ESP32, EXAMPLE, MACHINE
from tests.micro.mixed_cluster import mesh_of_three
from tests.support.boards import interpreter  # noqa: F401
from tests.support.daemons import CHECKOUT
from tests.support.socket_fixtures import closing, nothing_left_behind  # noqa: F401
from tests.support.waiting import until


def test_example_has_at_most_30_lines():
    assert len(EXAMPLE.read_text(encoding="utf-8").splitlines()) <= 30


@pytest.mark.parametrize("machine", [MACHINE, MACHINE + ESP32], ids=["Pico W", "ESP32"])
def test_example_drives_the_pump_from_one_board_at_a_time(machine, interpreter, tmp_path, closing):  # noqa: F811
    boards = dict(zip("abc", mesh_of_three(tmp_path, interpreter, config={}), strict=True))
    (tmp_path / "machine.py").write_text(machine, encoding="utf-8")
    (tmp_path / "pump").touch()
    for board in boards.values():
        closing(board.start(f"{tmp_path}:{CHECKOUT}", [EXAMPLE]))

    def switches():
        return (tmp_path / "pump").read_text(encoding="utf-8").split()

    def driver():
        return "".join(switch[0] for switch in switches()[-1:] if switch[1] == "+")

    until(lambda: boards["a"].ask("await put('setpoint', 21.5)") in ("None", "setpoint: 21.5"))
    until(lambda: all("setpoint: 21.5" in board.logged for board in boards.values()), "every board sees the setpoint")
    first = until(driver, "the pump runs")
    others = [board for id, board in boards.items() if id != first]

    for board in others:
        board.signal(signal.SIGSTOP)
    until(lambda: not driver(), "the board that is cut off stops the pump")
    boards[first].kill()
    for board in others:
        board.signal(signal.SIGCONT)
    second = until(driver, "another board takes over")

    boards[second].signal(signal.SIGINT)
    until(lambda: not driver(), "Ctrl-C stops the pump")
    assert switches() == [switch for on in switches()[::2] for switch in (on[0] + "+", on[0] + "-")]
