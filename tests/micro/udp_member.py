"""Two processes that speak by UDP, for `test_udp.py`: `a` repeats what it hears, `b` ends when it has heard enough.

micropython -m tests.micro.udp_member a PORT PORT_OF_B
micropython -m tests.micro.udp_member b PORT PORT_OF_A
"""

import os
import sys
import time

from micro.udp import UdpTransport
from raft.messages import Heartbeat

ENOUGH = 20
TIMEOUT_S = 60


def now_ms():
    return time.ticks_ms() if hasattr(time, "ticks_ms") else int(time.monotonic() * 1000)


def main(id, port, port_of_peer):
    peer = "b" if id == "a" else "a"
    peers = {peer: {"address": "udp://127.0.0.1:" + port_of_peer, "key": "c5" * 32}}
    transport = UdpTransport(id, "udp://127.0.0.1:" + port, peers, os.urandom, now_ms)
    heard = []
    end = time.time() + TIMEOUT_S
    while len(heard) < ENOUGH:
        assert time.time() < end, transport.links[peer].refused
        transport.look(heard.append)
        if id == "a":
            transport.send([("b", Heartbeat("a", 1, message.round)) for message in heard])
            heard.clear()
        else:
            transport.send([("a", Heartbeat("b", 1, 1 + len(heard)))])
        time.sleep(0.002)
    rounds = [message.round for message in heard]
    print("heard", heard[0].sender, "from", min(rounds), "to", max(rounds))


if __name__ == "__main__":
    main(*sys.argv[1:])
