"""A rejected client promptly learns the cause and the remedy (contract C4)."""

import socket
import sys

import pytest

from quorate import Client, LocalCluster, Unauthorized
from quorate.actors.errors import Unavailable
from quorate.raft.errors import InvalidConfig, OutcomeUnknown
from quorate.transport_zmq.errors import NotAdmitted
from quorate.transport_zmq.security.keys import KeyPair
from quorate.transport_zmq.sockets import connection
from tests.support.children import PIPE, Child
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports
from tests.support.keyring import Keyring
from tests.support.served import cluster, endpoints_of, other_cluster
from tests.support.timeouts import Stopwatch
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("C4")

OTHERS = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"
LONG = 60.0  # nobody waits for so long


@pytest.fixture
def ring(tmp_path):
    ring = Keyring(tmp_path, ["n1", "n2"])
    ring.add("ann", "ann", "client")
    ring.add("nobody", None)
    ring.write()
    return ring


@pytest.fixture
def node(ring, tmp_path, closing):
    return cluster(closing, tmp_path, ids=("n1",), ring=ring)[0]


@pytest.fixture
def plain_node(tmp_path, closing):
    return cluster(closing, tmp_path, ids=("n1",))[0]


def refusal_of(client, closing):
    """What every sort of call is told, and soon."""
    closing(client)
    stopwatch = Stopwatch()
    for call in (
        lambda: client.get("k", LONG),
        lambda: client.put("k", "v", timeout=LONG),
        lambda: client.cluster.remove_member("n1", LONG),
    ):
        with pytest.raises(Unauthorized) as caught:
            call()
    assert stopwatch.seconds < 10
    assert type(caught.value) is NotAdmitted
    return str(caught.value)


def test_client_is_told_that_its_key_is_not_in_the_allow_list(node, ring, closing):
    key = ring.keys["nobody"]

    told = refusal_of(Client(node.port.address, keys=key, server_keys=ring.keys["n1"].public), closing)

    assert told.startswith(f"{node.port.address} rejected this client: its allow-list does not have the key")
    assert key.public in told
    assert "quorate keys allow" in told


def test_client_without_keys_is_told_that_keys_are_required(node, closing):
    told = refusal_of(Client(node.port.address), closing)

    assert "Give a token with --token-file" in told and "keys with --key-file and --server-key" in told


@pytest.mark.contract("A10")
def test_client_without_keys_does_not_take_an_open_port_for_its_member(tmp_path, closing):
    with LocalCluster(1, listen=True) as local:
        address = local.endpoints
        client = closing(Client(address))
        client.put("key", "private", timeout=T)
    impostor = other_cluster(address, "n1", tmp_path, closing)

    with pytest.raises(NotAdmitted):
        client.get("key", T)
    assert not impostor.statistics.client_requests


def test_client_with_keys_is_told_that_the_node_has_no_keys(plain_node, ring, closing):
    told = refusal_of(
        Client(plain_node.port.address, keys=ring.keys["ann"], server_keys=ring.keys["n1"].public), closing
    )

    assert "no keys" in told  # on a busy machine it may hang up before it could be heard why


def test_client_is_told_that_the_server_key_does_not_match(node, ring, closing):
    told = refusal_of(Client(node.port.address, keys=ring.keys["ann"], server_keys=ring.keys["n2"].public), closing)

    assert "compare --server-key" in told


def test_client_recovers_when_its_revoked_key_is_allowed_again(node, ring, closing):
    client = closing(Client(node.port.address, keys=ring.keys["ann"], server_keys=ring.keys["n1"].public))
    client.put("k", "v", timeout=T)

    line = ring.lines.pop("ann")
    ring.write()
    node.network.security.allow_list.reload()
    node.port.keys_changed()
    with pytest.raises((Unauthorized, OutcomeUnknown)):
        client.put("k", "w", timeout=LONG)  # it may have gone before the client learned that it was cut off
    with pytest.raises(Unauthorized):
        client.put("k", "w", timeout=LONG)

    ring.lines["ann"] = line
    ring.write()
    node.network.security.allow_list.reload()

    def is_good_again():
        try:
            return client.get("k", T) == b"v"
        except Unauthorized:
            return False

    until(is_good_again)


def test_rejection_is_raised_if_no_other_node_is_reachable(node, ring, closing):
    endpoints = [node.port.address, f"127.0.0.1:{free_ports(1)[0]}"]
    client = closing(Client(endpoints, keys=ring.keys["nobody"], server_keys=ring.keys["n1"].public))

    with pytest.raises(Unauthorized):
        client.put("k", "v", timeout=1.0)


def test_rejecting_node_is_skipped_while_others_accept_the_client(tmp_path, ring, closing):
    nodes = cluster(closing, tmp_path, ids=("n1", "n2"), ring=ring)
    del ring.lines["ann"]
    ring.write()
    nodes[0].network.security.allow_list.reload()  # it has heard of it, and n2 has not yet
    keys = [ring.keys[node.id].public for node in nodes]
    client = closing(Client(endpoints_of(nodes), keys=ring.keys["ann"], server_keys=keys))

    assert client.get_stale("k", T, node="n2").value is None
    told = {status.endpoint: status.problem for status in client.status(T)}
    assert told[nodes[1].port.address] is None
    assert "its allow-list does not have the key" in told[nodes[0].port.address]
    with pytest.raises(Unavailable):
        client.get_stale("k", 0.5, node=nodes[0].port.address)


def test_silent_node_is_not_mistaken_for_a_rejection(ring, closing, monkeypatch):
    monkeypatch.setattr(connection, "SILENCE_MS", 100)  # for a handshake, here
    mute = closing(socket.create_server(("127.0.0.1", 0)))  # as a frozen process: the kernel connects
    client = closing(Client(f"127.0.0.1:{mute.getsockname()[1]}", keys=ring.keys["ann"], server_keys=OTHERS))

    with pytest.raises(Unavailable):
        client.put("k", "v", timeout=1.5)


@pytest.mark.parametrize("label", ["nobody", None])
def test_cli_reports_a_rejection_in_one_line(node, ring, tmp_path, label):
    keys = []
    if label:
        ring.keys[label].save(tmp_path / label)
        keys = ["--key-file", tmp_path / label, "--server-key", ring.keys["n1"].public]

    command = [sys.executable, "-P", "-m", "quorate", "put", "k", "v", "--endpoints", node.port.address]
    child = Child(
        [*command, "--timeout", str(LONG), *map(str, keys)], cwd=CHECKOUT, env=CLEAN_ENV, stdout=PIPE, stderr=PIPE
    )

    told = child.stderr.read().decode()
    assert child.wait() == 5
    assert child.stdout.read() == b""
    assert told.startswith(f"quorate: {node.port.address} rejected this client: ")
    assert told.count("\n") == 1


def test_invalid_server_key_is_rejected_immediately():
    with pytest.raises(InvalidConfig, match="server_keys"):
        Client("127.0.0.1:1", keys=KeyPair.generate(), server_keys="abc")
