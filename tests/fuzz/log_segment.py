"""A log of one segment and the other files of a data directory, as they are read at startup."""

from contextlib import suppress

from quorate.raft.entries import COMMAND, CONFIGURATION, NOOP, Entry
from quorate.raft.errors import ProgramTooOld
from quorate.raft.ready import Write
from quorate.raft.storage.disk import perform
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.recovery import recover
from quorate.raft.storage.store import Store, create
from quorate.raft.storage.walk import walk
from quorate.transport_sim.world.faulty_disk import FaultyDisk
from tests.fuzz.memory_disk import MemoryDisk, without_checksums
from tests.fuzz.snapshot import CONFIGURATION as MEMBERS

LOG = "0000000000000001.wal"


def directory(*entries):
    """The files of a member that has stored these entries, each by a write of its own."""
    disk = FaultyDisk()
    create(disk, Identity("a", 1, False, MEMBERS.encode()), 2_000)
    store = Store(disk, 2_000)
    for number, entry in enumerate(entries, 1):
        operations, position = store.write([Write(number, 3 if number == 1 else None, None, (entry,))])
        perform(disk, operations)
        store.synced(position)
    return {name: disk.read(name, 0, 1 << 20) for name in disk.names()}


with without_checksums():
    FILES = directory(
        Entry(1, 1, NOOP, b"", 1),
        Entry(2, 1, CONFIGURATION, MEMBERS.encode(), 2),
        Entry(3, 2, COMMAND, b"a command", 3),
        Entry(3, 3, COMMAND, b"another", 4),
        Entry(4, 3, COMMAND, b"x" * 300, 5),
    )


def samples():
    return [FILES[LOG], FILES[LOG].rstrip(b"\0")]


def parse(data):
    found = None
    with without_checksums():
        for holes in (1 << 16, 0):
            for read in (recover, lambda disk: list(walk(disk))):
                found = None
                with suppress(StorageError, ProgramTooOld):
                    found = read(MemoryDisk({**FILES, LOG: data}, {LOG: holes}))
    return found is not None and len(found) > 2
