"""A snapshot file: written in pieces under a temporary name, and renamed once it is complete.

head      magic, version, size and checksum of the rest: index, term, log time, configuration
content   the bytes of the state machine
end       the fingerprint of the content, which includes its size, and a checksum
"""

import struct
from binascii import crc32

from raft import const
from raft.errors import MalformedConfiguration
from raft.membership import Configuration
from raft.snapshot import Snapshot
from raft.storage.codec import is_sealed, seal
from raft.storage.fingerprint import EMPTY, extended

from .files import errors

TYPE_CHECKING = const(False)
if TYPE_CHECKING:
    from collections.abc import Iterator
    from io import BufferedWriter

    from .files import Files

SUFFIX = ".snapshot"
_MAGIC = const(b"QUORATEP")
_VERSION = const(1)
_END = const("<QI")
_END_BYTES = const(12)
_PIECE_BYTES = const(512)


def name_of(index: int) -> str:
    """Return the file name of the snapshot at an index."""
    return str(index) + SUFFIX


class SnapshotFile:
    """A snapshot file, complete or still being written.

    `fingerprint` covers the content so far; see `raft.driver.ports.Storage.receive_chunk`.
    """

    def __init__(self, files: "Files", snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.fingerprint = EMPTY
        self._files = files
        self._begin = 0
        self._file: "BufferedWriter" = None  # type: ignore[assignment]  # open while it is being written

    @property
    def name(self) -> str:
        """The file's final name."""
        return name_of(self.snapshot.index)

    @property
    def size_bytes(self) -> int:
        return self.fingerprint >> 32

    # Writing

    def begin(self, part: str) -> None:
        """Create the file under a temporary name."""
        snapshot = self.snapshot
        body = struct.pack("<QQQ", snapshot.index, snapshot.term, snapshot.stamp_ms) + snapshot.configuration.encode()
        body = seal(body, _VERSION)
        self._begin = 16 + len(body)
        self._part = part
        self._file = self._files.open(part, "wb")
        self._files.write(self._file, _MAGIC + struct.pack("<II", _VERSION, len(body)) + body)

    def add(self, data: bytes) -> None:
        self.fingerprint = extended(self.fingerprint, data)
        self._files.write(self._file, data)

    def finish(self) -> None:
        """Sync the file and rename it into place."""
        end = struct.pack("<Q", self.fingerprint)
        self._files.write(self._file, end + struct.pack("<I", crc32(end)))
        self._files.sync(self._file)
        self.abandon()
        self._files.rename(self._part, self.name)

    def abandon(self) -> None:
        self._file.close()

    # Reading

    def read(self, offset: int, limit: int) -> bytes:
        with self._files.open(self.name) as file:
            file.seek(self._begin + offset)
            data: bytes = file.read(max(min(limit, self.size_bytes - offset), 0))
        return data

    def __iter__(self) -> "Iterator[bytes]":
        offset = 0
        while offset < self.size_bytes:
            data = self.read(offset, _PIECE_BYTES)
            yield data
            offset += len(data)


def find(files: "Files", name: str) -> SnapshotFile:
    """Load the snapshot in a file. Raises `DamagedStorage` or `NewerFormat` if it is unreadable."""
    with files.open(name) as file:
        head = file.read(16)
        if len(head) < 16 or head[:8] != _MAGIC:
            raise errors().DamagedStorage(name, 0, "it has no snapshot header")
        version, size = struct.unpack("<II", head[8:])
        if version > _VERSION:
            raise errors().NewerFormat(name, version, _VERSION)
        body = file.read(size) if size < 1 << 16 else b""
        if len(body) < 28 or not is_sealed(body, version):
            raise errors().DamagedStorage(name, 16, "the checksum does not match")
        index, term, stamp_ms = struct.unpack("<QQQ", body[4:28])
        try:
            configuration = Configuration.decode(body[28:])
        except MalformedConfiguration as error:
            raise errors().DamagedStorage(name, 16, str(error))
        found = SnapshotFile(files, Snapshot(index, term, stamp_ms, configuration))
        found._begin = 16 + size
        left = file.seek(0, 2) - found._begin - _END_BYTES
        file.seek(found._begin)
        while left > 0:
            data = file.read(min(left, _PIECE_BYTES))
            found.fingerprint = extended(found.fingerprint, data)
            left -= len(data)
        end = struct.pack("<Q", found.fingerprint)
        if file.read(_END_BYTES + 1) != end + struct.pack("<I", crc32(end)):
            raise errors().DamagedStorage(name, found._begin, "the checksum does not match")
    return found
