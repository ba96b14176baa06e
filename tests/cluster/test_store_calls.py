"""Revisions, TTLs, lease inspection, prefix deletion and the quota, through the client calls of a local cluster."""

import pytest

from quorate import (
    CommandRefused,
    Compacted,
    Config,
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
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.raft.machines import kv_commands, kv_leases, kv_quota
from tests.support.waiting import T, until


class Recording(KeyValue):
    """A subclass that overrides `apply`, so its cluster starts without setup commands, like one of release 0.1."""

    def __init__(self):
        super().__init__()
        self.commands = []

    def apply(self, command):
        self.commands.append(command)
        return super().apply(command)


def wait_for_default_quota(cluster):
    until(lambda: cluster.usage(T).quota == kv_quota.DEFAULT_BYTES)


@pytest.fixture
def cluster():
    with LocalCluster(1) as cluster:
        wait_for_default_quota(cluster)
        yield cluster


def keys_of(cluster):
    return [item.key for item in cluster.range(timeout=T).items]


def put_many(cluster, keys, **settings):
    for at in range(0, len(keys), 128):
        with cluster.batch(T) as batch:
            for key in keys[at : at + 128]:
                batch.put(key, "", **settings)


@pytest.mark.contract("C7")
def test_new_cluster_counts_revisions_from_the_first_write(cluster):
    cluster.put("a", "old", timeout=T)
    cluster.put("a", "new", timeout=T)

    with cluster.watch("a", from_revision=1, timeout=T) as watch:
        events = [watch.next(T), watch.next(T)]

    assert [(event.revision, event.value) for event in events] == [(2, b"old"), (3, b"new")]
    assert cluster.put_item("b", "1", timeout=T) == Item(b"b", b"1", 4, 0)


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
    class Uncounted(Recording):
        """Like a store of release 0.1 that has applied no command since its upgrade."""

        def __quorate_level__(self, level):
            super().__quorate_level__(min(level, 4))

    with LocalCluster(1, machine=Uncounted) as cluster:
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


class Opaque:
    """A wrapper that passes on only the methods that it names."""

    def __init__(self):
        self.store = KeyValue()
        for name in ("apply", "read", "encode_result", "decode_result", "snapshot", "restore"):
            setattr(self, name, getattr(self.store, name))


@pytest.mark.parametrize("snapshot_entries", [3, 10_000])
def test_store_in_an_opaque_wrapper_has_all_commands_from_level_8_and_replays_as_before(tmp_path, snapshot_entries):
    wrapper = type("KeyValue", (Opaque,), {})
    config = Config(snapshot_entries=snapshot_entries)
    with LocalCluster(1, machine=wrapper, directory=tmp_path, config=config.replaced(feature_level=7)) as cluster:
        cluster.put("visits", "1", timeout=T)
        with pytest.raises(CommandRefused):
            cluster.incr("visits", timeout=T)

    for count in (2, 3, 4):
        with LocalCluster(machine=wrapper, directory=tmp_path, config=config) as cluster:
            until(lambda: cluster.status()[0].raft.feature_level == 8)
            assert cluster.incr("visits", timeout=T) == count
            cluster.put("pages/home", "", timeout=T)
            assert cluster.delete_prefix("pages/", timeout=T) == 1


def test_put_with_ttl_expires(cluster):
    item = cluster.put_item("a", "1", timeout=T, ttl=3600)
    outcome = cluster.txn().if_absent("a").put("b", "", ttl=3600).otherwise().put("c", "", ttl=0.1).commit(T)

    assert cluster.lease_info(item.lease, T).keys == [b"a"]
    assert outcome.results == [item.revision + 1]
    until(lambda: keys_of(cluster) == [b"a"])


@pytest.mark.contract("C6")
def test_put_with_ttl_leaves_no_lease_behind(cluster):
    granted = cluster.grant(3600, T)
    for _ in range(3):
        cluster.put("heartbeat", "alive", timeout=T, ttl=3600)
    assert [lease.keys for lease in cluster.leases(T)] == [[], [b"heartbeat"]]

    cluster.delete("heartbeat", T)

    assert [lease.id for lease in cluster.leases(T)] == [granted.id]


def test_cas_keeps_the_lease_only_on_request(cluster):
    lease = cluster.put_item("a", "1", timeout=T, ttl=3600).lease

    assert not cluster.cas("a", "other", "2", T, keep_lease=True)
    assert not cluster.cas("0", "1", "2", T, keep_lease=True)
    assert cluster.cas("a", "1", "2", T, keep_lease=True)
    assert cluster.cas("b", None, "1", T, keep_lease=True)
    assert [(item.value, item.lease) for item in cluster.range(timeout=T).items] == [(b"2", lease), (b"1", 0)]

    assert cluster.cas("a", "2", "3", T)
    assert cluster.range(timeout=T).items[0].lease == 0


def test_delete_prefix_deletes_more_keys_than_fit_into_one_entry(cluster):
    put_many(cluster, ["a", "a0", *(f"a/{number}" for number in range(1100))])

    assert cluster.delete_prefix("a/", T) == 1100
    assert cluster.delete_prefix("a/", T) == 0
    with pytest.raises(OutOfBounds, match="allow_empty=True"):
        cluster.delete_prefix("", T)
    assert keys_of(cluster) == [b"a", b"a0"]
    assert cluster.delete_prefix("", T, allow_empty=True) == 2


def test_prefix_of_the_wrong_type_is_reported_as_the_prefix(cluster):
    calls = (cluster.mirror, cluster.delete_prefix, cluster.prefix, cluster.scan, lambda bad: cluster.watch(prefix=bad))
    for call in calls:
        with pytest.raises(OutOfBounds, match="the prefix is int"):
            call(3)
    with pytest.raises(OutOfBounds, match="the prefix is NoneType"):
        cluster.mirror(None)


def test_delete_prefix_that_fails_halfway_does_not_claim_to_have_had_no_effect(cluster, monkeypatch):
    put_many(cluster, [f"a/{number}" for number in range(1001)])
    send = AsyncKeyValueCalls._command

    async def only_the_first(calls, command, timeout):
        if b"a/999" in command:  # the last key, at which the second batch starts
            raise Unavailable("no leader", timeout, {})
        return await send(calls, command, timeout)

    monkeypatch.setattr(AsyncKeyValueCalls, "_command", only_the_first)
    with pytest.raises(OutcomeUnknown, match="1000 keys were deleted"):
        cluster.delete_prefix("a/", T)


def test_remaining_time_of_a_lease_decreases_on_an_idle_cluster(cluster):
    lease = cluster.grant(3600, T)
    cluster.sleep(1)

    info = cluster.lease_info(lease, T)

    assert (info.id, info.ttl, info.keys) == (lease.id, 3600, [])
    assert 3000 < info.remaining < 3599.5
    with pytest.raises(LeaseExpired):
        cluster.lease_info(lease.id + 1, T)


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


def test_cluster_without_a_typed_machine_refuses_a_machine_quota():
    with LocalCluster(1) as cluster, pytest.raises(ProposalRefused, match="needs a typed machine"):
        cluster.cluster.set_machine_quota(2**30)
