"""A client whose cluster is gone for good, while another one answers at its endpoints (contract M14)."""

import socket

import pytest

from quorate import AnotherCluster, Client
from tests.support.nodes import configuration_of
from tests.support.served import ServedNode, cluster
from tests.support.waiting import until


@pytest.mark.contract("M14")
def test_client_reports_that_its_cluster_was_replaced(tmp_path, closing, monkeypatch):
    """Most of its endpoints may lead nowhere for ever."""
    monkeypatch.setattr("quorate.client.connections.cluster.REPLACED_S", 0.5)
    (own,) = cluster(closing, tmp_path, ids=("n1",))
    place = own.port.address
    silent = [closing(socket.socket()) for _ in range(2)]  # nobody listens there, and nobody else can
    for each in silent:
        each.bind(("127.0.0.1", 0))
    client = closing(Client([str(place), *(f"127.0.0.1:{each.getsockname()[1]}" for each in silent)]))
    client.put("k", "1", timeout=20)
    watch = client.watch("k", timeout=20)
    own.close()
    (tmp_path / "other").mkdir()
    other = closing(ServedNode("n7", tmp_path / "other", {}, listen_to_clients=place))
    other.start(configuration_of([other]))

    with pytest.raises(AnotherCluster, match="restored from a backup"):
        watch.next(20)
    for call in (client.get, lambda key: client.put(key, "2")):
        with pytest.raises(AnotherCluster):
            call("k")


@pytest.mark.contract("M14")
def test_leftover_member_does_not_pin_a_new_client_to_the_old_cluster(tmp_path, closing):
    lost = cluster(closing, tmp_path, ids=("n1", "n2"))
    until(lambda: all(node.actor.cluster for node in lost))
    (tmp_path / "restored").mkdir()
    restored = closing(ServedNode("n2", tmp_path / "restored", {}, advertise="127.0.0.1:0"))
    place, members = restored.port.address, configuration_of(lost)
    for node in (*lost, restored):
        node.close()
    behind = closing(ServedNode("n1", tmp_path, {}, advertise="127.0.0.1:0"))
    behind.start(members)
    client = closing(Client([str(behind.port.address), str(place)]))
    until(lambda: client._core.links._ready)

    restored = closing(ServedNode("n2", tmp_path / "restored", {}, advertise="127.0.0.1:0", listen_to_clients=place))
    restored.start(configuration_of([restored]))

    client.put("k", "1", timeout=20)
    assert client.get("k") == b"1"
