from operator import length_hint

import gevent
import pytest

from quorate.actors.runtime.gevent_actor import GeventActor
from quorate.actors.storage.memory import STEP_BYTES, MemoryStorage
from quorate.raft.driver.actor import ChunkRead, DownloadChecked, Persisted, SnapshotSaved
from quorate.raft.driver.snapshot_schedule import SnapshotAborted
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.membership import Configuration
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Write
from quorate.raft.snapshot import ChunkRequest, Download, Snapshot
from quorate.raft.storage.fingerprint import EMPTY, extended
from tests.support.waiting import until


class Mailbox(GeventActor):
    def __init__(self):
        super().__init__()
        self.received = []

    @property
    def persisted(self):
        return [message.number for message in self.received if isinstance(message, Persisted)]

    @property
    def saved(self):
        return [message.snapshot.index for message in self.received if isinstance(message, SnapshotSaved)]

    @property
    def read(self):
        return [(message.data, message.last) for message in self.received if isinstance(message, ChunkRead)]

    @property
    def checked(self):
        return [(message.snapshot, message.fits) for message in self.received if isinstance(message, DownloadChecked)]

    def on_receive(self, message):
        self.received.append(message)


@pytest.fixture
def mailbox():
    actor = Mailbox.spawn()
    yield actor
    actor.crash()


def entry(index, term):
    return Entry(index, term, COMMAND, b"command %d" % index)


def stored(storage):
    restored = storage.load()
    return restored.term, restored.vote, [(held.index, held.term) for held in restored.entries]


def snapshot(index, term=1):
    return Snapshot(index, term, 0, Configuration(("n1", "n2")))


def chunk(snapshot, offset, data, last=False, whole=None):
    """A piece of a content; it is all of it unless told otherwise."""
    return SnapshotChunk("n2", 3, snapshot, extended(EMPTY, whole or data), offset, data, last)


def ask(snapshot, offset, limit):
    return ChunkRequest("n2", 3, snapshot, offset, limit)


@pytest.fixture
def storage(mailbox):
    """Open, and holding entries 1 to 5 of term 1."""
    storage = MemoryStorage()
    storage.open(mailbox.actor_ref)
    storage.write(Write(1, 1, None, tuple(entry(index, 1) for index in range(1, 6))))
    settle()
    return storage


def log(storage):
    restored = storage.load()
    return restored.base, [held.index for held in restored.entries]


def settle():
    for _ in range(5):
        gevent.sleep(0)


def test_a_new_storage_is_empty():
    assert stored(MemoryStorage()) == (0, None, [])


def test_write_is_durable_and_reported_on_the_next_loop_iteration(mailbox):
    storage = MemoryStorage()
    storage.open(mailbox.actor_ref)

    storage.write(Write(1, 3, "n2", (entry(1, 3), entry(2, 3))))
    storage.write(Write(2, None, None, (entry(3, 3),)))

    assert stored(storage) == (0, None, [])
    settle()
    assert stored(storage) == (3, "n2", [(1, 3), (2, 3), (3, 3)])
    assert mailbox.persisted == [1, 2]


def test_entries_replace_the_stored_suffix(mailbox):
    storage = MemoryStorage()
    storage.open(mailbox.actor_ref)
    storage.write(Write(1, 1, None, (entry(1, 1), entry(2, 1), entry(3, 1))))

    storage.write(Write(2, 2, "n1", (entry(2, 2),)))

    settle()
    assert stored(storage) == (2, "n1", [(1, 1), (2, 2)])


def test_crash_loses_only_in_flight_writes(mailbox):
    storage = MemoryStorage()
    storage.open(mailbox.actor_ref)
    storage.write(Write(1, 1, None, (entry(1, 1),)))
    settle()
    storage.write(Write(2, 2, None, (entry(2, 2),)))

    storage.close()
    storage.close()
    settle()

    assert stored(storage) == (1, None, [(1, 1)])
    assert mailbox.persisted == [1]


def test_storage_is_reusable_after_an_actor_restart(mailbox):
    storage = MemoryStorage()
    storage.open(mailbox.actor_ref)
    storage.close()
    successor = Mailbox.spawn()
    storage.open(successor.actor_ref)

    storage.write(Write(1, 1, None, ()))

    settle()
    assert (mailbox.persisted, successor.persisted) == ([], [1])
    successor.crash()


# The beginning of the log is cut off


def test_write_compacts_the_log_at_the_given_index(storage):
    storage.write(Write(2, None, None, (entry(6, 1),), base=(3, 1)))
    settle()
    assert log(storage) == ((3, 1), [4, 5, 6])

    storage.write(Write(3, None, None, (entry(5, 1),), base=(3, 1)))
    settle()
    assert log(storage) == ((3, 1), [4, 5])

    storage.write(Write(4, None, None, (), base=(5, 1)))
    settle()
    assert log(storage) == ((5, 1), [])


@pytest.mark.parametrize("base", [(3, 2), (9, 1)], ids=["another entry there", "nothing there"])
def test_compaction_at_a_missing_entry_discards_the_whole_log(storage, base):
    storage.write(Write(2, None, None, (), base=base))

    settle()

    assert log(storage) == (base, [])


# Snapshots


def test_snapshot_is_saved_and_reported_on_the_next_loop_iteration(storage, mailbox):
    storage.save_snapshot(snapshot(3), (piece for piece in (b"abc", b"de")))
    assert (storage.load().snapshot, mailbox.saved) == (None, [])

    settle()

    assert (storage.load().snapshot, mailbox.saved) == (snapshot(3), [3])
    assert b"".join(storage.read_snapshot(snapshot(3))) == b"abcde"
    assert log(storage) == ((0, 0), [1, 2, 3, 4, 5])


def test_the_last_two_snapshots_are_kept(storage):
    for index in (1, 2, 3):
        storage.save_snapshot(snapshot(index), [b"%d" % index])
    settle()

    assert storage.load().snapshot == snapshot(3)
    assert [list(storage.read_snapshot(snapshot(index))) for index in (1, 2, 3)] == [[], [b"2"], [b"3"]]


def test_a_crash_loses_the_snapshot_being_saved(storage, mailbox):
    storage.save_snapshot(snapshot(3), [b"abc"])

    storage.close()
    settle()

    assert (storage.load().snapshot, mailbox.saved) == (None, [])


@pytest.mark.contract("N8")
def test_snapshot_is_not_saved_if_serialization_raises(storage, mailbox):
    storage.save_snapshot(snapshot(3), [b"abc"])
    storage.save_snapshot(snapshot(4), (b"%d" % (1 // number) for number in (1, 0)))

    settle()

    assert (storage.load().snapshot, mailbox.saved) == (snapshot(3), [3])
    failed = [message.error for message in mailbox.received if isinstance(message, SnapshotAborted)]
    assert [type(error) for error in failed] == [ZeroDivisionError]


def test_chunks_are_read_on_the_next_loop_iteration(storage, mailbox):
    storage.save_snapshot(snapshot(3), [b"abcde"])
    settle()

    storage.read_chunk(ask(snapshot(3), 0, 3))
    storage.read_chunk(ask(snapshot(3), 3, 3))
    storage.read_chunk(ask(snapshot(3), 0, 5))
    storage.read_chunk(ask(snapshot(2), 0, 3))
    assert mailbox.read == []

    settle()
    assert mailbox.read == [(b"abc", False), (b"de", True), (b"abcde", True), (None, False)]


def test_empty_snapshot_is_read_as_one_chunk(storage, mailbox):
    storage.save_snapshot(snapshot(3), ())
    storage.read_chunk(ask(snapshot(3), 0, 3))

    settle()

    assert mailbox.read == [(b"", True)]


def test_write_replaces_the_log_with_the_downloaded_snapshot(storage):
    storage.receive_chunk(chunk(snapshot(7, 2), 0, b"of another"))
    storage.receive_chunk(chunk(snapshot(9, 2), 0, b"abc", whole=b"abcde"))
    storage.receive_chunk(chunk(snapshot(9, 2), 3, b"de", last=True, whole=b"abcde"))
    assert storage.load().snapshot is None

    storage.write(Write(2, 2, None, (), base=(0, 0), install=snapshot(9, 2)))
    settle()

    assert log(storage) == ((9, 2), [])
    assert storage.load().snapshot == snapshot(9, 2)
    assert b"".join(storage.read_snapshot(snapshot(9, 2))) == b"abcde"


def test_late_save_of_an_older_snapshot_keeps_the_installed_snapshot(storage, mailbox):
    storage.receive_chunk(chunk(snapshot(9, 2), 0, b"abc", last=True))
    storage.write(Write(2, 2, None, (), install=snapshot(9, 2)))
    storage.save_snapshot(snapshot(4), [b"older"])

    settle()

    assert (storage.load().snapshot, mailbox.saved) == (snapshot(9, 2), [4])


@pytest.mark.contract("N2")
def test_partial_snapshot_download_survives_a_restart(storage):
    storage.receive_chunk(chunk(snapshot(9, 2), 0, b"abc", whole=b"abcde"))
    storage.close()

    assert storage.load().download == Download(snapshot(9, 2), extended(EMPTY, b"abcde"), 3)

    storage.receive_chunk(chunk(snapshot(9, 2), 3, b"de", last=True, whole=b"abcde"))
    storage.write(Write(2, 2, None, (), install=snapshot(9, 2)))
    settle()
    assert b"".join(storage.read_snapshot(snapshot(9, 2))) == b"abcde"
    assert storage.load().download is None


@pytest.mark.contract("N2")
def test_corrupt_download_is_dropped(storage, mailbox):
    storage.receive_chunk(chunk(snapshot(9, 2), 0, b"abc", whole=b"abcde"))
    storage.receive_chunk(chunk(snapshot(9, 2), 3, b"ed", last=True, whole=b"abcde"))
    settle()
    storage.receive_chunk(chunk(snapshot(9, 2), 0, b"abcde", last=True))
    settle()

    assert mailbox.checked == [(snapshot(9, 2), False), (snapshot(9, 2), True)]


@pytest.mark.contract("N2")
def test_newer_local_snapshot_supersedes_a_download(storage):
    storage.receive_chunk(chunk(snapshot(9, 2), 0, b"abc", whole=b"abcde"))
    storage.save_snapshot(snapshot(9, 2), [b"its own"])
    settle()

    assert storage.load().download is None


def test_snapshot_fingerprint_depends_only_on_the_bytes(storage, mailbox):
    storage.save_snapshot(snapshot(3), [b"ab", b"", b"cde"])
    storage.read_chunk(ask(snapshot(3), 0, 2))
    settle()

    assert [read.fingerprint for read in mailbox.received if isinstance(read, ChunkRead)] == [extended(EMPTY, b"abcde")]


@pytest.mark.contract("M6")
def test_each_storage_generates_and_keeps_a_unique_incarnation(storage):
    drawn = [MemoryStorage().load().incarnation for _ in range(100)]

    assert len(set(drawn)) == 100
    assert all(0 < incarnation < 2**64 for incarnation in drawn)
    assert max(drawn) > 2**56
    assert storage.load().incarnation == storage.load().incarnation == storage.incarnation


@pytest.mark.contract("N11")
def test_large_snapshot_is_read_in_steps(storage, mailbox):
    parts = [bytes([number]) * STEP_BYTES for number in range(3)]
    unread = iter(parts)
    storage.save_snapshot(snapshot(3), unread)
    assert length_hint(unread) == 2

    until(lambda: mailbox.saved)
    assert b"".join(storage.read_snapshot(snapshot(3))) == b"".join(parts)
