"""Eviction among more keys than the simulator has."""

import cProfile
import random

import pytest

from quorate.raft.machines import kv_commands, kv_quota
from quorate.raft.machines.kv import KeyValue

pytestmark = pytest.mark.contract("C6")

KEYS = [kv_commands.EVICTABLE_ROOT + b"pages/%04d" % number for number in range(1500)]


def store_with(keys):
    store = KeyValue()
    store.__quorate_level__(7)
    for key in keys:
        store.apply(kv_commands.put(key, b""))
    return store


def calls_for_put(store, key):
    profile = cProfile.Profile()
    profile.runcall(store.apply, kv_commands.put(key, b""))
    return sum(entry.callcount for entry in profile.getstats())


def test_no_write_goes_through_all_evictable_keys():
    store = store_with(KEYS)

    assert max(calls_for_put(store, key) for key in KEYS + KEYS[:100]) < 200


def test_restored_store_evicts_in_the_order_of_the_last_writes():
    keys = random.Random(0).sample(KEYS, len(KEYS))
    original = store_with(KEYS + keys)
    restored = store_with([])
    restored.restore(original.snapshot())

    for store in (original, restored):
        size_bytes, _, _ = store.eviction_usage()
        store.apply(kv_quota.set_budget(size_bytes // 3))
        assert [key for key, _ in store.items()] == sorted(keys[1000:])
