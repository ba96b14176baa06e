"""Directory storage in isolation: what it reports, and how it handles disk failures."""

import errno
import os
import time

import gevent
import pytest

from quorate import LocalCluster, OutcomeUnknown
from quorate.actors.storage import batches, transfers
from quorate.actors.storage.directory import DirectoryStorage
from quorate.actors.storage.policy import ALWAYS, NEVER
from quorate.raft.driver.actor import DownloadChecked, Persisted, SpaceLeft, StorageBroke
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.membership import Configuration
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import WrongOwner
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.raft.storage.snapshots import PIECE_BYTES
from quorate.system import files
from tests.support.leaks import open_descriptors
from tests.support.waiting import until

pytestmark = pytest.mark.real_time  # its disks take their time in threads


class Mailbox:
    def __init__(self):
        self.received = []
        self.room = []

    def tell(self, message):
        (self.room if isinstance(message, SpaceLeft) else self.received).append(message)

    @property
    def checked(self):
        return [message.fits for message in self.received if isinstance(message, DownloadChecked)]

    @property
    def persisted(self):
        return [message.number for message in self.received if isinstance(message, Persisted)]


@pytest.fixture
def storage(tmp_path):
    storage = DirectoryStorage(tmp_path / "data", "n1", segment_bytes=20_000)
    storage.load()
    mailbox = Mailbox()
    storage.open(mailbox)
    yield storage, mailbox
    storage.release()


def append(number, first, count=3):
    entries = tuple(Entry(index, 1, COMMAND, b"x" * 50, 0) for index in range(first, first + count))
    return Write(number, 1 if number == 1 else None, None, entries)


@pytest.mark.contract("M6")
@pytest.mark.parametrize("policy", [ALWAYS, NEVER], ids=lambda policy: policy.text)
def test_another_nodes_directory_is_left_untouched(storage, policy):
    storage, mailbox = storage
    storage.write(append(1, 1))
    until(lambda: mailbox.persisted == [1])
    storage.release()
    before = {file.name: file.read_bytes() for file in storage.directory.iterdir()}
    other = DirectoryStorage(storage.directory, "n2", policy=policy)

    with pytest.raises(WrongOwner):
        other.load()
    other.release()
    assert {file.name: file.read_bytes() for file in storage.directory.iterdir()} == before


@pytest.mark.contract("R9")
def test_write_completions_are_reported_once_each_and_in_order(storage):
    storage, mailbox = storage
    for number in range(1, 51):
        storage.write(append(number, 3 * number - 2))
        if number % 7 == 0:
            gevent.sleep(0)
    assert mailbox.persisted == []
    until(lambda: len(mailbox.persisted) == 50)

    assert mailbox.persisted == list(range(1, 51))
    storage.close()
    assert [entry.index for entry in storage.load().entries] == list(range(1, 151))


def test_queued_writes_share_one_sync(storage, monkeypatch):
    storage, mailbox = storage
    storage.write(append(1, 1))
    until(lambda: mailbox.persisted == [1])
    syncs = []
    sync = files.sync
    monkeypatch.setattr(files, "sync", lambda file: syncs.append(file) or sync(file))
    for number in range(2, 42):
        storage.write(append(number, 3 * number - 2))
    until(lambda: len(mailbox.persisted) == 41)

    assert len(syncs) == 2  # the first one begins at once, and all that come meanwhile share the next


@pytest.mark.contract("D1")
def test_idle_node_records_its_durable_index(storage, monkeypatch):
    monkeypatch.setattr(batches, "IDLE_US", 50_000)
    storage, mailbox = storage
    storage.write(append(1, 1))
    until(lambda: mailbox.persisted == [1])
    assert storage.store.wants_mark
    end = storage.store._log.position
    until(lambda: not storage.store.wants_mark)

    until(lambda: storage.store._log.synced > end)
    marked = storage.store._log.position
    gevent.sleep(0.2)
    assert storage.store._log.position == marked, "once is enough"


@pytest.mark.parametrize("error", [errno.EIO, errno.ENOSPC])
def test_storage_neither_writes_nor_reports_after_a_failure(storage, error, monkeypatch):
    storage, mailbox = storage
    storage.write(append(1, 1))
    until(lambda: mailbox.persisted == [1])
    failed = []

    def fail(file):
        failed.append(file)
        raise OSError(error, os.strerror(error))

    monkeypatch.setattr(files, "sync", fail)
    storage.write(append(2, 4))
    gevent.sleep(0)
    storage.write(append(3, 7))
    gevent.sleep(0)
    until(lambda: len(mailbox.received) > 1)
    gevent.sleep(0.05)

    (broke,) = mailbox.received[1:]
    assert isinstance(broke, StorageBroke)
    assert os.strerror(error) in broke.reason
    assert len(failed) == 1, "what has failed is never tried again"


def test_disk_failure_stops_the_node_and_reports_the_cause(tmp_path, monkeypatch, logged):
    with LocalCluster(1, directory=tmp_path) as cluster:
        cluster.put("key", "value")

        def fail(file):
            raise OSError(errno.EIO, os.strerror(errno.EIO))

        monkeypatch.setattr(files, "sync", fail)
        with pytest.raises(OutcomeUnknown):
            cluster.put("key", "other")
        until(lambda: not cluster.status()[0].running)
        assert "the disk failed: Input/output error" in str(cluster.status()[0].failure)
        monkeypatch.undo()
        cluster.restart(0)
        assert cluster.get("key") in (b"value", b"other")


NINE = Snapshot(9, 1, 0, Configuration(("n1", "n2")))
CONTENT = bytes(range(256)) * 1000


def chunk(offset, end, content=CONTENT, snapshot=NINE):
    last = end == len(CONTENT)
    return SnapshotChunk("n2", 1, snapshot, extended(EMPTY, CONTENT), offset, content[offset:end], last)


@pytest.mark.contract("N2")
def test_partial_snapshot_download_survives_a_restart(storage):
    storage, mailbox = storage
    storage.receive_chunk(chunk(0, 1000))
    storage.receive_chunk(chunk(1000, 200_000))
    storage.release()

    download = storage.load().download
    assert (download.snapshot, download.fingerprint) == (NINE, extended(EMPTY, CONTENT))
    assert download.size_bytes == 3 * PIECE_BYTES
    storage.open(mailbox)
    storage.receive_chunk(chunk(download.size_bytes, len(CONTENT)))
    until(lambda: mailbox.checked == [True])
    storage.write(Write(1, 1, None, (), install=NINE))
    until(lambda: mailbox.persisted == [1])
    assert b"".join(storage.read_snapshot(NINE)) == CONTENT

    # A witness reads nothing of it, and a node that goes down may not have begun.
    before = open_descriptors()
    storage.read_snapshot(NINE)
    assert open_descriptors() <= before, "what is not read stays open"


@pytest.mark.contract("N2")
def test_corrupt_part_of_a_download_is_fetched_again(storage):
    storage, mailbox = storage
    storage.receive_chunk(chunk(0, 200_000))
    storage.release()
    (part,) = storage.directory.glob("*.part")
    content = bytearray(part.read_bytes())
    content[2 * PIECE_BYTES] ^= 1
    part.write_bytes(content)

    assert storage.load().download.size_bytes == PIECE_BYTES


@pytest.mark.contract("N8")
def test_failed_snapshot_write_leaves_storage_unchanged(storage):
    storage, mailbox = storage
    storage.write(append(1, 1, count=9))
    storage.save_snapshot(NINE, [b"its own"])
    until(lambda: len(mailbox.received) == 2)

    later = Snapshot(12, 1, 0, NINE.configuration)
    storage.save_snapshot(later, (b"x" * (100_000 // number) for number in (2, 1, 0)))
    until(lambda: len(mailbox.received) == 3)
    assert type(mailbox.received[2].error) is ZeroDivisionError
    assert list(storage.directory.glob("*.part")) == []

    storage.write(append(2, 10))
    storage.save_snapshot(later, [b"the next"])
    until(lambda: len(mailbox.received) == 5)
    storage.release()
    assert storage.load().snapshot == later


@pytest.mark.contract("N11")
def test_loop_runs_while_a_snapshot_yields_nothing_to_write(storage):
    def content():
        other_work = gevent.spawn(lambda: None)
        for _ in range(100):
            if other_work.dead:
                yield b"the loop has run"
                return
            time.sleep(0.001)
            yield b""

    storage, mailbox = storage
    storage.write(append(1, 1, count=9))
    storage.save_snapshot(NINE, content())
    until(lambda: len(mailbox.received) == 2)

    assert b"".join(storage.read_snapshot(NINE)) == b"the loop has run"


@pytest.mark.contract("N10")
def test_log_writes_proceed_while_a_large_snapshot_syncs(storage, monkeypatch):
    storage, mailbox = storage
    monkeypatch.setattr(transfers, "SYNC_BYTES", 300_000)
    unsynced = [0]
    disk = storage._disk
    write, sync = disk.write, disk.sync

    def counted(name, offset, data):
        write(name, offset, data)
        unsynced[-1] += len(data)

    def counting_anew(name):
        sync(name)
        unsynced.append(0)

    monkeypatch.setattr(disk, "write", counted)
    monkeypatch.setattr(disk, "sync", counting_anew)
    storage.save_snapshot(NINE, [b"x" * 10_000] * 200)
    until(lambda: mailbox.received)

    assert sum(unsynced) > 2_000_000
    assert max(unsynced) < 400_000


@pytest.mark.contract("N2", "A1")
def test_unresumable_download_is_deleted_at_startup(storage):
    storage, mailbox = storage
    storage.save_snapshot(NINE, [b"its own"])
    until(lambda: mailbox.received)
    storage.receive_chunk(chunk(0, 100_000, snapshot=Snapshot(20, 1, 0, NINE.configuration)))
    storage.release()
    (part,) = storage.directory.glob("*.part")
    for name in ("saved.part", part.name.replace("20-", "08-"), part.name.replace("20-", "30-"), "x.part"):
        (storage.directory / name).write_bytes(part.read_bytes())
    newer = bytearray(part.read_bytes())
    newer[8] = 2
    (storage.directory / part.name.replace("20-", "40-")).write_bytes(newer)

    assert storage.load().download.snapshot.index == 20
    assert sorted(storage.directory.glob("*.part")) == [part, storage.directory / "x.part"]  # the last is no member's


@pytest.mark.contract("N2")
def test_corrupt_download_is_dropped(storage):
    storage, mailbox = storage
    storage.receive_chunk(chunk(0, 100_000, content=CONTENT[::-1]))
    storage.receive_chunk(chunk(100_000, len(CONTENT)))

    assert until(lambda: mailbox.checked) == [False]
    assert list(storage.directory.glob("*.part")) == []
    assert storage.load().download is None


@pytest.mark.contract("D1")
def test_dropped_torn_tail_is_logged_with_its_location(storage, logged):
    storage, mailbox = storage
    storage.write(append(1, 1))
    until(lambda: mailbox.persisted == [1])
    _, end = storage.store._log.position
    storage.release()
    (segment,) = storage.directory.glob("*.wal")
    content = bytearray(segment.read_bytes())
    content[end : end + 1500] = b"torn " * 300
    segment.write_bytes(content)

    storage.load()

    assert logged == [
        "WARNING node n1: dropped an unfinished write, left by a crash, from the end of the log: "
        f"1,500 bytes at offset {end:,} of {segment}\n"
    ]
    logged.clear()
    storage.release()
    storage.load()
    assert logged == [], "it is dropped once"


@pytest.mark.contract("D1")
def test_skipped_damaged_snapshot_is_logged_with_its_location(storage, logged):
    storage, mailbox = storage
    storage.write(append(1, 1, count=9))
    for index in (4, 9):
        storage.save_snapshot(Snapshot(index, 1, 0, NINE.configuration), [b"state"])
        until(lambda: mailbox.received[-1:] and getattr(mailbox.received[-1], "snapshot", None))
        mailbox.received.clear()
    storage.release()
    newest = sorted(storage.directory.glob("*.snap"))[-1]
    newest.write_bytes(newest.read_bytes()[:-1] + b"?")

    assert storage.load().snapshot.index == 4
    (line,) = logged
    assert line.startswith(f"ERROR node n1: {newest} is damaged at offset ")
    assert line.endswith("using an older snapshot or the log instead\n")
