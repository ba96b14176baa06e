"""A client that sends arbitrary frames, and a node to send them to."""

import zmq

from quorate.transport_zmq.wire.client_codec import ANSWERS, REQUESTS, Request, RowPacker, RowReader, frame_of, split
from tests.support.nodes import leader_of
from tests.support.ports import UnknownPeer
from tests.support.raw_connections import MEBIBYTE
from tests.support.served import cluster
from tests.support.waiting import until

TIMEOUT_MS = 5000


class RawClient(UnknownPeer):
    """Speaks to a port as it likes."""

    def __init__(self, address, keys=None, server_key=""):
        super().__init__(address, keys, server_key, kind=zmq.DEALER)
        self._reader = RowReader(64 * MEBIBYTE)
        self._last = 0

    def ask(self, *asked, cluster=0, grace_ms=TIMEOUT_MS):
        """Sends requests, each a kind and an argument, in one frame."""
        packer = RowPacker()
        pieces = []
        for kind, argument in asked:
            self._last += 1
            pieces.append(packer.pack(Request(kind, self._last, grace_ms, argument)))
        self.send(frame_of(REQUESTS, cluster, pieces))

    def answers(self, count):
        found = []

        def enough():
            while self.socket.get(zmq.EVENTS) & zmq.POLLIN:
                _, body = split(self.socket.recv(), ANSWERS)
                found.extend(self._reader.answers(body))
            return len(found) >= count

        until(enough, timeout=10)
        return found


def one_node(tmp_path, closing, **settings):
    (node,) = cluster(closing, tmp_path, ids=("n1",), **settings)
    until(lambda: leader_of([node]) is not None and node.actor.cluster)
    return node
