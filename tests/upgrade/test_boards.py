"""A member on the previous release has a board in its configuration, which it cannot reach."""

import re
import subprocess

from tests.micro.mixed_cluster import Board, Writer, addresses, create, interpreter, servers  # noqa: F401
from tests.transport_zmq.daemon.daemons import Daemon, free_ports, quorate, until
from tests.transport_zmq.daemon.operated import QUICK


def test_previous_release_skips_a_board_and_reports_it(released, interpreter, tmp_path, closing):  # noqa: F811
    ports = free_ports(9)
    board_address = f"127.0.0.1:{ports[8]}"
    create(tmp_path / "mesh", f"b={board_address}", "--witness", "b", *addresses(ports))
    peers = f"n1=127.0.0.1:{ports[0]},n2=127.0.0.1:{ports[4]},b=udp://{board_address}"
    daemons = servers(tmp_path, ports, peers, "--witnesses", "b", "--feature-level", "1")
    old, new = [closing(daemon).start() for daemon in daemons]
    closing(Board(tmp_path / "mesh" / "b", interpreter)).start()
    writer = closing(Writer([old, new]))
    writer.write()

    # Boards come with the new program, so nobody can add one while an older program may lead.
    asked = ("--address", "udp://127.0.0.1:1", "--incarnation", "1", "--endpoints", new.client_address)
    refused = quorate("member", "add", "c", "--witness", *asked, stderr=subprocess.PIPE)
    assert re.search("older (releases|programs) cannot reach", refused.communicate()[1])  # either may be the leader

    # One server goes back.
    assert old.stop() == 0
    writer.write()
    old = closing(Daemon("n1", tmp_path, ports[:3], "", QUICK)).start(**released.place)
    until(lambda: old.is_ready or not old.runs, "ready")
    writer.write()
    until(lambda: "b cannot be reached there" in old.told, "does it say so")

    # With the board the new program goes on alone, and the old one waits for it.
    old.kill()
    writer.write()
    old.start(**released.place)
    until(lambda: old.is_ready)
    assert writer.missing() == []
