"""The same transport on boards and on CPython, over real sockets."""

import socket
import subprocess
import sys

import pytest

from quorate.micro.udp import Socket, address_of
from tests.micro.packages import CHECKOUT
from tests.support.boards import launch
from tests.support.daemons import free_ports


def start(interpreter, *arguments):
    program = ("-m", "tests.micro.udp_member", *map(str, arguments))
    return launch(interpreter, CHECKOUT, program, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


@pytest.mark.parametrize("other", ["the same interpreter", "CPython"])
def test_two_processes_exchange_messages_also_after_a_restart(micropython, other):
    port_a, port_b = free_ports(2, socket.SOCK_DGRAM)
    a = start((sys.executable,) if other == "CPython" else micropython.argv, "a", port_a, port_b)
    try:
        for _ in range(2):
            b = start(micropython.argv, "b", port_b, port_a)
            said, _ = b.communicate(timeout=90)
            assert said.startswith("heard a from 1 to "), said
    finally:
        a.kill()
        said, _ = a.communicate()
    assert said == ""


@pytest.mark.parametrize(
    "text", ["127.0.0.1:7400", "udp://127.0.0.1", "udp://:7400", "udp://127.0.0.1:70000", "udp://h:x"]
)
def test_invalid_address_error_states_the_format(text):
    with pytest.raises(ValueError, match="must be like udp://"):
        address_of(text)


def test_unresolvable_host_error_suggests_a_remedy(monkeypatch):
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: [])
    with pytest.raises(ValueError, match=r"no-such-name.invalid does not resolve: check the network"):
        address_of("udp://no-such-name.invalid:7400")


def test_unsendable_datagram_is_dropped():
    carrier = Socket(("127.0.0.1", 0))
    try:
        assert carrier.send(carrier.source.getsockname(), bytes(70_000))  # larger than any datagram
        assert carrier.receive() is None
    finally:
        carrier.close()
