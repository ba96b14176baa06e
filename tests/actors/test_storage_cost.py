"""What a data directory costs: system calls per batch, and function calls per entry."""

import os

import gevent
import pytest
from gevent.event import Event

from quorate.actors.storage.batches import MAX_BATCHES
from quorate.actors.storage.directory import DirectoryStorage
from quorate.raft.driver.actor import Persisted, SpaceLeft
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.ready import Write
from quorate.raft.storage.segment import BATCH_BYTES, RECORD_BYTES
from quorate.system import files
from tests.support.work import Work

pytestmark = pytest.mark.real_time

BATCHES = 100
ENTRIES = 64  # in a batch
ENTRY_BYTES = 128
BYTES = BATCH_BYTES + ENTRIES * (RECORD_BYTES + ENTRY_BYTES)
RESERVED_BYTES = 1 << 26
OVERHEAD = 20  # writes and syncs to create the directory, store the term and shut down


class Mailbox:
    """Counts durable writes."""

    def __init__(self) -> None:
        self.persisted = 0
        self._rings = Event()

    def tell(self, report: object) -> None:
        if isinstance(report, SpaceLeft):
            return
        assert isinstance(report, Persisted), report
        self.persisted += 1
        self._rings.set()

    def wait_for(self, count: int) -> None:
        """Wait until this many writes are durable."""
        while self.persisted < count:
            self._rings.clear()
            self._rings.wait()


def write_and_reload(folder):
    storage = DirectoryStorage(folder / "stored", "n1", segment_bytes=RESERVED_BYTES)
    storage.load()
    mailbox = Mailbox()
    storage.open(mailbox)
    storage.write(Write(1, 1, "n1", ()))
    mailbox.wait_for(1)
    data = os.urandom(ENTRY_BYTES)
    for number in range(BATCHES):
        first = number * ENTRIES + 1
        entries = tuple([Entry(first + place, 1, COMMAND, data, first) for place in range(ENTRIES)])
        storage.write(Write(number + 2, None, None, entries))
        gevent.sleep(0)  # yield like an actor does, so that each batch is written separately
        mailbox.wait_for(number + 2 - MAX_BATCHES)
    mailbox.wait_for(BATCHES + 1)
    storage.close()
    restored = storage.load()
    storage.release()
    assert len(restored.entries) == BATCHES * ENTRIES


def test_batch_costs_one_write_and_one_sync(monkeypatch, tmp_path):
    syncs, writes = [], []
    write = files.write_at
    monkeypatch.setattr(files, "sync", syncs.append)
    monkeypatch.setattr(files, "reserve", os.ftruncate)  # some systems reserve space by writing zeros
    monkeypatch.setattr(files, "write_at", lambda file, data, at: writes.append(len(data)) or write(file, data, at))

    write_and_reload(tmp_path)

    assert 0 < len(syncs) <= BATCHES + OVERHEAD
    assert 0 < len(writes) <= BATCHES + OVERHEAD
    assert 0.95 < sum(writes) / (BATCHES * BYTES) < 2.1, "once, and once more by the restart, which is not clean"


def test_storing_and_reading_an_entry_takes_few_function_calls(tmp_path):
    with Work() as both:
        write_and_reload(tmp_path)
    storage = DirectoryStorage(tmp_path / "stored", "n1", segment_bytes=RESERVED_BYTES)
    with Work() as reading:
        entries = len(storage.load().entries)
    storage.release()

    assert entries == BATCHES * ENTRIES
    assert reading.calls / entries < 32, "it takes 16"
    assert (both.calls - reading.calls) / entries < 36, "it takes 18, outside the disk's thread"
