"""A client port forwards to a leader that its clients cannot reach."""

from functools import partial

import pytest

from quorate import Client, KeyPair, Member, Unauthorized
from quorate.actors.runtime import background
from quorate.raft.machines import kv_commands
from quorate.transport_zmq.security.allow_list_file import allow
from tests.member.members import QUICK, T, running, runtime_of
from tests.member.roles import fixed_roles, transfer
from tests.support.daemons import free_ports
from tests.support.waiting import until


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Members with keys, of which only n1 has a client port, and n2 leads; and a function that connects a client."""
    folder = tmp_path_factory.mktemp("forwarding")
    keys = {name: KeyPair.generate() for name in ("n1", "n2", "n3", "client", "admin")}
    for name, pair in keys.items():
        pair.save(folder / f"{name}.key")
        allow(folder / "allowed", name, ["peer" if name[0] == "n" else name], pair.public)
    endpoint, *addresses = (f"127.0.0.1:{port}" for port in free_ports(4))
    peers = dict(zip(("n1", "n2", "n3"), addresses, strict=True))
    common = {**QUICK, "peers": peers, "wait_ready": False, "allow_list": folder / "allowed"}
    members = [
        Member(name=name, data_dir=folder / name, key_file=folder / f"{name}.key", **common, **port)
        for name, port in zip(peers, ({"client_listen": endpoint}, {}, {}), strict=True)
    ]
    with running(members):
        fixed_roles(members)
        yield members, lambda name: Client(endpoint, keys=keys[name], server_keys=keys["n1"].public)


@pytest.fixture
def members(cluster):
    members, _ = cluster
    until(lambda: transfer(members[0], "n2"))
    return members


@pytest.fixture
def connect(cluster, members):
    return cluster[1]


def test_client_writes_through_a_follower_and_dials_no_other_member(members, connect):
    with connect("client") as client:
        client.put("k", "v", timeout=T)
        assert client.propose(kv_commands.delete(b"k"), T, session=False).value == b"v"
        with client.pipeline() as pipeline:
            writes = [pipeline.put(f"k{number}", "v", timeout=T) for number in range(300)]
        assert [write.get() for write in writes] == [None] * 300

        for leader in ("n3", "n1", "n2"):
            until(partial(transfer, members[0], leader))
            client.put("leader", leader, timeout=T)
            assert client.get("leader", timeout=T) == leader.encode()
        assert len(client.status(T, cluster=True)) == 1


def test_role_is_checked_before_a_request_is_forwarded(members, connect):
    with connect("client") as client:
        with pytest.raises(Unauthorized):
            client.cluster.transfer_leadership("n3", timeout=T)
        with pytest.raises(Unauthorized):
            client.cluster.set_quota(1 << 30, timeout=T)
    with connect("admin") as admin:
        assert admin.cluster.transfer_leadership("n3", timeout=T) == "n3"


def test_loopback_client_address_counts_only_on_the_same_host(members, monkeypatch):
    forwarding = runtime_of(members[1]).forwarding
    until(lambda: background.call(lambda: forwarding._has_client_address("n1")), "has n1 announced its address")

    monkeypatch.setattr(forwarding.transport, "reached", lambda member: "db1.example:7101")

    assert not background.call(lambda: forwarding._has_client_address("n1"))
