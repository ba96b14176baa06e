"""A client needs the address of only one member, which reports the addresses of the others."""

import subprocess

import pytest

from quorate.client.client import Client
from quorate.raft.config import Config
from quorate.raft.features import FEATURE_LEVEL
from quorate.runtime.client_addresses import ClientAddresses
from quorate.transport_zmq.peers.transport import PeerTransport
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.limits import Limits
from tests.support.daemon_cluster import trio
from tests.support.daemons import Daemon, free_ports, quorate
from tests.support.slow_link import SlowLink
from tests.support.waiting import T, until

FAST = ("--election-timeout-ms", "300", "--heartbeat-interval-ms", "40")


def test_one_endpoint_is_enough_for_writes(tmp_path, closing):
    daemons = [closing(daemon).start() for daemon in trio(tmp_path, FAST)]
    until(lambda: all(daemon.status.get("feature_level") == FEATURE_LEVEL for daemon in daemons))

    for daemon in daemons:
        client = closing(Client(daemon.client_address))
        client.put(daemon.id, "by the client", timeout=20)
        ran = quorate(
            "put", daemon.id, "by a command", "--endpoints", daemon.client_address, "--timeout", "20",
            stdout=subprocess.PIPE,
        )  # fmt: skip
        assert ran.wait(60) == 0
        assert client.get(daemon.id) == b"by a command"

    first = closing(Client(daemons[0].client_address))
    assert [each.node["id"] for each in first.status(20)] == ["n1"]
    until(lambda: {each.node["id"] for each in first.status(20, cluster=True)} == {"n1", "n2", "n3"})


@pytest.mark.contract("C9")
def test_new_member_announces_its_address_behind_a_load_balancer(tmp_path, closing):
    ports = free_ports(6)
    old = closing(Daemon("n1", tmp_path, ports[:3], f"n1=127.0.0.1:{ports[0]}", FAST).start())
    new = closing(Daemon("n2", tmp_path, ports[3:], "", ("--join", *FAST)))
    balancer = closing(SlowLink(new.client_address, 10**9))
    new.start(options=("--client-peers", f"n2={balancer.address}"))
    until(lambda: old.is_ready and new.status.get("incarnation"))
    client = closing(Client(old.client_address))

    client.cluster.add_member("n2", new.address, int(new.status["incarnation"], 16), timeout=T)

    expected = [old.client_address, balancer.address]
    until(lambda: [each.endpoint for each in client.status(T, cluster=True) if each.node] == expected)


@pytest.mark.contract("C9")
def test_member_on_a_wildcard_address_reports_its_advertised_host(closing):
    transport = PeerTransport(closing(Network()), "n1", "127.0.0.1:0", Limits.of(Config()), "db1:7101")
    known = ClientAddresses("n1", Address("0.0.0.0", 0), {}, transport)
    known.announce("0.0.0.0:7201")

    assert dict(known) == {"n1": "db1:7201"}


def test_configured_addresses_override_advertised_ones(closing):
    network = closing(Network())
    transport = PeerTransport(network, "n1", "127.0.0.1:0", Limits.of(Config()))
    known = ClientAddresses("n1", Address("0.0.0.0", 7201), {"n2": "outside:1"}, transport)
    transport.client_addresses.update(n2="inside:1", n3="inside:2", n4="not an address", n5=":7201")
    transport.book.hear("n5", "db5:7101", 1, 1)

    assert {member: known[member] for member in known} == {
        "n1": "",
        "n2": "outside:1",
        "n3": "inside:2",
        "n5": "db5:7201",
    }
