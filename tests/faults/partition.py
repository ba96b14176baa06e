"""A partition while a large frame is in flight between two members: python -m tests.faults.partition

Runs in a private network and prints how long frames took to arrive again after the partition healed.
"""

import gevent

from quorate.transport_zmq.sockets import connection
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.connection import Connection, Route
from quorate.transport_zmq.sockets.listener import Listener
from quorate.transport_zmq.sockets.network import Network
from tests.faults.lan import run
from tests.support.timeouts import Stopwatch
from tests.support.waiting import until

SILENCE_MS = 500
LARGE_BYTES = 8_000_000  # more than the system holds for a connection
CUT = "table ip cut { chain c { type filter hook input priority 0; tcp dport 7101 drop; tcp sport 7101 drop; }; }"


def main():
    run("ip", "link", "set", "lo", "up")
    connection.SILENCE_MS, connection.HEARTBEAT_MS = SILENCE_MS, SILENCE_MS // 5
    here, there, frames = Network(), Network(), []
    address = Address("127.0.0.1", 7101)
    listener = Listener(there, address, "peer", 2 * LARGE_BYTES, 10, lambda frame: frames.append(len(frame)))
    link = Connection(here, Route(address, address.endpoint, None), 2 * LARGE_BYTES, lambda: None)
    until(lambda: link.connected)

    run("nft", "-f", "-", given=CUT)
    link.send(b"x" * LARGE_BYTES)
    until(lambda: not link.connected)
    gevent.sleep(2 * SILENCE_MS / 1000)
    run("nft", "delete", "table", "ip", "cut")
    healed = Stopwatch()
    while not frames:
        link.send(b"heartbeat")
        gevent.sleep(0.02)
        assert healed.seconds < 30
    print(healed.seconds)

    for each in (link, listener, here, there):
        each.close()


if __name__ == "__main__":
    main()
