"""The three kinds of UDP socket: a member's port, a board's carrier on CPython, and a client's network."""

import socket
from types import SimpleNamespace

import pytest

from quorate.micro.udp import DATAGRAM_BYTES, Socket, address_of
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.peers.mesh_caller import UdpNetwork
from quorate.transport_zmq.sockets.address import Address, resolve
from quorate.transport_zmq.sockets.datagrams import DatagramPort
from tests.support.daemons import free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.contract("W5")

ANY_PORT = Address("127.0.0.1", 0)


@pytest.fixture
def address():
    """Where a board will listen. Windows reports what is sent there earlier as an error of the next read."""
    return Address("127.0.0.1", *free_ports(1, socket.SOCK_DGRAM))


def test_port_answers_a_board_that_was_down(closing, address):
    port = closing(DatagramPort(ANY_PORT, resolve, lambda datagram, source: port.send(datagram, source)))
    port.send(b"lost", address)
    board = closing(Socket(address_of(f"udp://{address}")))

    assert board.send(port.address, bytes(DATAGRAM_BYTES))

    until(lambda: board.receive() == (port.address, bytes(DATAGRAM_BYTES)))
    assert board.receive() is None


def test_port_that_is_in_use_is_refused(closing):
    port = closing(DatagramPort(ANY_PORT, resolve, print))

    with pytest.raises(CannotListen, match=str(port.address)):
        DatagramPort(port.address, resolve, print)


def test_client_hears_a_board_that_was_down(closing, address):
    network = closing(UdpNetwork(SimpleNamespace(boards={"a": SimpleNamespace(address=f"udp://{address}")})))
    assert network.receive(1) == []
    network.send("a", b"lost")
    assert network.receive(10) == []
    board = closing(Socket(address))

    network.send("a", b"request")
    source, _ = until(board.receive)
    board.send(source, b"answer")

    assert until(lambda: network.receive(10)) == [("a", b"answer")]
