"""After a clean shutdown, the log records how far it is durable (contract D1)."""

import shutil

import gevent
import pytest

from quorate.actors.storage.directory import DirectoryStorage
from quorate.actors.storage.policy import ALWAYS, SyncPolicy
from quorate.raft.driver.actor import Persisted
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.membership import Configuration
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import DamagedStorage


class Mailbox:
    def __init__(self):
        self.received = []

    def tell(self, message):
        self.received.append(message)


def written(directory, policy, settle):
    """A directory in which the last of three entries, written just before the end, has rotted."""
    storage = DirectoryStorage(directory, "n1", policy=policy, segment_bytes=20_000)
    storage.load()
    mailbox = Mailbox()
    storage.open(mailbox)
    entries = tuple(Entry(index, 1, COMMAND, b"here it is" * 5, 0) for index in range(1, 4))
    storage.write(Write(1, 1, None, entries))
    while not any(isinstance(message, Persisted) for message in mailbox.received):
        gevent.sleep(0.001)
    storage.close()
    if settle:
        storage.settle()
    storage.release()
    segment = max(directory.glob("*.wal"))
    data = bytearray(segment.read_bytes())
    data[data.rindex(b"here it is")] ^= 1
    segment.write_bytes(data)
    return DirectoryStorage(directory, "n1", policy=policy, segment_bytes=20_000)


@pytest.mark.contract("D1")
@pytest.mark.parametrize("policy", [ALWAYS, SyncPolicy.parse("interval(60000)")], ids=lambda policy: policy.text)
def test_corruption_after_a_clean_shutdown_is_never_treated_as_a_torn_write(tmp_path, policy):
    settled = written(tmp_path / "settled", policy, True)
    with pytest.raises(DamagedStorage):
        settled.load()
    settled.release()

    # Without, nobody can tell: the limit that the contract states.
    torn = written(tmp_path / "torn", policy, False)
    assert len(torn.load().entries) < 3
    torn.release()


@pytest.mark.contract("D1")
@pytest.mark.parametrize("steps", [0, 1, 2, 100])
def test_shutdown_flush_stops_when_the_caller_stops_waiting(steps, tmp_path):
    storage = DirectoryStorage(tmp_path, "n1")
    storage.load()
    storage.open(Mailbox())
    storage.write(Write(1, 1, None, (Entry(1, 1, COMMAND, b"here it is", 0),)))
    storage.close()

    wanted = iter([True] * steps)
    storage.begin_settling(lambda: next(wanted, False))
    storage.release()

    assert len(storage.load().entries) == 1
    assert storage.store.recovered.was_closed == (steps == 100)
    storage.release()


def test_shutdown_flush_works_on_a_directory_that_was_never_loaded(tmp_path):
    storage = DirectoryStorage(tmp_path / "data", "n1")

    storage.settle()

    storage.release()
    assert not (tmp_path / "data").exists()


def test_directory_deleted_during_a_download_does_not_block_shutdown(tmp_path):
    storage = DirectoryStorage(tmp_path / "data", "n1")
    storage.load()
    storage.open(Mailbox())
    snapshot = Snapshot(9, 1, 1, Configuration(("n1",)))
    storage.receive_chunk(SnapshotChunk("n2", 1, snapshot, 7, 0, b"beginning", False))
    storage.close()
    storage._worker.join()  # else it may write while the directory is being deleted
    shutil.rmtree(tmp_path / "data")

    storage.begin_settling(lambda: True)

    storage.release()
