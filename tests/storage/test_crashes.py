"""A crash at each disk operation of a long workload loses no acknowledged write (D1, D3, D5)."""

import os

import pytest

from quorate.raft.entries import NOOP, Entry
from quorate.raft.ready import Write
from quorate.raft.storage.disk import DELETE, SYNC_DIRECTORY, perform
from quorate.raft.storage.segment import SUFFIX, file_name
from quorate.raft.storage.store import Store, create, exists
from quorate.transport_sim.world.faulty_disk import FaultyDisk
from quorate.transport_sim.world.rng import RandomSource
from tests.storage.life import IDENTITY, SEGMENT_BYTES, Life, finish_download, seen, view

SEED = int(os.environ.get("QUORATE_CRASH_SEED", "0"))
STEPS = 300
CRASHES = ((0.0, False), (0.6, False), (0.6, True), (1.0, False))  # what is kept, and whether sectors tear


def go_on(disk):
    """Open what a crash has left, write something small, and open it again: nothing old may come back."""
    store = Store(disk, SEGMENT_BYTES)
    restored = store.restored
    last = restored.entries[-1].index if restored.entries else restored.base[0]
    entry = Entry(last + 1, restored.term or 1, NOOP, b"")
    operations, position = store.write([Write(1, restored.term or 1, restored.vote, (entry,))])
    perform(disk, operations)
    store.synced(position)
    again = Store(disk, SEGMENT_BYTES).restored
    assert again.entries == (*restored.entries, entry)
    assert (again.base, again.snapshot, again.cluster) == (restored.base, restored.snapshot, restored.cluster)


def check_recovery(disk, script):
    """Open what a crash has left and continue on it. Return what was found, and how much of a download was there."""
    found = view(Store(disk, SEGMENT_BYTES))
    # Once it is opened it stays as it is, whenever the power fails next.
    disk.crash(RandomSource(0), 0.0)
    assert view(Store(disk, SEGMENT_BYTES)) == found
    go_on(disk)
    return found, finish_download(Store(disk, SEGMENT_BYTES), disk, script)


@pytest.mark.contract("D1", "D3", "D5", "N2", "N3")
@pytest.mark.long
def test_crash_at_any_operation_loses_no_acknowledged_write():
    disk = FaultyDisk()
    life = Life(SEED, disk)
    crashes = continued = 0
    recoveries = {}  # many crashes leave the same bytes

    def crash(operation):
        nonlocal crashes, continued
        for attempt, (kept, tears) in enumerate(CRASHES):
            after = disk.copy()
            after.crash(RandomSource(crashes * len(CRASHES) + attempt), kept, tears)
            crashes += 1
            files = tuple((name, after.read(name, 0, after.size(name))) for name in after.names())
            if files not in recoveries:
                recoveries[files] = check_recovery(after, life.script)
            found, downloaded = recoveries[files]
            assert found in [seen(stored) for stored in life.possible], f"crash {crashes} before {operation[:3]}"
            continued += downloaded > 0

    disk.before = crash
    for _ in range(STEPS):
        life.step()

    disk.before = lambda operation: None
    assert view(Store(disk, SEGMENT_BYTES)) == seen(life.acknowledged)
    assert crashes > 1_500
    assert continued > 100


@pytest.mark.contract("D1")
def test_batches_after_a_torn_batch_do_not_reappear_when_the_log_regrows():
    def entry(index):
        return Entry(index, 1, NOOP, b"")

    disk = FaultyDisk()
    create(disk, IDENTITY, SEGMENT_BYTES)
    store = Store(disk, SEGMENT_BYTES)
    operations, (_, begin) = store.write([Write(1, 1, None, (entry(1),))])
    perform(disk, operations)
    for index in (2, 3, 4):
        perform(disk, store.write([Write(index, None, None, (entry(index),))], sync=False)[0])
    disk.flip(file_name(1), begin, 1)  # the disk has kept the last two batches, and half of the one before them

    store = Store(disk, SEGMENT_BYTES)
    assert store.recovered.last == 1
    # With the mark of the start this is as long as the first two of them, and its last record is the same.
    perform(disk, store.write([Write(1, None, None, (entry(2), entry(3)))])[0])

    assert Store(disk, SEGMENT_BYTES).recovered.last == 3


@pytest.mark.contract("D3")
def test_directory_creation_resumed_after_a_kill_survives_power_loss():
    class KilledError(Exception):
        pass

    def kill(operation):
        nonlocal left
        left -= 1
        if not left:
            raise KilledError

    number = 0
    is_killed = True
    while is_killed:
        number += 1
        left = number
        disk = FaultyDisk()
        disk.before = kill
        try:
            create(disk, IDENTITY, SEGMENT_BYTES)
            is_killed = False
        except KilledError:
            pass
        disk.before = lambda operation: None
        if not exists(disk):
            create(disk, IDENTITY, SEGMENT_BYTES)
        store = Store(disk, SEGMENT_BYTES)
        entry = Entry(1, 1, NOOP, b"")
        perform(disk, store.write([Write(1, 1, None, (entry,))])[0])
        disk.crash(RandomSource(1), 0.0)
        assert Store(disk, SEGMENT_BYTES).restored.entries == (entry,), f"killed at operation {number}"
    assert number > 10


@pytest.mark.contract("D3")
def test_segment_deletions_are_made_durable_one_at_a_time():
    disk = FaultyDisk()
    life = Life(SEED, disk)
    done = []
    disk.before = done.append
    for _ in range(STEPS):
        life.step()
    deleted = [at for at, operation in enumerate(done) if operation[0] == DELETE and operation[1].endswith(SUFFIX)]
    assert len(deleted) > 5
    assert all(done[at + 1] == (SYNC_DIRECTORY,) for at in deleted)
