"""A backup: the sessions and the store in it, too, since `quorate restore` looks at them."""

from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import ProgramTooOld
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import MalformedCommand, put
from quorate.raft.machines.session_commands import in_session, plain, register
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.snapshot_reader import MalformedSnapshot
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.snapshots import SnapshotFile
from tests.fuzz.memory_disk import MemoryDisk, without_checksums
from tests.fuzz.snapshot import written
from tests.fuzz.store_request import FIRST_COMMANDS


def content(*commands, level=FEATURE_LEVEL):
    """What a store comes to by these commands."""
    core = with_sessions(KeyValue(), SessionLimits())
    core.follow_levels(lambda index: level)
    for index, command in enumerate(commands, 1):
        core.apply(Entry(index, 1, COMMAND, command, 1_000 * index))
    return core.snapshot()


def samples():
    with without_checksums():
        return [
            written(content()),
            written(content(register(), in_session(1, 1, 1, put(b"a", b"1")), in_session(1, 2, 1, put(b"b", b"")))),
            written(content(plain(put(b"key", b"\x00\xff" * 9)), register(), level=1)),
            written(content(*map(plain, FIRST_COMMANDS), level=4)),
            written(content(*map(plain, FIRST_COMMANDS))),
        ]


def parse(data):
    with without_checksums():
        try:
            pieces = SnapshotFile(MemoryDisk({"file": data}), "file").pieces()
            with_sessions(KeyValue(), SessionLimits()).restore(pieces)
        except StorageError, ProgramTooOld, MalformedSnapshot, MalformedCommand:
            return False
    return True
