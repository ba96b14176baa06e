"""Reads that bypass the log, on any member: linearizable, or stale with a reported age."""

import time
from functools import partial

import gevent
import pytest

from quorate import Config, InvalidConfig, LocalCluster, NodeStopped, NotReadable, StaleRead, Unavailable, UnknownNode
from quorate.raft.driver.requests import LINEARIZABLE, Read
from quorate.raft.machines import kv_commands
from tests.support.local_clusters import Counter, ReadableCounter, level, others, raft_status
from tests.support.waiting import T, until

LEASES = Config(election_timeout_ms=300, heartbeat_interval_ms=50, lease_promise_ms=300)


def lengths(cluster):
    return [member.raft.last_index for member in cluster.status()]


@pytest.mark.contract("L1")
def test_read_on_any_member_sees_acknowledged_writes_without_appending(cluster):
    cluster.put("key", "0", timeout=T)
    until(lambda: level(cluster))
    before = lengths(cluster)[0]
    for number in range(1, 31):
        cluster.put("key", str(number), timeout=T)
        for node in cluster.members:
            assert cluster.read(kv_commands.get(b"key"), T, node=node).value == b"%d" % number
    assert cluster.get("key", T) == b"30"

    until(lambda: level(cluster))
    assert lengths(cluster) == [before + 30] * 3


@pytest.mark.contract("L1")
def test_partitioned_member_serves_no_fresh_read(cluster):
    cluster.put("key", "old", timeout=T)
    until(lambda: level(cluster))
    old = cluster.wait_for_leader(T)
    cluster.partition([old])
    cluster.put("key", "new", timeout=T)

    assert cluster.get("key", T) == b"new"
    with pytest.raises(Unavailable, match=f"no node served the read .*{old}: no answer"):
        cluster.read(kv_commands.get(b"key"), 0.3, node=old)
    assert cluster.get_stale("key", T, node=old).value == b"old"


def test_stale_read_reports_its_maximum_age(cluster):
    cluster.put("key", "old", timeout=T)
    until(lambda: level(cluster))
    away = others(cluster, cluster.wait_for_leader(T))[0]
    until(lambda: cluster.get_stale("key", T, node=away).staleness_s is not None)
    cluster.partition([away])
    cut_off_s = time.monotonic()
    cluster.put("key", "new", timeout=T)

    until(lambda: cluster.get_stale("key", T, node=away).staleness_s > 0.2)
    assert cluster.get_stale("key", T, node=away).value == b"old"
    assert time.monotonic() - cut_off_s > 0.1  # the last heartbeat came at most so long before


@pytest.mark.contract("L1")
def test_no_read_is_lost_when_leaders_crash(cluster):
    cluster.put("key", "0", timeout=T)
    seen = []

    def write():
        while not done:
            cluster.put("key", str(len(written)), timeout=T)
            written.append(len(written))

    def read():
        while not writer.ready():
            acknowledged = written[-1]
            seen.append((int(cluster.get("key", T)), acknowledged))

    written, done = [0], []
    writer = gevent.spawn(write)
    readers = [gevent.spawn(read) for _ in range(4)]
    for _ in range(2):
        leader = cluster.wait_for_leader(T)
        goal = written[-1] + 5
        until(lambda goal=goal: written[-1] >= goal)
        cluster.kill(leader)
        cluster.wait_for_leader(T)
        cluster.restart(leader)
    goal = written[-1] + 50
    until(lambda: written[-1] >= goal)
    done.append(True)
    gevent.joinall([writer, *readers], timeout=T, raise_error=True)

    assert len(seen) > 50
    assert all(value >= acknowledged for value, acknowledged in seen)


def test_lease_read_needs_no_quorum_round_trip(cluster_with_leases):
    cluster = cluster_with_leases
    cluster.put("key", "1", timeout=T)
    leader = cluster.wait_for_leader(T)
    reads = cluster._nodes[leader].supervisor._actor._node.reads

    until(lambda: cluster.get("key", T, consistency="lease") == b"1" and reads.served_by_lease > 0)
    served = reads.served
    for number in range(20):
        cluster.put("key", str(number), timeout=T)
        assert cluster.get("key", T, consistency="lease") == b"%d" % number

    assert (reads.served_by_lease >= 21, reads.served) == (True, served)


@pytest.fixture
def cluster_with_leases():
    with LocalCluster(3, config=LEASES) as cluster:
        yield cluster


def test_lease_read_falls_back_to_a_quorum_without_leases(cluster):
    cluster.put("key", "1", timeout=T)

    assert cluster.get("key", T, consistency="lease") == b"1"


def test_stale_reads_are_recent_on_the_leader_and_connected_followers(cluster):
    cluster.put("key", "1", timeout=T)
    leader = cluster.wait_for_leader(T)
    until(lambda: cluster.get_stale("key", T, node=leader).staleness_s is not None)  # its first heartbeats

    fresh = cluster.get_stale("key", T, node=leader)
    assert fresh.value == b"1"
    assert 0.0 <= fresh.staleness_s < 1.0  # counted from when a majority was last heard
    until(lambda: cluster.get_stale("key", T, node=others(cluster, leader)[0]).staleness_s is not None)
    assert cluster.get_stale("key", T).value in (None, b"1")


def test_node_that_never_heard_from_a_leader_has_unknown_staleness():
    with LocalCluster(3) as cluster:
        cluster.partition(["n1"], ["n2"], ["n3"])

        assert cluster.get_stale("key", T, node="n1") == StaleRead(None, None)


# Any state machine


def test_custom_machine_answers_its_queries():
    with LocalCluster(3, machine=ReadableCounter) as cluster:
        cluster.propose(b"5", T)

        assert cluster.read("total", T) == 5
        assert cluster.read("total", T, consistency="lease") == 5
        stale = cluster.read_stale("total", T, node=cluster.wait_for_leader(T))
        assert stale.value == 5
        assert 0 <= stale.staleness_s < 1  # since the round of the read before


@pytest.mark.parametrize("method", ["read", "read_stale"])
def test_failing_query_affects_only_its_caller(logged, method):
    with LocalCluster(3, machine=ReadableCounter) as cluster:
        cluster.propose(b"5", T)
        with pytest.raises(ValueError, match="no such query: everything"):
            getattr(cluster, method)("everything", T)

        assert [member.running for member in cluster.status()] == [True] * 3
        assert cluster.read("total", T) == 5
    assert logged == []


def test_read_fails_on_a_machine_without_queries():
    with LocalCluster(1, machine=Counter) as cluster, pytest.raises(NotReadable, match=r"Counter has no method read"):
        cluster.read("total", T)


def test_async_read_method_is_rejected():
    class Async(Counter):
        async def read(self, query):
            return 0

    with pytest.raises(InvalidConfig, match="whose read is not async"):
        LocalCluster(1, machine=Async)


# Mistakes and failures


@pytest.mark.parametrize("consistency", ["stale", "strong", None])
def test_unknown_consistency_level_is_rejected(cluster, consistency):
    with pytest.raises(InvalidConfig, match='it must be "linearizable" or "lease"; see get_stale'):
        cluster.get("key", T, consistency=consistency)
    with pytest.raises(InvalidConfig, match='it must be "linearizable" or "lease"; see read_stale'):
        cluster.read(b"", T, consistency=consistency)


def test_read_on_an_unknown_node_is_rejected(cluster):
    with pytest.raises(UnknownNode):
        cluster.read(b"", T, node="n9")


def test_read_error_reports_that_all_nodes_are_down(cluster):
    for node in cluster.members:
        cluster.kill(node)

    with pytest.raises(Unavailable, match=r"no node served the read within 0.1 s \(n1: down; n2: down; n3: down\)"):
        cluster.get("key", 0.1)


def test_queued_reads_are_rejected_when_the_node_stops(cluster):
    leader = cluster.wait_for_leader(T)
    behind = cluster._nodes.ask(leader, partial(Read, b"", LINEARIZABLE))

    cluster.kill(leader)

    with pytest.raises(NodeStopped):
        behind.get(timeout=T)


def test_concurrent_reads_are_all_served(cluster):
    cluster.put("key", "1", timeout=T)
    last_index = raft_status(cluster, cluster.wait_for_leader(T)).last_index
    readers = [gevent.spawn(cluster.get, "key", T) for _ in range(200)]

    gevent.joinall(readers, timeout=T, raise_error=True)

    assert {reader.value for reader in readers} == {b"1"}
    assert raft_status(cluster, cluster.wait_for_leader(T)).last_index == last_index
