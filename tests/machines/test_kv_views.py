"""A snapshot of the store is a point-in-time view, and delays no command."""

import copy
import itertools
import random

import pytest

from quorate.raft.machines import kv_commands, kv_leases, kv_ranges, state_digest
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import GET, delete, put
from quorate.raft.machines.kv_ranges import between
from quorate.raft.machines.kv_transactions import MAX_ANSWER_BYTES, encode
from tests.support.work import Work

BEGIN = encode([], [], [])


def small_parts(monkeypatch):
    monkeypatch.setattr(kv_ranges, "_BLOCK", 8)
    monkeypatch.setattr(kv_ranges, "_RUN", 16)
    monkeypatch.setattr(kv_ranges, "_DEAD", 4)
    monkeypatch.setattr(kv_commands, "PIECE_BYTES", 20)


def change(store, chance, times):
    for _ in range(times):
        key = b"%03d" % int(chance.random() ** 2 * 500)
        what = chance.random()
        if what < 0.5:
            store.apply(put(key, b"%d" % chance.randrange(1000)))
        elif what < 0.97:
            store.apply(delete(key))
        elif what < 0.98:
            store.read(between(b"", None, 10))
        elif store.revision:
            store.apply(kv_leases.grant(100_000))
            lease = store._leases.last
            store.apply(encode([], [(1, key, b"leased", lease)], []))
            if what < 0.99:
                store.apply(kv_leases.revoke(lease))


def contents(store):
    """Return everything about the store that a snapshot has, found in another way."""
    return [store._item(key) for key in sorted(store._values)], store.revision


@pytest.mark.parametrize("counts", [False, True])
@pytest.mark.parametrize("seed", range(8))
def test_snapshot_excludes_changes_made_during_streaming(seed, counts, monkeypatch):
    small_parts(monkeypatch)
    chance = random.Random(seed)
    store = KeyValue()
    if counts:
        store.apply(BEGIN)
    change(store, chance, 800)
    reading = []  # the rest of each snapshot, what was read of it, and what it must be
    done = 0
    for _ in range(120):
        if len(reading) < 3 and chance.random() < 0.3:
            reading.append((iter(store.snapshot()), [], contents(store)))
        if reading:
            rest, parts, expected = one = chance.choice(reading)
            parts += itertools.islice(rest, chance.choice((1, 30, 300)))
            end = chance.random()
            if end < 0.1:
                parts += rest
                restored = KeyValue()
                restored.restore(parts)
                assert contents(restored) == expected
                done += 1
            if end < 0.2:
                reading.remove(one)  # read to the end, or given up
                del rest, one
        change(store, chance, chance.choice((0, 5, 50)))
        if chance.random() < 0.02:
            store.restore(list(store.snapshot()))
    assert done
    reading = rest = one = None
    assert store._views == [], "nothing is kept for snapshots that nobody reads"
    assert [item[0] for item in store.read(between(b"", None, 1000)).value[1]] == sorted(store._values)


def test_abandoned_snapshot_retains_nothing():
    store = KeyValue()
    store.apply(put(b"a", b""))
    store.snapshot()
    assert store._views == []


class Looked(dict):
    """Counts how often it is asked for a value, or whether it has a key."""

    looks = 0

    def __contains__(self, key):
        self.looks += 1
        return super().__contains__(key)

    def __getitem__(self, key):
        self.looks += 1
        return super().__getitem__(key)

    def get(self, key):
        self.looks += 1
        return super().get(key)

    def copy(self):
        raise AssertionError("a copy of all keys takes long")


@pytest.mark.contract("N9")
def test_snapshot_steps_are_short_regardless_of_key_count():
    names = [b"%06d" % number for number in range(15_000)]
    random.Random(3).shuffle(names)
    store = KeyValue()
    for name in names:
        store.apply(put(name, b"x" * 128))
    store._values = Looked(store._values)
    store._order._values = store._values
    most = 0
    for _ in store.snapshot():
        most = max(most, store._values.looks)
        store._values.looks = 0
    assert 0 < most < 5000


@pytest.mark.contract("N10")
@pytest.mark.parametrize("counts", [False, True])
def test_a_snapshot_copies_large_values_one_by_one(counts):
    store = KeyValue()
    for number in range(100):
        store.apply(put(b"%d" % number, bytes(100_000)))
    if counts:
        store.apply(BEGIN)

    with Work() as work:
        size_bytes = sum(map(len, store.snapshot()))

    assert work.largest_bytes < size_bytes / 10


@pytest.mark.contract("M16")
def test_state_comparison_interval_grows_with_state_size(monkeypatch):
    monkeypatch.setattr(state_digest, "EVERY_BYTES", 1000)
    state = state_digest.StateDigest(lambda: [b"x" * 3500])
    assert state.pause_entries == state.every_entries

    state.begin(1)
    assert state.advance()

    assert state.pause_entries == 3 * state.every_entries


def test_range_lookup_stays_fast_after_many_changes():
    names = [b"%06d" % number for number in range(15_000)]
    random.Random(3).shuffle(names)
    store = KeyValue()
    for name in names:
        store.apply(put(name, b""))
    values = store._values = store._order._values = Looked(store._values)
    most = 0
    for number in range(30):
        store.apply(delete(b"%06d" % number))
        values.looks = 0
        found = store.read(between(b"%06d" % (number // 2), None, 2)).value[1]
        most = max(most, values.looks)
        assert [item[0] for item in found] == [b"%06d" % (number + 1), b"%06d" % (number + 2)]
    assert most < 12_000, "not all are put in order for one query"
    assert values.looks < 20, "in the end they are in order"


def used_as_a_queue(store):
    for number in range(60_000):
        store.apply(put(b"q%06d" % number, b""))
        store.apply(delete(b"q%06d" % number))
    values = store._values = store._order._values = Looked(store._values)
    return values


@pytest.mark.contract("N10")
@pytest.mark.long
def test_deleted_keys_do_not_accumulate_between_snapshots():
    store = KeyValue()
    values = used_as_a_queue(store)

    assert list(store.snapshot()) == []
    assert values.looks < 10_000


@pytest.mark.long
def test_queries_soon_stop_scanning_removed_keys():
    store = KeyValue()
    for number in range(100_000):
        store.apply(put(b"a%06d" % number, b""))
    values = used_as_a_queue(store)

    for _ in range(8):
        values.looks = 0
        assert store.read(between(b"q", None, 1)).value[1] == []

    assert values.looks == 0


def test_store_can_be_copied_during_reads_and_sorting():
    store = KeyValue()
    for number in range(20_000):
        store.apply(put(b"%06d" % number, b"v"))
    store.read(between(b"", None, 1))
    reading = store.snapshot()

    copied = copy.deepcopy(store)

    assert copied._views == []
    assert b"".join(copied.snapshot()) == b"".join(reading)


def test_snapshot_is_complete_when_a_subclass_overrides_len():
    class Hiding(KeyValue):
        def __len__(self):
            return 0

    store, restored = Hiding(), Hiding()
    store.apply(put(b"hidden", b"1"))
    store.apply(BEGIN)

    restored.restore(store.snapshot())

    assert restored.items() == [(b"hidden", b"1")]


def test_oversized_transaction_result_is_rejected_before_values_are_copied():
    store = KeyValue()
    store.apply(put(b"large", bytes(1_000_000)))

    with Work() as work:
        result = store.apply(encode([], [(GET, b"large", None, 0)] * (MAX_ANSWER_BYTES // 1_000_000 + 1), []))

    assert "its gets would return" in result.problem
    assert work.largest_bytes < 500_000


def test_deletions_alone_free_the_deleted_keys(monkeypatch):
    monkeypatch.setattr(kv_ranges, "_RUN", 16)
    store = KeyValue()

    for number in range(2000):
        store.apply(kv_commands.put(b"%d" % number, b""))
        store.apply(kv_commands.delete(b"%d" % number))

    assert sum(map(len, store._order._runs + store._order._blocks)) < 500
