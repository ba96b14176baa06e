"""Watches work between release 0.1 and this version, in both directions."""

import pytest

from quorate import Client, CommandRefused
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until

WAIT_S = 30

OLD_WATCH = """
import sys
from quorate import Client

with Client(sys.argv[1]) as client, client.watch("k", timeout=30) as watch:
    client.put("k", "1", timeout=30)
    print(watch.next(30).value)
"""


def start(directory, closing, **place):
    ports = free_ports(3)
    member = closing(Daemon("n1", directory, ports, f"n1=127.0.0.1:{ports[0]}")).start(**place)
    until(lambda: member.is_ready, "the member is ready")
    return member.client_address


def test_watch_on_an_old_member_has_no_details(previous, tmp_path, closing):
    client = closing(Client(start(tmp_path, closing, **previous.launch)))
    plain = closing(client.watch("k", timeout=WAIT_S))

    for value in (b"1", b"2"):
        assert plain.next(0.05) is None
        client.put("k", value, timeout=WAIT_S)
        event = plain.next(WAIT_S)
        assert (event.value, event.previous, event.last) == (value, None, None)
    with pytest.raises(CommandRefused, match="upgrade every member"):
        client.watch("k", previous=True, timeout=WAIT_S).next(WAIT_S)


def test_old_client_watches_a_new_member(previous, tmp_path, closing):
    program = tmp_path / "old_watch.py"
    program.write_text(OLD_WATCH, encoding="utf-8")

    assert previous.run_file(program, start(tmp_path, closing)) == "b'1'\n"
