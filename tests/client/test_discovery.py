"""Clients discover the members, and follow the cluster as it changes."""

import socket
from concurrent.futures import ThreadPoolExecutor

import gevent
import pytest

from quorate import Client, InvalidConfig, Lock, Unavailable, UnknownNode
from quorate.client.connections import cluster as cluster_connections
from tests.support.front_ends import FRONT_ENDS, InAsyncio
from tests.support.keyring import Keyring
from tests.support.served import TRIO, ServedNode, cluster, endpoints_of, leading, other_cluster
from tests.support.slow_link import SlowLink
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("C9")


@pytest.fixture(autouse=True)
def frequent_refreshes(monkeypatch):
    monkeypatch.setattr(cluster_connections, "REFRESH_S", 0.1)


@pytest.fixture
def nodes(tmp_path, closing):
    nodes = cluster(closing, tmp_path)
    until(lambda: all(node.actor.cluster and node.actor.leader for node in nodes))
    return nodes


def known(client):
    """Return the ids in a client's member list, without using its connections."""
    core = client.client._core if isinstance(client, InAsyncio) else client._dispatcher.core
    return set(core.links.discovery.members.contacts)


def dialed(client):
    return [node.endpoint for node in client._core.links._nodes]


def replace(old, id, folder, closing, **settings):
    """Add a member to a cluster of one, then remove the old member, which keeps running. Return the new member."""
    new = closing(ServedNode(id, folder, old.port._addresses, advertise="127.0.0.1:0", config=TRIO, **settings))
    new.start(None)
    until(lambda: new.actor.incarnation)
    security = old.network.security
    keys = {} if security is None else {"keys": security.keys, "server_keys": security.keys.public}
    with Client(old.port.address, **keys) as admin:
        admin.cluster.add_member(id, new.transport.address, new.actor.incarnation, timeout=T)
        admin.cluster.remove_member(old.id, T)
    return new


def in_pool(pool, function):
    """Run a function in another thread, while this thread serves the nodes."""
    future = pool.submit(function)
    until(future.done, timeout=2 * T)
    return future.result()


@pytest.mark.parametrize("kind", FRONT_ENDS)
def test_client_survives_the_death_of_its_only_endpoint(kind, nodes, closing, monkeypatch):
    monkeypatch.setattr(cluster_connections, "REFRESH_S", 3600)  # the first hello must be enough
    leader = leading(nodes)
    client = closing(FRONT_ENDS[kind](leader.port.address))
    client.put("k", "1", timeout=T)
    leader.close()

    assert client.get("k", T) == b"1"
    client.put("k", "2", timeout=T)


def test_idle_clients_locks_and_watches_survive_the_replacement_of_all_members(tmp_path, closing):
    (node,) = cluster(closing, tmp_path, ids=("n1",), config=TRIO)
    first = node.port.address
    holder, unused, on_asyncio = closing(Client(first)), closing(Client(first)), closing(InAsyncio(first))
    lock = Lock(holder, "lock", ttl=60)
    assert lock.acquire(T)
    watch = closing(holder.watch("k", timeout=T))
    event = gevent.spawn(watch.next, 4 * T)
    with ThreadPoolExecutor(1) as pool:
        # A thread with a hub gets a core of its own, whose loop does not run while the thread waits for work.
        in_pool(pool, gevent.get_hub)
        sleeper = in_pool(pool, lambda: Client(first))
        try:
            in_pool(pool, lambda: sleeper.put("other", "1", timeout=T))
            for id in ("n2", "n3"):
                old, node = node, replace(node, id, tmp_path, closing)
                for client in (holder, unused, on_asyncio, sleeper):
                    until(lambda client=client, id=id: id in known(client))
                old.close()

            in_pool(pool, lambda: sleeper.put("k", "1", timeout=T))
        finally:
            in_pool(pool, sleeper.close)
            in_pool(pool, lambda: gevent.get_hub().destroy(destroy_loop=True))
        # Both of these cores are created only now, when the endpoint is long gone.
        assert in_pool(pool, lambda: on_asyncio.in_background()().get("k", T)) == b"1"
        assert in_pool(pool, lambda: unused.get("k", T)) == b"1"

    assert event.get().value == b"1"
    assert on_asyncio.get("k", T) == b"1"
    assert lock.txn().put("k", "2").commit(T).succeeded
    lock.release(T)
    until(lambda: known(holder) == {"n3"} and dialed(holder) == [first, node.port.address])


def test_client_learns_the_key_of_a_new_member_at_its_endpoint(tmp_path, closing):
    ring = Keyring(tmp_path, [])
    for id in ("n1", "n2", "n3"):
        ring.add(id, id, "peer,admin")
    ring.add("ann", "ann", "client")
    ring.write()
    (n1,) = cluster(closing, tmp_path, ids=("n1",), ring=ring, config=TRIO)
    endpoint = n1.port.address
    client = closing(Client(endpoint, keys=ring.keys["ann"], server_keys=ring.keys["n1"].public))
    client.put("k", "1", timeout=T)

    n2 = replace(n1, "n2", tmp_path, closing, security=ring.security("n2"))
    until(lambda: "n2" in known(client))
    n1.close()
    replace(n2, "n3", tmp_path, closing, security=ring.security("n3"), listen_to_clients=endpoint)
    until(lambda: "n3" in known(client))
    n2.close()

    assert client.get("k", T) == b"1"


def test_unreachable_announced_addresses_do_not_displace_the_endpoints(tmp_path, closing, monkeypatch):
    """The client reaches the members only through forwarded ports."""
    monkeypatch.setattr(cluster_connections, "UNREACHABLE_S", 0.2)
    nodes = cluster(closing, tmp_path, ids=("n1", "n2"))
    until(lambda: all(node.actor.cluster and node.actor.leader for node in nodes))
    endpoints = [closing(SlowLink(address, 10**9)).address for address in endpoints_of(nodes)]
    for node in nodes:
        closed = closing(socket.socket())
        closed.bind(("127.0.0.1", 0))
        node.port._addresses[node.id] = f"127.0.0.1:{closed.getsockname()[1]}"
    client = closing(Client(endpoints))
    client.put("k", "1", timeout=T)

    assert known(client) == {"n1", "n2"}
    until(lambda: [status.endpoint for status in client.status(T, cluster=True)] == endpoints)
    assert client._core.links.members()[:2] == ("n1", "n2")  # what `node=0` and `node=1` refer to
    until(lambda: dialed(client) == endpoints)


def test_served_client_connects_to_a_discovered_member_only_when_asked_to(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(cluster_connections, "MAX_MISSED_REFRESHES", 1000)  # a stalled machine misses some
    (leader,) = cluster(closing, tmp_path, ids=("n1",))
    learner = closing(ServedNode("n2", tmp_path, leader.port._addresses, advertise="127.0.0.1:0"))
    learner.start(None)
    until(lambda: leader.actor.cluster and learner.actor.incarnation)
    client = closing(Client(leader.port.address))
    client.put("k", "1", timeout=T)
    client.cluster.add_member("n2", learner.transport.address, learner.actor.incarnation, learner=True, timeout=T)
    until(lambda: known(client) == {"n1", "n2"})

    assert dialed(client) == [leader.port.address]
    until(lambda: client.get_stale("k", T, node="n2").value == b"1")
    assert learner.port.address in dialed(client)
    assert client._core.links.members()[0] == leader.id


@pytest.mark.parametrize("has_id", [True, False], ids=["running", "waiting-to-join"])
def test_announced_address_of_another_cluster_gets_no_requests(has_id, tmp_path, closing):
    (own,) = cluster(closing, tmp_path, ids=("n1",))
    until(lambda: own.actor.cluster)
    if has_id:
        other = other_cluster("127.0.0.1:0", "n1", tmp_path, closing)
    else:
        (tmp_path / "other").mkdir()
        other = closing(ServedNode("n1", tmp_path / "other", {}))
        other.start(None)
    delivered = []
    other.actor.tell_all = delivered.extend
    own.port._addresses["n1"] = other.port.address
    own.port.drain(0)  # it reports no leader, so the client dials the address before it has adopted a cluster
    client = closing(Client(own.port.address))
    until(lambda: other.statistics.client_requests)
    own.close()

    for call in (client.get, client.get_stale, lambda key, timeout: client.put(key, "1", timeout=timeout)):
        with pytest.raises(Unavailable):
            call("k", 0.3)
    assert delivered == []


def test_client_leaves_an_endpoint_that_another_cluster_has_taken_over(nodes, tmp_path, closing, monkeypatch):
    monkeypatch.setattr(cluster_connections, "DIAL_S", T)
    leader = leading(nodes)
    endpoint = leader.port.address
    with ThreadPoolExecutor(1) as pool:
        client = closing(Client(endpoint))
        client.put("k", "1", timeout=T)
        leader.close()
        other = other_cluster(endpoint, leader.id, tmp_path, closing)

        client.put("k", "2", timeout=T)
        assert in_pool(pool, lambda: client.get("k", T)) == b"2"  # the second core must not adopt the other cluster
    assert dict(other.machine.items()) == {}


def test_leaderless_cluster_is_not_reported_as_replaced_when_the_endpoints_were_reused(tmp_path, closing):
    (old,) = cluster(closing, tmp_path, ids=("n1",), config=TRIO)
    endpoint = old.port.address
    client = closing(Client([endpoint, endpoint]))  # two, so that they outnumber the remaining member
    client.put("k", "1", timeout=T)
    new = replace(old, "n2", tmp_path, closing)
    client.put("k", "2", timeout=T)
    until(lambda: known(client) == {"n2"})
    old.close()
    new.port.drain(0)  # it reports no leader, as during an election
    other_cluster(endpoint, "n1", tmp_path, closing)
    links = client._core.links
    until(lambda: not links._is_served and all(node.is_elsewhere for node in links._endpoints))

    with pytest.raises(Unavailable):
        client.get("k", 0.2)  # a write could time out in flight, with an unknown outcome


def test_client_without_discovery_stays_on_its_endpoints(tmp_path, closing):
    (old,) = cluster(closing, tmp_path, ids=("n1",), config=TRIO)
    client = closing(Client(old.port.address, discover=False))
    client.put("k", "1", timeout=T)
    replace(old, "n2", tmp_path, closing)
    until(lambda: old.status.role != "leader")

    with pytest.raises(Unavailable):
        client.get("k", 0.3)
    with pytest.raises(UnknownNode):
        client.get_stale("k", node="n2")
    assert len(client.status(T, cluster=True)) == 1
    assert dialed(client) == [old.port.address]
    with pytest.raises(InvalidConfig, match="discover"):
        Client(old.port.address, discover="no")
