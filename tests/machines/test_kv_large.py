"""No single step of the store does work for each of its keys, leases or jobs."""

import random
import sys
from functools import partial
from itertools import pairwise

import pytest

from quorate import Machine
from quorate.actors.machine import with_sessions
from quorate.actors.machine_guard import MachineGuard
from quorate.actors.runtime import slices
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines import kv_leases, kv_queue_commands, kv_ranges, kv_snapshot, kv_sorted, kv_transactions
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import PUT_WITH_TTL, delete, put
from quorate.raft.machines.kv_deadlines import TimedLeases
from quorate.raft.machines.session_commands import PLAIN, STORE, stamp
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.state_digest import StateDigest
from tests.support.work import Work

pytestmark = pytest.mark.contract("N11")


class Typed(Machine):
    count: int


class Untyped:
    def apply(self, command):
        return None

    def snapshot(self):
        return b""

    def restore(self, chunks):
        pass


def replica(machine_class, level_at=lambda index: 7):
    machine = machine_class()
    sessions = with_sessions(machine, SessionLimits())
    sessions.follow_levels(level_at)
    return sessions, machine if sessions.side is None else sessions.side.store


@pytest.mark.contract("C6")
@pytest.mark.parametrize("machine_class", [KeyValue, Typed, Untyped])
@pytest.mark.parametrize(("level", "left"), [(6, [0, 0, 0]), (7, [3, 1, 0])])
def test_leases_of_one_moment_expire_in_the_same_steps_after_a_restore(machine_class, level, left, monkeypatch):
    monkeypatch.setattr(kv_leases, "MAX_EXPIRED", 4)
    new_replica = partial(replica, machine_class, lambda index: 6 if index == 1 else level)
    sessions, store = new_replica()
    puts = kv_transactions.encode([], [(PUT_WITH_TTL, b"%d" % number, b"", 1000) for number in range(5)], [])
    sessions.apply(Entry(1, 1, COMMAND, bytes([PLAIN if sessions.side is None else STORE]) + puts, 0))
    assert len(store) == 5

    for index, count in enumerate(left, 2):
        restored, restored_store = new_replica()
        restored.restore(sessions.snapshot())
        for each in (sessions, restored):
            each.apply(Entry(index, 1, COMMAND, stamp(), 2000))
        assert len(store) == len(restored_store) == count


def test_snapshot_begins_without_a_row_for_each_lease_and_ignores_later_renewals():
    leases = kv_leases.Leases()
    for _ in range(5000):
        leases.grant(1000, 0)
    with Work() as work:
        pages = leases.items()
    leases.keep_alive(1, 500)
    leases.end(2)
    leases = TimedLeases.succeeding(leases, 0)
    leases.keep_alive(1, 600)
    leases.grant(1000, 600)
    for id in range(4000, 5001):
        leases.end(id)

    assert work.largest_bytes < sys.getsizeof(list(range(5000))) / 4
    assert [(id, lease.until_ms) for rows in pages for id, lease in rows] == [(id, 1000) for id in range(1, 5001)]
    assert [id for rows in leases.items() for id, _ in rows] == [1, *range(3, 4000), 5001]


def test_dropped_snapshot_keeps_no_lease():
    store = KeyValue()
    store.apply(kv_leases.grant(1000))
    store.snapshot()

    assert not store._leases._kept


def test_removal_of_neighbouring_keys_leaves_a_range_query_little_to_skip(monkeypatch):
    monkeypatch.setattr(kv_ranges, "_RUN", 256)
    values = dict.fromkeys((b"%06d" % number for number in range(200_000)), b"")
    order = kv_ranges.Order(values)
    next(order.since(b""))

    for number in range(30_000):
        del values[b"%06d" % number]
        order.remove(b"%06d" % number)
        assert len(order._runs) < 12


def test_digest_pauses_among_deleted_keys(monkeypatch):
    monkeypatch.setattr(kv_ranges, "_BLOCK", 8)
    monkeypatch.setattr(kv_ranges, "_DEAD", 10**9)
    store = KeyValue()
    store.__quorate_level__(7)
    for number in range(2000):
        store.apply(put(b"%d" % number, b""))
    list(store.snapshot())
    for number in range(2000):
        store.apply(delete(b"%d" % number))
    store.skip_numbers(1)  # drops the history
    digest = StateDigest(store.snapshot)
    digest.begin(1)

    assert sum(1 for _ in iter(digest.advance, True)) > 5


def test_restore_attaches_keys_to_their_leases_in_another_step_than_it_adds_them():
    """Otherwise both tables would be resized in the same step."""
    store = KeyValue()
    store.__quorate_level__(7)
    for number in range(3):
        store.apply(kv_transactions.encode([], [(PUT_WITH_TTL, b"%d" % number, b"", 1000)], []))
    data = b"".join(store.snapshot())
    _, _, leases, _, runs = kv_snapshot.decode_runs(data[at : at + 1] for at in range(len(data)))

    assert [len(leases.of) for _ in runs] == [0, 1, 2]
    assert len(leases.of) == 3


def test_first_job_after_a_restore_does_not_search_all_slots():
    def add(count):
        store.apply(kv_queue_commands.add(b"mail", 1, 10_000, [(0, b"", b"", 0, b"")] * count))

    store = KeyValue()
    store.__quorate_level__(7)
    add(250)
    store.restore(store.snapshot())
    with Work() as work:
        add(1)

    assert store.queue_counts()[0][1] == 251
    assert work.python_calls < 150


def test_restore_frees_the_old_keys_in_slices():
    sessions, store = replica(KeyValue)
    empty = list(sessions.snapshot())
    for number in range(30_000):
        store.apply(put(b"%d" % number, b"value"))
    restore = partial(MachineGuard("n1", store, sessions).restore, empty)

    blocks = [sys.getallocatedblocks() for _ in slices.steps(restore, lambda: lambda: True)]

    assert sum(before - after > 1000 for before, after in pairwise(blocks)) >= 10


def test_sorted_set_always_knows_its_least_item(monkeypatch):
    monkeypatch.setattr(kv_sorted, "_BLOCK", 2)
    chance = random.Random(1)
    items = kv_sorted.SortedSet()
    expected = set()
    for step in range(5000):
        item = chance.randrange(20)
        adds = chance.random() < (0.8 if step // 200 % 2 else 0.05)
        for each in (items, expected):
            (each.add if adds else each.discard)(item)
        assert items.least == min(expected, default=None)
