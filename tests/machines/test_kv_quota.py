"""The key-value store at feature level 5: the switch, implicit leases and the accounting behind the quota."""

import gc
import tracemalloc

import pytest

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines import kv_commands, kv_history, kv_leases, kv_quota, kv_ranges, kv_snapshot, kv_transactions
from quorate.raft.machines.kv import COMPACTED, CROWDED, DONE, INVALID, KeyValue
from quorate.raft.machines.kv_commands import COUNTING_LEVEL, DELETE, PUT, PUT_WITH_TTL
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SnapshotSessionMachine

pytestmark = pytest.mark.contract("C6")


def store_at(level):
    store = KeyValue()
    store.__quorate_level__(level)
    return store


def restored(store, level):
    copy = store_at(level)
    copy.restore(store.snapshot())
    return copy


def transaction(*operations):
    return kv_transactions.encode([], list(operations), [])


def put_with_ttl(key, value=b""):
    return transaction((PUT_WITH_TTL, key, value, 1000))


@pytest.mark.parametrize("store", [KeyValue, lambda: store_at(COUNTING_LEVEL - 1)], ids=["wrapped", "level 4"])
def test_new_commands_are_unknown_before_the_switch(store):
    store = store()
    commands = put_with_ttl(b"a"), kv_ranges.delete_between(b"", None), kv_quota.set_quota(1)

    problems = [store.apply(command).problem for command in commands]

    assert problems == ["a transaction has no operation 11", "there is no operation 12", "there is no operation 14"]
    assert (store.revision, b"".join(store.snapshot())) == (0, b"")


def test_switch_is_one_way_and_survives_a_snapshot():
    store = store_at(COUNTING_LEVEL)
    store.__quorate_level__(1)

    copy = restored(store, 1)

    assert b"".join(copy.snapshot()).startswith(kv_snapshot.MARK_2)
    assert copy.apply(put_with_ttl(b"a")).outcome == DONE


@pytest.mark.contract("C7")
@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize("starts_by", ["transaction", "level"])
def test_watch_after_a_read_at_revision_0_is_compacted(starts_by, is_restored):
    store = store_at(4)
    store.apply(kv_commands.put(b"a", b"unseen"))
    if starts_by == "level":
        store.__quorate_level__(COUNTING_LEVEL)
    else:
        store.apply(transaction())
    if is_restored:
        store = restored(store, 4)

    answer = store.watcher(kv_history.changes(b"a", False, 1))()

    assert answer is not None
    assert answer.outcome == COMPACTED
    assert store.watcher(kv_history.changes(b"a", False, store.revision + 1))() is None


def test_keys_with_a_ttl_do_not_use_up_the_leases_for_grants(monkeypatch):
    monkeypatch.setattr(kv_leases, "MAX_LEASES", 1)
    store = store_at(COUNTING_LEVEL)
    for key in (b"a", b"b"):
        store.apply(put_with_ttl(key))
    store = restored(store, 1)

    assert [store.apply(kv_leases.grant(1000)).outcome for _ in range(2)] == [DONE, CROWDED]
    assert store.apply(put_with_ttl(b"c")).outcome == DONE


def test_implicit_lease_can_pass_to_another_key_within_a_transaction():
    store = store_at(COUNTING_LEVEL)
    store.apply(put_with_ttl(b"old"))

    store.apply(transaction((DELETE, b"old", None, 0), (PUT, b"new", b"", 1)))

    assert (store.items(), store.lease_count) == ([(b"new", b"")], 1)
    store.pass_time(1001)
    assert (store.items(), store.lease_count, store.used_bytes) == ([], 0, 0)


def test_store_fills_up_to_exactly_its_quota():
    store = store_at(COUNTING_LEVEL)
    store.apply(kv_quota.set_quota(kv_quota.KEY_OVERHEAD_BYTES + 3))

    assert [store.apply(kv_commands.put(b"a", value)).outcome for value in (b"12", b"123")] == [DONE, INVALID]


def test_store_above_its_quota_takes_writes_that_do_not_grow_it():
    store = store_at(COUNTING_LEVEL)
    store.apply(kv_commands.put(b"a", b"12"))
    store.apply(kv_quota.set_quota(1))

    outcomes = [store.apply(transaction((PUT, b"a", value, 0))).outcome for value in (b"34", b"5", b"67")]

    assert outcomes == [DONE, DONE, INVALID]


def test_lease_of_a_ttl_must_fit_into_the_quota():
    store = store_at(COUNTING_LEVEL)
    store.apply(kv_quota.set_quota(kv_quota.KEY_OVERHEAD_BYTES + kv_quota.LEASE_OVERHEAD_BYTES + 1))

    assert [store.apply(put_with_ttl(b"a", value)).outcome for value in (b"1", b"")] == [INVALID, DONE]


@pytest.mark.parametrize("write", [kv_commands.put, put_with_ttl], ids=["keys", "keys with a TTL"])
@pytest.mark.long
def test_used_bytes_track_real_memory(write, monkeypatch):
    monkeypatch.setattr(kv_history, "MAX_CHANGES", 2)  # the history has a fixed limit, and is not counted
    monkeypatch.setattr(kv_history, "_LEFT_CHANGES", 1)
    store = store_at(COUNTING_LEVEL)
    tracemalloc.start()
    try:
        for number in range(4000):
            store.apply(write(b"key/%012d" % number, bytes(16)))
        real_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert 0.7 < store.used_bytes / real_bytes < 1.5


@pytest.mark.parametrize("clear", [KeyValue.__init__, lambda store: store.restore([])], ids=["init", "restore"])
def test_subclass_that_clears_itself_agrees_with_a_restored_replica(clear):
    class Clearable(KeyValue):
        def apply(self, command):
            return clear(self) if command == b"clear" else super().apply(command)

    replayed, installed = (SnapshotSessionMachine(Clearable(), SessionLimits()) for _ in range(2))
    replayed.apply(Entry(1, 1, COMMAND, plain(b"clear")))
    installed.restore(replayed.snapshot())

    for replica in (replayed, installed):
        replica.apply(Entry(2, 1, COMMAND, plain(kv_commands.put(b"a", b"1"))))

    assert b"".join(replayed.snapshot()) == b"".join(installed.snapshot())


def test_subclass_with_its_own_write_agrees_with_a_restored_replica():
    class Touching(KeyValue):
        def apply(self, command):
            return self._put(b"touched", b"") if command == b"touch" else super().apply(command)

    replayed, installed = (SnapshotSessionMachine(Touching(), SessionLimits()) for _ in range(2))
    replayed.apply(Entry(1, 1, COMMAND, plain(kv_commands.put(b"a", b"1"))))
    installed.restore(replayed.snapshot())

    for replica in (replayed, installed):
        replica.apply(Entry(2, 1, COMMAND, plain(b"touch")))

    assert b"".join(replayed.snapshot()) == b"".join(installed.snapshot())


def test_sessions_do_not_make_python_create_the_machines_dict():
    """`dir` and `vars` do, and on Python 3.11 every attribute of the machine is then several times slower to read."""
    store = KeyValue()
    SnapshotSessionMachine(store, SessionLimits())

    referents = gc.get_referents(store)
    assert not any(each is vars(store) for each in referents)
