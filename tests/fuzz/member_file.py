"""A small file of a data directory; the first byte selects which."""

from quorate.actors.address_book import Entry as Place
from quorate.actors.storage import address_file, first_limits
from quorate.raft.errors import ProgramTooOld
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.storage import ballot, closing, identity
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.recovery import recover
from tests.fuzz.log_segment import FILES
from tests.fuzz.memory_disk import MemoryDisk, without_checksums

OF_THE_STORAGE = (identity.FILE, ballot.FILE, closing.FILE)


def samples():
    with without_checksums():
        contents = [
            FILES[identity.FILE],
            FILES[ballot.FILE].rstrip(b"\0") + bytes(8),
            closing._encode(1, 2, (1, 64)),
            address_file.encode({"n1": Place("h:1", True), "ü": Place("", False)}),
            first_limits.encode(SessionLimits()),
        ]
    return [bytes([number]) + content for number, content in enumerate(contents)]


def parse(data):
    which, content = data[0] if data else 0, data[1:]
    with without_checksums():
        try:
            if which < len(OF_THE_STORAGE):
                recover(MemoryDisk({**FILES, OF_THE_STORAGE[which]: content}))
            elif which == len(OF_THE_STORAGE):
                return address_file.decode(content) is not None
            else:
                first_limits.decode(content)
        except StorageError, ProgramTooOld:
            return False
    return True
