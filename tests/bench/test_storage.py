"""The I/O of a data directory compared with the bare disk; `python -m bench.storage` measures the time."""

import os

from actors.storage.directory import DirectoryStorage
from bench.storage import BYTES, ENTRIES, RESERVED_BYTES, bare, stored
from tests.support.work import Work

BATCHES = 100
OVERHEAD = 20  # writes and syncs to create the directory, store the term and shut down


def disk_work(monkeypatch, loop, folder):
    """The syncs, writes and written bytes of one of the benchmark's loops."""
    syncs, writes = [], []
    pwrite = os.pwrite
    with monkeypatch.context() as patch:
        patch.setattr(os, "fdatasync", syncs.append)
        patch.setattr(os, "pwrite", lambda file, data, offset: writes.append(len(data)) or pwrite(file, data, offset))
        loop(folder, BATCHES)
    return len(syncs), len(writes), sum(writes)


def test_batch_costs_one_write_and_one_sync(monkeypatch, tmp_path):
    assert disk_work(monkeypatch, bare, tmp_path) == (BATCHES, BATCHES, BATCHES * BYTES)

    syncs, writes, size = disk_work(monkeypatch, stored, tmp_path)

    assert 0 < syncs <= BATCHES + OVERHEAD
    assert 0 < writes <= BATCHES + OVERHEAD
    assert 0.95 < size / (BATCHES * BYTES) < 2.1, "once, and once more by the restart at the end, which is not clean"


def test_storing_and_reading_an_entry_takes_few_function_calls(tmp_path):
    with Work() as both:
        stored(tmp_path, BATCHES)
    storage = DirectoryStorage(tmp_path / "stored", "n1", segment_bytes=RESERVED_BYTES)
    with Work() as reading:
        entries = len(storage.load().entries)
    storage.release()

    assert entries == BATCHES * ENTRIES
    assert reading.calls / entries < 32, "it takes 16"
    assert (both.calls - reading.calls) / entries < 36, "it takes 18, outside the disk's thread"
