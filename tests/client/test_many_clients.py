"""The load that many concurrent clients put on a node, including while it cannot serve them."""

import time

import gevent
import pytest

from quorate.actors.errors import Unavailable
from quorate.client.client import Client
from quorate.client.pipeline import MAX_IN_FLIGHT
from quorate.daemon.local_daemons import free_ports
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.client_connection import ClientConnection
from quorate.transport_zmq.sockets.connection import RECONNECT_MS, Route
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.rows import BATCH_ITEMS
from tests.support.keyring import AccountRing
from tests.support.nodes import configuration_of, put
from tests.support.served import ServedNode, cluster, endpoints_of, leading
from tests.support.waiting import until

CLIENTS = 30


def test_leader_search_backs_off(closing, tmp_path):
    addresses = {}
    node, away = (closing(ServedNode(id, tmp_path, addresses, advertise="127.0.0.1:0")) for id in ("n1", "n2"))
    node.start(configuration_of([node, away]))
    client = closing(Client(node.port.address))

    with pytest.raises(Unavailable):
        client.put("k", "v", timeout=1.5)

    assert node.statistics.client_requests < 40


def test_status_poll_starts_no_leader_search_while_a_member_is_down(closing, tmp_path):
    """The search would have backed off by the time that a write needs it."""
    (node,) = cluster(closing, tmp_path, ids=["n1"])
    leading([node])
    client = closing(Client([node.port.address, f"127.0.0.1:{free_ports(1)[0]}"], discover=False))
    client.get("k", timeout=30.0)
    before = node.statistics.client_requests

    answers = client.status(30.0)

    assert [answer.node is not None for answer in answers] == [True, False]
    assert node.statistics.client_requests - before == 1


def test_many_concurrent_clients_are_served_over_one_connection_each(closing, tmp_path):
    nodes = cluster(closing, tmp_path, ring=AccountRing())
    put(nodes, b"k", b"v")
    leader = leading(nodes)
    members = len(nodes) - 1
    clients = [closing(Client(endpoints_of(nodes), discover=False)) for _ in range(CLIENTS)]

    asked = [gevent.spawn(client.get, "k", 30.0) for client in clients]
    assert [each.get() for each in asked] == [b"v"] * CLIENTS

    until(lambda: leader.port.connections == CLIENTS)
    assert leader.statistics.connections <= CLIENTS + 2 * members


def test_idle_client_accumulates_no_monitor_events_for_a_down_member(closing):
    network = closing(Network())
    address = Address.parse(f"127.0.0.1:{free_ports(1)[0]}")
    nothing = [lambda *_: None] * 4
    connection = closing(ClientConnection(network, Route(address, address.endpoint, None), *nothing))

    time.sleep(5 * RECONNECT_MS / 1000)  # without the event loop

    assert not connection._monitor._watcher.is_ready


def test_full_pipeline_batch_is_sent_by_the_event_loop(client, monkeypatch):
    client.put("key", "value", timeout=30.0)
    start, senders = client._core.links.start, []
    monkeypatch.setattr(
        client._core.session, "_submit", lambda messages: senders.append(gevent.getcurrent()) or start(messages)
    )

    with client.pipeline() as pipeline:
        for _ in range(BATCH_ITEMS):
            pipeline.put("key", "value", timeout=30.0)
        assert senders == [gevent.get_hub()]


def test_pipeline_timeout_begins_when_the_caller_lets_the_request_be_sent(client):
    with client.pipeline() as pipeline:
        stored = pipeline.put("key", "value", timeout=30.0)
        stored.begun_s -= 60  # as if the caller had then read its input for a minute

    assert stored.get() is None


def test_one_slow_request_does_not_stall_a_full_pipeline(closing):
    pipeline = closing(Client(f"127.0.0.1:{free_ports(1)[0]}")).pipeline()
    slow = pipeline.get("key", 120.0)

    for _ in range(MAX_IN_FLIGHT + 1):
        pipeline.get("key", 1.0)

    assert not slow.is_done
