"""Two daemons and a real MicroPython process as their witness: any one of them may be lost, and no write is."""

import subprocess

from tests.micro.mixed_cluster import Board, Writer, addresses, create, leader_that_hears_the_board, servers
from tests.support.boards import interpreter  # noqa: F401
from tests.support.daemons import free_ports, leader_of, quorate
from tests.support.socket_fixtures import closing, nothing_left_behind  # noqa: F401
from tests.support.waiting import until


def test_two_daemons_and_a_board_survive_the_loss_of_any_member(interpreter, tmp_path, closing):  # noqa: F811
    ports = free_ports(9)
    create(tmp_path / "mesh", f"b=127.0.0.1:{ports[8]}", "--witness", "b", *addresses(ports))
    peers = f"n1=127.0.0.1:{ports[0]},n2=127.0.0.1:{ports[4]},b=udp://127.0.0.1:{ports[8]}"
    daemons = [closing(daemon).start() for daemon in servers(tmp_path, ports, peers, "--witnesses", "b")]
    board = closing(Board(tmp_path / "mesh" / "b", interpreter)).start()
    writer = closing(Writer(daemons))
    writer.write()

    first = until(lambda: leader_that_hears_the_board(daemons), "is the board heard")
    first.kill()
    writer.write()
    board.kill()
    board.start()
    writer.write()  # the only server has no majority without the board

    (second,) = [daemon for daemon in daemons if daemon is not first]
    first.start()
    until(lambda: first.is_ready, "has it caught up")
    board.kill()
    writer.write()
    board.start()
    until(lambda: leader_that_hears_the_board(daemons), "is the board heard again")
    second.kill()
    writer.write()

    assert writer.missing() == []
    assert "Traceback" not in board.logged


def test_board_is_added_to_a_running_cluster(interpreter, tmp_path, closing):  # noqa: F811
    ports = free_ports(9)
    address = f"127.0.0.1:{ports[8]}"
    create(tmp_path / "mesh", f"b={address}", "--witness", "b", "--join", *addresses(ports))
    peers = f"n1=127.0.0.1:{ports[0]},n2=127.0.0.1:{ports[4]}"
    daemons = [closing(daemon).start() for daemon in servers(tmp_path, ports, peers)]
    board = closing(Board(tmp_path / "mesh" / "b", interpreter)).start()
    writer = closing(Writer(daemons))
    writer.write()
    until(lambda: all(daemon.status.get("feature_level", 0) >= 3 for daemon in daemons), "is the level high enough")

    incarnation = board.ask("status()['incarnation']").strip("'")
    asked = ("--address", f"udp://{address}", "--incarnation", incarnation, "--endpoints", daemons[0].client_address)
    added = quorate("member", "add", "b", "--witness", *asked, "--timeout", 30, stdout=subprocess.PIPE)
    assert added.communicate()[0] == "b is a voter, witness\n"
    leader_of(daemons).kill()
    writer.write()

    assert writer.missing() == []
