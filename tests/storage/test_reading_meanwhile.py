"""A reader of a starting member's directory either sees the whole log or is asked to retry."""

import pytest

from quorate.actors.storage.real_disk import ReadableDirectory, RealDisk
from quorate.raft.entries import NOOP, Entry
from quorate.raft.ready import Write
from quorate.raft.storage.disk import perform
from quorate.raft.storage.errors import DamagedStorage
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.recovery import recover
from quorate.raft.storage.segment import file_name
from quorate.raft.storage.store import Store, create

SEGMENT_BYTES = 40_000
ENTRIES = 15


class WatchedDirectory(ReadableDirectory):
    """A directory whose member starts before something is looked at for the n-th time."""

    def __init__(self, directory, number):
        super().__init__(directory)
        self.left = number

    def names(self):
        self._look()
        return super().names()

    def read(self, name, offset, limit):
        self._look()
        return super().read(name, offset, limit)

    def _look(self):
        self.left -= 1
        if self.left == 0:
            member = RealDisk(self.directory)
            Store(member, SEGMENT_BYTES)
            member.close()


def fill(directory):
    """Leave a log whose end the next start puts into another segment."""
    disk = RealDisk(directory)
    create(disk, Identity("a", 7, False), SEGMENT_BYTES)
    store = Store(disk, SEGMENT_BYTES)
    for index in range(1, ENTRIES + 1):
        operations, position = store.write([Write(index, 1, None, (Entry(index, 1, NOOP, bytes(1_000)),))])
        perform(disk, operations)
        store.synced(position)
    disk.close()


@pytest.mark.contract("D1")
def test_startup_hides_no_entries_from_concurrent_readers(tmp_path):
    number = complete = 0
    has_started = True
    while has_started:
        number += 1
        directory = tmp_path / str(number)
        fill(directory)
        watched = WatchedDirectory(directory, number)
        try:
            assert recover(watched).last == ENTRIES, f"the member starts before look {number}"
            complete += 1
        except DamagedStorage, FileNotFoundError:
            pass  # `read_with_retries` reads again
        finally:
            watched.close()
        has_started = watched.left <= 0
        assert (directory / file_name(2)).exists() == has_started
    assert 10 < complete < number
