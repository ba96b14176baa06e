"""A snapshot in a data directory: whole, or received in part."""

from quorate.raft.errors import ProgramTooOld
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.snapshots import PIECE_BYTES, SnapshotFile, SnapshotWriter, find_received, received_part
from tests.fuzz.memory_disk import MemoryDisk, without_checksums

CONFIGURATION = Configuration(
    ("a", "b", "ü"), outgoing=("a", "c"), learners=("d",), witnesses=("b",), addresses={"a": "h:1"},
    incarnations={"a": 1, "c": 2**64 - 1}, priorities={"b": 7}, cluster=5, feature_level=2,
)  # fmt: skip
SNAPSHOT = Snapshot(20, 3, 1_000, CONFIGURATION)
PART = received_part(SNAPSHOT, 0)


def written(chunks, snapshot=SNAPSHOT):
    """The file of a snapshot with this content."""
    writer = SnapshotWriter("x", snapshot)
    file = b""
    for operation in [*writer.begin(), *(each for chunk in chunks for each in writer.add(chunk)), *writer.complete()]:
        if operation[0] == "write":
            assert operation[2] == len(file)
            file += operation[3]
    return file


def samples():
    with without_checksums():
        return [written([]), written([b"content"]), written([b"x" * (PIECE_BYTES + 10)])]


def parse(data):
    is_good = False
    with without_checksums():
        find_received(MemoryDisk({PART: data}), PART)
        for holes in (1 << 32, 0):
            try:
                file = SnapshotFile(MemoryDisk({"file": data}, {"file": holes}), "file")
                assert sum(map(len, file.pieces())) == file.size
                assert file.read(1, 10) == b"".join(file.pieces())[1:11]
                is_good = True
            except (StorageError, ProgramTooOld) as error:
                assert len(str(error)) < 2_000, error
    return is_good
