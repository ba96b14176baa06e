"""Increments, TTL changes and evictable keys, through the client calls of a local cluster."""

import gevent
import pytest

from quorate import CommandRefused, Counter, LocalCluster, Lock, NotANumber, OutOfBounds, Queue, StoreFull
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("C6")


@pytest.fixture
def cluster():
    with LocalCluster(1) as cluster:
        yield cluster


def lease_of(cluster, key):
    return cluster.prefix(key).items[0].lease


def test_concurrent_increments_get_distinct_sums_up_to_the_maximum(cluster):
    calls = [gevent.spawn(cluster.incr, "n", maximum=10, timeout=T) for _ in range(16)]

    assert sorted(call.get() or 0 for call in calls) == [0] * 6 + list(range(1, 11))
    assert cluster.incr("n", -12) == -2
    assert cluster.get("n") == b"-2"


def test_only_the_increment_that_creates_a_key_sets_its_ttl(cluster):
    assert cluster.incr("n", create=False) is None
    cluster.incr("n", ttl=600)
    lease = lease_of(cluster, "n")

    assert cluster.incr("n", ttl=0.1, create=False) == 2
    assert lease_of(cluster, "n") == lease
    assert cluster.lease_info(lease).ttl == 600


def test_expire_moves_one_key_off_its_lease_and_keeps_its_value(cluster):
    lease = cluster.grant(600)
    for key in "abc":
        cluster.put(key, "value", lease=lease)

    assert cluster.expire("a", None)
    assert cluster.expire("b", 0.1)
    assert not cluster.expire("missing", 1)

    until(lambda: cluster.get("b") is None, "the key expires")
    assert [(item.value, item.lease) for item in cluster.scan()] == [(b"value", 0), (b"value", lease.id)]


def test_bad_increment_changes_nothing(cluster):
    for value in (b"", b"-", b"1.5", b" 1", b"1_0", b"9" * 5000):
        cluster.put("n", value)
        with pytest.raises(NotANumber):
            cluster.incr("n")
    cluster.put("n", "1")
    with pytest.raises(CommandRefused, match="64-bit"):
        cluster.incr("n", 2**63 - 1)
    for arguments in ({"amount": 2**63}, {"amount": 1.0}, {"maximum": "9"}, {"ttl": 0}):
        with pytest.raises(OutOfBounds, match=next(iter(arguments))):
            cluster.incr("n", **arguments)

    assert cluster.get("n") == b"1"


def test_counter_takes_any_python_integer(cluster):
    counter = Counter(cluster, "n")
    cluster.put("n", "1\n")

    assert counter.add() == 2
    assert counter.add(2**63 - 1) == 2**63 + 1
    assert counter.add(10**30) == counter.add(0) == 10**30 + 2**63 + 1


def test_full_cache_and_full_store_leave_each_other_alone(cluster):
    cluster.cluster.set_quota(50_000)
    cluster.put("quorate/evictable/sessions/ann", "logged in", ttl=600)
    for number in range(100):
        cluster.put(f"quorate/evictable/pages/{number}", bytes(1000), ttl=600)

    usage = cluster.usage()
    assert (usage.bytes, usage.eviction_budget, usage.evictions) == (0, 10_000, 95)
    assert cluster.get("quorate/evictable/sessions/ann") == b"logged in"
    with Lock(cluster, "lock"):
        Queue(cluster, "jobs", int).put(1)

    cluster.cluster.set_eviction_budget(10_000)
    cluster.cluster.set_quota(1)
    assert cluster.incr("quorate/evictable/hits/ann", ttl=600) == 1
    with pytest.raises(StoreFull):
        cluster.incr("hits")


@pytest.mark.contract("C15")
def test_key_ages_in_an_idle_cluster_whose_leader_keeps_changing():
    with LocalCluster(3) as cluster:
        cluster.put("quorate/evictable/sessions/ann", "", ttl=1)

        def is_gone_after_a_deploy():
            gevent.sleep(0.2)
            cluster.cluster.transfer_leadership(timeout=T)
            return cluster.get("quorate/evictable/sessions/ann", T) is None

        until(is_gone_after_a_deploy, "the key expires")
