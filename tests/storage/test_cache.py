"""Data in the page cache may not be on disk, so after a crash a member relies only on what it has rewritten."""

import copy
import errno

import pytest

from quorate.raft.entries import NOOP, Entry
from quorate.raft.membership import Configuration
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.disk import DELETE, RENAME, SYNC, SYNC_DIRECTORY, WRITE, perform
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.raft.storage.log import SPARE
from quorate.raft.storage.segment import BATCH_BYTES, HEADER_BYTES, RECORD_BYTES, file_name, read_header
from quorate.raft.storage.store import Store, create
from quorate.transport_sim.world.faulty_disk import FaultyDisk
from quorate.transport_sim.world.rng import RandomSource
from tests.storage.life import IDENTITY, SEGMENT_BYTES, Life, finish_download, seen, view

STEPS = 250


class StopsError(Exception):
    """The process ends, or its disk has failed."""


def entry(index, size=0):
    return Entry(index, 1, NOOP, bytes(size))


def created(segment_bytes=SEGMENT_BYTES):
    """A new data directory, and its storage."""
    disk = FaultyDisk()
    create(disk, IDENTITY, segment_bytes)
    return disk, Store(disk, segment_bytes)


def acknowledge(disk, store, size=0):
    """Store one more entry, durably; return what a start must find from now on."""
    restored = store.restored
    last = restored.entries[-1].index if restored.entries else restored.base[0]
    added = Entry(last + 1, restored.term or 1, NOOP, bytes(size))
    operations, position = store.write([Write(1, restored.term or 1, restored.vote, (added,))])
    perform(disk, operations)
    store.synced(position)
    return (*restored.entries, added)


def reserve(disk, store):
    """Have the space of the next segment reserved, durably."""
    wanted = store.reserve()
    perform(disk, wanted)
    store.reserved(wanted)
    disk.sync_directory()


def stop_at(disk, number, rng):
    """Let the process stop at an operation from now on: a sync fails, and anything else is not done any more."""

    def count(operation):
        nonlocal number
        number -= 1
        if number <= 0:
            if operation[0] == SYNC:
                disk.fail_to_sync(operation[1], rng)
            raise StopsError

    disk.before = count


@pytest.mark.contract("D1", "D2", "D3", "N2")
@pytest.mark.long
def test_reboot_keeps_writes_acknowledged_after_a_process_crash():
    disk = FaultyDisk()
    life = Life(3, disk)
    stops = continued = 0

    def stop(operation):
        nonlocal stops, continued
        stops += 1
        rng = RandomSource(stops)
        after = copy.deepcopy(disk)
        after.before = lambda operation: None
        if operation[0] == SYNC:
            after.fail_to_sync(operation[1], rng)
        while rng.happens(0.5):  # the next start fails, too
            stop_at(after, rng.between(1, 12), rng)
            with pytest.raises(StopsError):
                Store(after, SEGMENT_BYTES)
                raise StopsError
            after.before = lambda operation: None

        store = Store(after, SEGMENT_BYTES)
        assert view(store) in [seen(stored) for stored in life.possible], f"stop {stops} at {operation[:3]}"
        expected = acknowledge(after, store, rng.pick((0, SEGMENT_BYTES)))
        after.crash(rng, rng.pick((0.0, 1.0)))  # a clean reboot writes all that is still to be written

        again = Store(after, SEGMENT_BYTES)
        assert again.restored.entries == expected, f"stop {stops} at {operation[:3]}"
        continued += finish_download(again, after, life.script) > 0

    disk.before = stop
    for _ in range(STEPS):
        life.step()
    assert stops > 900
    assert continued > 50


@pytest.mark.contract("D1", "D3")
def test_segment_can_be_recreated_after_a_crash_loses_its_directory_entry():
    disk, store = created()
    reserve(disk, store)

    # The name of the second segment is not durable yet when the power fails; the header in the file is.
    acknowledge(disk, store, 5_059)
    operations = store.mark()[0]  # in one block with the end of the entry, so that it stays where it is
    operations += store.write([Write(2, None, None, (entry(2, 2_000),))])[0]
    begin = operations.index((RENAME, SPARE, file_name(2)))
    perform(disk, operations[: operations.index((SYNC_DIRECTORY,), begin)])
    disk.crash(RandomSource(1), 0.0)
    assert SPARE in disk.names()
    assert file_name(2) not in disk.names()

    store = Store(disk, SEGMENT_BYTES)  # its mark makes the first segment longer than the header in the spare one says
    operations, _ = store.write([Write(1, None, None, (entry(2, 2_000),))])
    assert operations[1] == (RENAME, SPARE, file_name(2))
    perform(disk, operations[:2])
    disk.crash(RandomSource(1), 1.0)

    store = Store(disk, SEGMENT_BYTES)
    assert (DELETE, file_name(2)) in store.recovered.repairs
    assert [found.index for found in store.restored.entries] == [1]
    assert acknowledge(disk, store, 2_000) == Store(disk, SEGMENT_BYTES).restored.entries


@pytest.mark.contract("D1")
def test_torn_tail_zeroed_only_in_the_cache_does_not_reappear():
    disk, store = created()
    acknowledge(disk, store)
    _, (_, begin) = store.write([])
    for index in (2, 3, 4):
        perform(disk, store.write([Write(index, None, None, (entry(index),))], sync=False)[0])
    disk.crash(RandomSource(1), 1.0)
    disk.flip(file_name(1), begin, 1)  # the disk has kept the last two batches, and half of the one before them

    disk.capacity = disk.used  # there is no space for a new file
    fail_to_write(disk, file_name(1))
    store = Store(disk, SEGMENT_BYTES)
    assert store.recovered.torn_tail is None
    # With the mark of the start this is as long as the first two of them, and its last record is the same.
    perform(disk, store.write([Write(1, None, None, (entry(2), entry(3)))])[0])

    disk.crash(RandomSource(1), 0.0)
    assert Store(disk, SEGMENT_BYTES).recovered.last == 3


@pytest.mark.contract("D1", "N2")
def test_snapshot_with_an_unsynced_first_part_is_complete_after_reboot():
    snapshot = Snapshot(9, 1, 1, Configuration(("a",)))
    content = bytes(range(251)) * 1_000
    half = len(content) // 2

    def chunk(begin, end):
        fingerprint = extended(EMPTY, content)
        return SnapshotChunk("b", 1, snapshot, fingerprint, begin, content[begin:end], end == len(content))

    disk, store = created()
    perform(disk, store.receive_chunk(chunk(0, half)))
    disk.fail_to_sync(store.received.part, RandomSource(2))

    store = Store(disk, SEGMENT_BYTES)
    begin = store.restored.download.size_bytes
    assert 0 < begin <= half
    perform(disk, store.receive_chunk(chunk(begin, len(content))))
    assert store.check_received() == (True, [])
    perform(disk, store.write([Write(1, 1, None, (), install=snapshot)])[0])

    disk.crash(RandomSource(1), 1.0)
    again = Store(disk, SEGMENT_BYTES)
    assert b"".join(again.find_snapshot(snapshot).pieces()) == content


def show_only(disk, writes):
    """Let a sync fail that was to make writes durable; all others were synced."""
    for _, name, offset, data in writes:
        before = disk._file(name).durable[offset : offset + len(data)]
        disk.sync(name)
        disk._file(name).durable[offset : offset + len(data)] = before


def fail_to_write(disk, name):
    """Start, and let the sync fail that was to make durable what the start has written to a file."""
    writes = []

    def fail(operation):
        if operation[:2] == (WRITE, name):
            writes.append(operation)
        elif operation == (SYNC, name):
            disk.before = lambda operation: None
            show_only(disk, writes)
            raise StopsError

    disk.before = fail
    with pytest.raises(StopsError):
        Store(disk, SEGMENT_BYTES)
    assert writes


def bytes_written(disk):
    """Return how many bytes a start writes."""
    written = 0

    def note(operation):
        nonlocal written
        written += len(operation[3]) if operation[0] == WRITE else 0

    disk.before = note
    Store(disk, SEGMENT_BYTES)
    disk.before = lambda operation: None
    return written


@pytest.mark.contract("D1")
def test_startup_rewrites_no_data_after_a_clean_shutdown():
    disk = FaultyDisk()
    life = Life(5, disk)
    downloads = 0
    for _ in range(60):
        life.step()
        downloads += life.store.received is not None
        stopped = copy.deepcopy(disk)
        store = Store(stopped, SEGMENT_BYTES)
        perform(stopped, store.close())
        assert bytes_written(stopped) <= HEADER_BYTES + BATCH_BYTES, "the mark of the start, perhaps in a new segment"
        stopped.crash(RandomSource(1), 0.0)
        assert view(Store(stopped, SEGMENT_BYTES)) == view(store)
    assert downloads > 3


@pytest.mark.contract("D1")
def test_new_write_invalidates_the_clean_shutdown_marker():
    disk, store = created()
    perform(disk, store.close())
    store = Store(disk, SEGMENT_BYTES)
    perform(disk, store.write([Write(1, 1, None, (entry(1),))])[0])
    assert bytes_written(disk) > HEADER_BYTES + BATCH_BYTES + RECORD_BYTES


@pytest.mark.contract("D1")
def test_only_the_log_tail_is_rewritten_after_a_crash():
    disk, store = created(1 << 20)
    for index in range(1, 51):
        operations, position = store.write([Write(index, 1, None, (entry(index, 5_000),))])
        perform(disk, operations)
        store.synced(position)
    assert 5_000 < bytes_written(disk) < 12_000


@pytest.mark.contract("D1", "D2")
def test_startup_fails_if_the_directory_sync_fails_on_a_full_disk():
    disk, store = created(1 << 20)
    for index in range(1, 51):
        operations, position = store.write([Write(index, 1, None, (entry(index, 5_000),))])
        perform(disk, operations)
        store.synced(position)

    def refuse(operation):
        if operation[0] == SYNC_DIRECTORY and file_name(2) in disk.names():
            disk.before = lambda operation: None
            disk.capacity = disk.used  # no other file can be made, either
            raise OSError(errno.ENOSPC, "no space")

    disk.before = refuse
    with pytest.raises(OSError, match="no space"):
        Store(disk, 1 << 20)

    store = Store(disk, 1 << 20)
    assert acknowledge(disk, store) == Store(disk, 1 << 20).restored.entries, "it went on in the segment that is read"


@pytest.mark.contract("D1", "D3")
def test_spare_segment_reused_after_a_crash_has_no_stale_entries():
    disk, store = created()
    reserve(disk, store)
    acknowledge(disk, store, 2_950)
    perform(disk, store.mark()[0])  # in one block with the end of the entry, so that it stays where it is
    perform(disk, store.write([Write(2, None, None, (entry(2, 500),))], sync=False)[0])

    # The next start puts the second entry into another segment. Its name is not durable when the power fails.
    def stop(operation):
        if operation[0] == SYNC_DIRECTORY and file_name(2) in disk.names():
            raise StopsError

    disk.before = stop
    with pytest.raises(StopsError):
        Store(disk, SEGMENT_BYTES)
    disk.before = lambda operation: None
    disk.crash(RandomSource(1), 0.0)

    store = Store(disk, SEGMENT_BYTES)
    assert [found.index for found in store.restored.entries] == [1]
    reserve(disk, store)
    expected = acknowledge(disk, store, 1_000)
    operations = store.write([Write(2, None, None, (entry(3, 2_000),))])[0]
    perform(disk, operations[: operations.index((RENAME, SPARE, file_name(2))) + 1])
    assert Store(disk, SEGMENT_BYTES).restored.entries == expected


def acknowledge_each(disk, store, *entries):
    """Store entries one after the other, durably."""
    for each in entries:
        operations, position = store.write([Write(each.index, 1, None, (each,))])
        perform(disk, operations)
        store.synced(position)


def stops_before(disk, number):
    """Start, and end the process before an operation; return whether the start has come so far."""
    left = number

    def count(operation):
        nonlocal left
        left -= 1
        if not left:
            raise StopsError

    disk.before = count
    try:
        Store(disk, SEGMENT_BYTES)
    except StopsError:
        return True
    finally:
        disk.before = lambda operation: None
    return False


@pytest.mark.contract("D1", "D3")
def test_previous_segment_tail_is_zeroed_only_after_the_next_segment_is_durable():
    disk, store = created()
    expected = (entry(1, 2_000), entry(2, 500))
    acknowledge_each(disk, store, *expected)

    first = complete = 0
    is_stopped = True
    while is_stopped:
        first += 1
        once = disk.copy()
        is_stopped = stops_before(once, first)
        second = 0
        is_stopped_again = True
        while is_stopped_again:
            second += 1
            twice = once.copy()
            is_stopped_again = stops_before(twice, second)
            twice.crash(RandomSource(1), 0.0)
            if not is_stopped_again:
                header = read_header(twice.read(file_name(2), 0, HEADER_BYTES), file_name(2))
                assert not any(twice.read(file_name(1), header.previous_end, SEGMENT_BYTES))
                complete += 1
            assert Store(twice, SEGMENT_BYTES).restored.entries == expected, f"stopped at {first}, then at {second}"
    assert complete > 10


@pytest.mark.contract("D1", "D2")
def test_failed_segment_zeroing_is_retried_despite_cached_zeros():
    disk, store = created()
    acknowledge_each(disk, store, entry(1, 2_000), entry(2, 500))

    fail_to_write(disk, file_name(1))

    Store(disk, SEGMENT_BYTES)
    disk.crash(RandomSource(1), 1.0)
    header = read_header(disk.read(file_name(2), 0, HEADER_BYTES), file_name(2))
    assert not any(disk.read(file_name(1), header.previous_end, SEGMENT_BYTES))


@pytest.mark.contract("D1", "N2")
@pytest.mark.long
def test_startup_tolerates_cache_eviction_of_unsynced_data():
    disk = FaultyDisk()
    life = Life(3, disk)
    stops = continued = 0

    def stop(operation):
        nonlocal stops, continued
        if operation[0] != SYNC:
            return
        stops += 1
        after = copy.deepcopy(disk)
        after.before = lambda operation: None
        after.fail_to_sync(operation[1], RandomSource(stops))

        def forget(operation):
            after.before = lambda operation: None
            for name in after.names():
                after.drop_cache(name, 0.0)

        after.before = forget
        store = Store(after, SEGMENT_BYTES)
        expected = acknowledge(after, store)
        after.crash(RandomSource(stops), 1.0)
        again = Store(after, SEGMENT_BYTES)
        assert again.restored.entries == expected, f"stop {stops} at {operation}"
        continued += finish_download(again, after, life.script) > 0

    disk.before = stop
    for _ in range(STEPS):
        life.step()
    assert stops > 300
    assert continued > 20


@pytest.mark.contract("D1", "N2")
def test_older_versions_can_read_the_log_after_a_segment_rollover():
    disk = FaultyDisk()
    life = Life(3, disk)
    begun = 0
    for _ in range(STEPS):
        life.step()
        if life.store.received is None:
            continue
        after = disk.copy()
        done = []
        after.before = done.append
        found = Store(after, SEGMENT_BYTES).recovered
        after.before = lambda operation: None
        newest, before = found.segments[-1].name, found.segments[-2].name if len(found.segments) > 1 else ""
        named = [at for at, operation in enumerate(done) if operation[0] == RENAME and operation[2] == newest]
        if named and newest not in disk.names():
            begun += 1
            between = done[named[0] + 1 : done.index((SYNC, before), named[0])]
            assert {operation[:2] for operation in between} <= {(SYNC_DIRECTORY,), (WRITE, before)}
    assert begun > 5
