"""ZeroMQ must not abort a process that is busy while the other end of a connection goes away."""

import subprocess
import sys

import pytest
import zmq

from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.client_connection import ClientConnection
from quorate.transport_zmq.sockets.connection import Route
from quorate.transport_zmq.sockets.watcher import UNBOUNDED
from tests.support.daemons import CHECKOUT


@pytest.mark.parametrize("who", ["node", "client"])
def test_busy_process_survives_its_sender_disconnecting(who):
    """libzmq 4.3.5 ends the process when a heartbeat comes due, or to light, on a broken connection."""
    command = [sys.executable, "-m", "tests.transport_zmq.held_up", who]
    done = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=60)

    assert done.returncode == 0, done.stderr


def test_every_socket_has_an_unbounded_receive_high_water_mark(pair, closing):
    n1, n2 = pair
    address = Address.parse(n2.address)
    route = Route(address, address.endpoint, None)
    asking = closing(
        ClientConnection(n1.network, route, lambda: None, lambda frame: None, lambda: None, lambda refusal: None)
    )
    senders = [
        n1.link_to("n2").channel._connection,
        n1.link_to("n2").snapshot_channel._connection,
        asking,
    ]

    for one in (n1.transport._listener, *senders):
        assert one._socket.get(zmq.RCVHWM) == UNBOUNDED
