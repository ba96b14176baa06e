"""Revisions, TTLs, lease inspection, prefix deletion and the quota, through the client calls of a local cluster."""

from types import SimpleNamespace

import gevent
import pytest

from quorate import (
    CommandRefused,
    Compacted,
    Item,
    KeyValue,
    LeaseExpired,
    LocalCluster,
    OutcomeUnknown,
    OutOfBounds,
    ProposalRefused,
    StoreFull,
    StoreUsage,
    Unavailable,
)
from quorate.actors.runtime.loop import run
from quorate.client.store import operations
from quorate.cluster.local_cluster import LOCAL_CONFIG
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines import kv_commands, kv_leases, kv_quota
from tests.support.local_clusters import leader_status
from tests.support.waiting import T, until


class Recording(KeyValue):
    """A subclass that overrides `apply`, so its cluster starts without setup commands, like one of release 0.1."""

    def __init__(self):
        super().__init__()
        self.commands = []

    def apply(self, command):
        self.commands.append(command)
        return super().apply(command)


def at_level(level, **settings):
    return LocalCluster(1, config=LOCAL_CONFIG.replaced(feature_level=level), **settings)


def wait_for_default_quota(cluster):
    until(lambda: cluster.usage(T).quota == kv_quota.DEFAULT_BYTES)


@pytest.fixture
def cluster():
    with LocalCluster(1) as cluster:
        wait_for_default_quota(cluster)
        yield cluster


@pytest.fixture(params=[4, FEATURE_LEVEL], ids="level {}".format)
def any_level(request):
    with at_level(request.param) as cluster:
        cluster.wait_for_leader(T)
        until(lambda: leader_status(cluster).feature_level == request.param)
        yield cluster


def keys_of(cluster):
    return [item.key for item in cluster.range(timeout=T).items]


def put_many(cluster, keys, **settings):
    for at in range(0, len(keys), 128):
        with cluster.batch(T) as batch:
            for key in keys[at : at + 128]:
                batch.put(key, "", **settings)


@pytest.mark.contract("C7")
def test_new_cluster_counts_revisions_from_the_first_write(any_level):
    any_level.put("a", "old", timeout=T)
    any_level.put("a", "new", timeout=T)

    with any_level.watch("a", from_revision=1, timeout=T) as watch:
        events = [watch.next(T), watch.next(T)]

    assert [(event.revision, event.value) for event in events] == [(2, b"old"), (3, b"new")]
    assert any_level.put_item("b", "1", timeout=T) == Item(b"b", b"1", 4, 0)


@pytest.mark.contract("C7")
def test_new_cluster_with_a_late_member_counts_revisions_and_gets_the_default_quota():
    with LocalCluster(3) as cluster:
        cluster.kill("n3")
        cluster.put("a", "old", timeout=T)
        page = cluster.prefix("a", timeout=T)
        cluster.put("a", "new", timeout=T)

        cluster.restart("n3")
        wait_for_default_quota(cluster)

        assert page.items == [Item(b"a", b"old", 2, 0)]
        with cluster.watch("a", from_revision=page.revision + 1, timeout=T) as watch:
            assert watch.next(T).value == b"new"


@pytest.mark.contract("C7")
def test_read_of_an_uncounted_store_starts_the_count():
    with at_level(4, machine=Recording) as cluster:
        cluster.put("a", "old", timeout=T)
        assert cluster.machine("n1").commands == [kv_commands.put(b"a", b"old")]

        page = cluster.prefix("a", timeout=T)
        cluster.put("a", "new", timeout=T)

        assert page.items == [Item(b"a", b"old", 1, 0)]
        with cluster.watch("a", from_revision=page.revision + 1, timeout=T) as watch:
            assert watch.next(T).value == b"new"
        with pytest.raises(Compacted), cluster.watch("a", from_revision=1, timeout=T) as watch:
            watch.next(T)


def test_wrapper_that_delegates_to_a_store_gets_only_its_clients_commands():
    class Wrapper:
        def __init__(self):
            self.store, self.commands = KeyValue(), []

        def apply(self, command):
            self.commands.append(command)
            return self.store.apply(command)

        def __getattr__(self, name):
            return getattr(self.store, name)

    with LocalCluster(1, machine=Wrapper) as cluster:
        cluster.propose(kv_commands.put(b"a", b"1"), T)

        assert cluster.machine("n1").commands == [kv_commands.put(b"a", b"1")]


def test_put_with_ttl_expires_at_any_level(any_level):
    item = any_level.put_item("a", "1", timeout=T, ttl=3600)
    outcome = any_level.txn().if_absent("a").put("b", "", ttl=3600).otherwise().put("c", "", ttl=0.1).commit(T)

    assert any_level.lease_info(item.lease, T).keys == [b"a"]
    assert outcome.results == [item.revision + 1]
    until(lambda: keys_of(any_level) == [b"a"])


@pytest.mark.contract("C6")
def test_put_with_ttl_leaves_no_lease_behind(cluster):
    granted = cluster.grant(3600, T)
    for _ in range(3):
        cluster.put("heartbeat", "alive", timeout=T, ttl=3600)
    assert [lease.keys for lease in cluster.leases(T)] == [[], [b"heartbeat"]]

    cluster.delete("heartbeat", T)

    assert [lease.id for lease in cluster.leases(T)] == [granted.id]


def test_cas_keeps_the_lease_only_on_request(any_level):
    lease = any_level.put_item("a", "1", timeout=T, ttl=3600).lease

    assert not any_level.cas("a", "other", "2", T, keep_lease=True)
    assert not any_level.cas("0", "1", "2", T, keep_lease=True)
    assert any_level.cas("a", "1", "2", T, keep_lease=True)
    assert any_level.cas("b", None, "1", T, keep_lease=True)
    assert [(item.value, item.lease) for item in any_level.range(timeout=T).items] == [(b"2", lease), (b"1", 0)]

    assert any_level.cas("a", "2", "3", T)
    assert any_level.range(timeout=T).items[0].lease == 0


def test_delete_prefix_deletes_more_keys_than_fit_into_one_entry(any_level):
    put_many(any_level, ["a", "a0", *(f"a/{number}" for number in range(1100))])

    assert any_level.delete_prefix("a/", T) == 1100
    assert any_level.delete_prefix("a/", T) == 0
    with pytest.raises(OutOfBounds, match="allow_empty=True"):
        any_level.delete_prefix("", T)
    assert keys_of(any_level) == [b"a", b"a0"]
    assert any_level.delete_prefix("", T, allow_empty=True) == 2


def test_prefix_of_the_wrong_type_is_reported_as_the_prefix(cluster):
    calls = (cluster.mirror, cluster.delete_prefix, cluster.prefix, cluster.scan, lambda bad: cluster.watch(prefix=bad))
    for call in calls:
        with pytest.raises(OutOfBounds, match="the prefix is int"):
            call(3)
    with pytest.raises(OutOfBounds, match="the prefix is NoneType"):
        cluster.mirror(None)


def test_delete_prefix_that_fails_halfway_does_not_claim_to_have_had_no_effect(cluster, monkeypatch):
    put_many(cluster, [f"a/{number}" for number in range(1001)])
    delete_batch = operations._delete_batch

    async def only_the_first(calls, start, end, timeout):
        if start != b"a/":
            raise Unavailable("no leader", timeout, {})
        return await delete_batch(calls, start, end, timeout)

    monkeypatch.setattr(operations, "_delete_batch", only_the_first)
    with pytest.raises(OutcomeUnknown, match="1000 keys were deleted"):
        cluster.delete_prefix("a/", T)


def test_remaining_time_of_a_lease_decreases_on_an_idle_cluster(any_level):
    lease = any_level.grant(3600, T)
    any_level.sleep(1)

    info = any_level.lease_info(lease, T)

    assert (info.id, info.ttl, info.keys) == (lease.id, 3600, [])
    assert 3000 < info.remaining < 3599.5
    with pytest.raises(LeaseExpired):
        any_level.lease_info(lease.id + 1, T)


def test_leases_and_their_keys_are_listed_across_pages(cluster, monkeypatch):
    monkeypatch.setattr(kv_leases, "MAX_LISTED_BYTES", 100)
    keys = [b"shared/%d" % number for number in range(7)]
    own = [b"own/%d" % number for number in range(5)]
    shared = cluster.grant(3600, T)
    put_many(cluster, keys, lease=shared)
    put_many(cluster, own, ttl=3600)

    assert [lease.keys for lease in cluster.leases(T)] == [keys, *([key] for key in own)]
    assert cluster.lease_info(shared, T).keys == keys


@pytest.mark.contract("C6")
def test_full_store_refuses_growth_and_serves_everything_else(cluster):
    lease = cluster.grant(3600, T)
    cluster.put("a", "12345", timeout=T)
    cluster.put("ttl", "1", timeout=T, ttl=3600)
    cluster.cluster.set_quota(1, T)
    full = StoreUsage(bytes=2 * 160 + 2 * 512 + 10, keys=2, leases=2, quota=1)

    for write in (
        lambda: cluster.put("b", "", timeout=T),
        lambda: cluster.put("a", "12345", timeout=T, ttl=3600),
        lambda: cluster.cas("a", "12345", "123456", T),
        lambda: cluster.txn().delete("a").put("b", "123456").commit(T),
        lambda: cluster.grant(3600, T),
    ):
        with pytest.raises(StoreFull, match="delete keys, or raise the quota"):
            write()
    assert cluster.usage(T) == full

    lease.keep_alive(T)
    cluster.put("ttl", "2", timeout=T, ttl=3600)
    cluster.txn().delete("a").put("b", "1234").commit(T)
    assert cluster.delete("ttl", T) and lease.revoke(T)

    cluster.cluster.set_quota(None, T)
    cluster.put("c", "", timeout=T)
    assert cluster.usage(T) == StoreUsage(bytes=2 * 160 + 6, keys=2, leases=0, quota=None)


def test_quota_that_is_set_at_once_is_not_replaced_by_the_default():
    with LocalCluster(3) as cluster:
        cluster.cluster.set_quota(None, T)
        cluster.propose(kv_quota.set_quota(kv_quota.DEFAULT_BYTES, True), T)

        assert cluster.usage(T).quota is None


@pytest.mark.parametrize("quota", [0, -1, 1.5, "1GiB", True, 2**63])
def test_invalid_quota_is_rejected(cluster, quota):
    with pytest.raises(OutOfBounds, match="a positive number of bytes"):
        cluster.cluster.set_quota(quota, T)


def test_quota_below_level_5_names_the_remedy():
    with at_level(4) as cluster:
        cluster.put("a", "1", timeout=T)
        with pytest.raises(CommandRefused, match=r"needs feature level 5; run version 0\.2"):
            cluster.cluster.set_quota(1000, 5)


def test_quota_below_level_5_is_not_retried_after_a_pause_that_used_up_the_timeout():
    async def refuse(command, timeout):
        attempts.append(timeout)
        raise CommandRefused(KeyValue().apply(command).problem)

    async def oversleep(seconds):
        gevent.sleep(1.1)

    attempts = []
    calls = SimpleNamespace(_command=refuse, loop=SimpleNamespace(sleep=oversleep))
    with pytest.raises(CommandRefused, match="needs feature level 5"):
        run(operations.set_quota(calls, 1000, 1.1))
    assert len(attempts) == 1


def test_cluster_without_a_typed_machine_refuses_a_machine_quota():
    with LocalCluster(1) as cluster, pytest.raises(ProposalRefused, match="needs a typed machine"):
        cluster.cluster.set_machine_quota(2**30)
