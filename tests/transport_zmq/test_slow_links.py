"""Frames that take longer to transfer than the timeout for a silent connection."""

import gevent
import pytest

from quorate import Client
from quorate.client.connections import node as node_connection
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.messages import Append, SnapshotChunk
from quorate.raft.snapshot import Snapshot
from quorate.transport_zmq.sockets import client_connection, connection, listener
from tests.support.ports import Port, configuration
from tests.support.served import cluster, endpoints_of
from tests.support.slow_link import SlowLink
from tests.support.waiting import until

RATE = 900_000
LARGE = b"x" * 600_000


@pytest.fixture
def impatient(monkeypatch):
    """Everyone gives up after 0.4 s of silence, and clients after as long without an answer."""
    for module in (client_connection, connection, listener):
        monkeypatch.setattr(module, "SILENCE_MS", 400)
    monkeypatch.setattr(client_connection, "HEARTBEAT_MS", 100)
    monkeypatch.setattr(connection, "HEARTBEAT_MS", 100)
    monkeypatch.setattr(node_connection, "ANSWER_S", 0.4)


def test_a_large_frame_reaches_a_member_over_a_slow_link(closing, impatient):
    n1, n2 = closing(Port("n1")), closing(Port("n2"))
    link = closing(SlowLink(n2.address, RATE))
    n1.transport.follow(configuration(n1=n1.address, n2=link.address))
    until(lambda: n1.is_connected_to("n2"))
    connections = link.connections

    n1.transport.send([("n2", Append("n1", 3, 4, 3, 4, (Entry(5, 3, COMMAND, LARGE, 9),)))])
    until(lambda: n2.messages)
    gevent.sleep(0.1)

    assert len(n2.messages) == 1
    assert link.connections == connections


def test_snapshot_chunk_is_not_resent_while_in_flight(closing):
    def chunk(offset):
        snapshot = Snapshot(9, 1, 0, configuration(n1="", n2=""))
        return [("n2", SnapshotChunk("n1", 1, snapshot, 7, offset, LARGE[:300_000], False))]

    n1, n2 = closing(Port("n1")), closing(Port("n2"))
    link = closing(SlowLink(n2.address, RATE))
    n1.transport.follow(configuration(n1=n1.address, n2=link.address))
    until(lambda: link.connections == 2)  # one is for snapshots
    until(lambda: n1.link_to("n2").snapshot_channel.connected)

    n1.transport.send(chunk(0))
    gevent.sleep(0.05)
    n1.transport.send(chunk(0))
    until(lambda: n2.messages)
    n1.transport.send(chunk(300_000))
    until(lambda: len(n2.messages) > 1)

    assert [message.offset for message in n2.messages] == [0, 300_000]


def test_a_client_writes_and_reads_large_values_over_a_slow_link(closing, impatient, tmp_path):
    nodes = cluster(closing, tmp_path, ids=("n1",))
    link = closing(SlowLink(*endpoints_of(nodes), RATE))
    client = closing(Client(link.address))
    client.put("k", "small")
    connections = link.connections

    client.put("k", LARGE)
    assert client.get("k") == LARGE

    assert link.connections == connections
