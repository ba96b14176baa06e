"""Snapshot files: written in pieces under a temporary name, and renamed when complete (contract N3, D3).

    header   magic, version, size of the rest of it, checksum, then index, term, log time, configuration
    pieces   checksum, size, content: all of `PIECE_BYTES` except the last
    end      checksum, a size that no piece has, the size of the content, and its fingerprint

The checksum of a piece covers its number, so that swapped pieces are detected. The file does not depend on the data
directory, so it can be copied elsewhere. A backup is such a file too.

A snapshot received from a leader has its expected fingerprint in its temporary name, so after a crash the download can
resume after the last intact full piece.
"""

import struct
from binascii import crc32

from ..errors import MalformedConfiguration, ProgramTooOld
from ..membership import Configuration
from ..snapshot import Download, Snapshot
from .codec import is_sealed, seal
from .disk import CREATE, RENAME, SYNC, SYNC_DIRECTORY, WRITE
from .errors import DamagedStorage, NewerFormat
from .fingerprint import EMPTY, extended

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from .disk import Operations

VERSION = 1
MAGIC = b"QUORATES"
SUFFIX = ".snap"
PART = ".part"
SAVED_PART = "saved" + PART
AGAIN_PART = "again" + PART
"""The temporary name of a file that is rewritten at startup (see `renewal.py`); a crash may leave it behind."""
PIECE_BYTES = 1 << 16
_PIECE = "<II"
_PIECE_HEADER_BYTES = 8
_END_SIZE = 0xFFFFFFFF
_END = "<IQQ"
_END_BYTES = 24
_FIRST_BYTES = 16
_MAX_HEADER_BYTES = 1 << 20  # ten times the largest configuration


def file_name(index: int, term: int) -> str:
    """Return the file name of a snapshot; names sort by age."""
    return f"{index:020d}-{term:020d}{SUFFIX}"


def is_snapshot(name: str) -> bool:
    """Whether a file is a complete snapshot of this node; copies under other names are not."""
    numbers = name[: -len(SUFFIX)].split("-")
    return name.endswith(SUFFIX) and [len(number) for number in numbers] == [20, 20] and "".join(numbers).isdigit()


def is_part(name: str) -> bool:
    """Whether a file has one of the storage's temporary names; other programs may use .part files too."""
    numbers = name[: -len(PART)].split("-")
    return name in (SAVED_PART, AGAIN_PART) or (
        name.endswith(PART) and [len(number) for number in numbers] == [20, 20, 16] and numbers[0].isdigit()
    )


def received_part(snapshot: Snapshot, fingerprint: int) -> str:
    """Return the temporary name of a snapshot that is being received; it ends with the expected fingerprint."""
    return f"{snapshot.index:020d}-{snapshot.term:020d}-{fingerprint:016x}{PART}"


class SnapshotWriter:
    """Writes a snapshot to a temporary file, and renames the file when it is complete.

    Args:
        part: the temporary name.
        snapshot: the snapshot's metadata.
        name: the final name; None for the standard name in a data directory.

    Attributes:
        size: the size of the content so far, in bytes.
        fingerprint: the fingerprint of the content so far.
    """

    def __init__(self, part: str, snapshot: Snapshot, name: "str | None" = None) -> None:
        self.part = part
        self.snapshot = snapshot
        self.size = 0
        self.fingerprint = EMPTY
        self._name = file_name(snapshot.index, snapshot.term) if name is None else name
        self._offset = 0
        self._number = 0
        self._rest: "list[bytes]" = []  # the beginning of the next piece
        self._rest_bytes = 0
        self._is_complete = False

    def begin(self) -> "Operations":
        """Return the operations that create the file."""
        header = encode_header(self.snapshot)
        self._offset = len(header)
        return [(CREATE, self.part, 0), (WRITE, self.part, 0, header)]

    def add(self, data: bytes) -> "Operations":
        """Return the operations that write more of the content; an incomplete piece is buffered."""
        self.size += len(data)
        self.fingerprint = extended(self.fingerprint, data)
        self._rest.append(data)
        self._rest_bytes += len(data)
        operations: "Operations" = []
        if self._rest_bytes <= PIECE_BYTES:
            return operations
        data = b"".join(self._rest)
        at = 0
        while len(data) - at > PIECE_BYTES:
            operations.append(self._piece(data[at : at + PIECE_BYTES]))
            at += PIECE_BYTES
        self._rest = [data[at:]]
        self._rest_bytes = len(data) - at
        return operations

    def complete(self) -> "Operations":
        """Return the operations that write the rest of the content; later calls return none."""
        if self._is_complete:
            return []
        self._is_complete = True
        operations = [self._piece(b"".join(self._rest))] if self._rest_bytes else []
        self._rest = []
        self._rest_bytes = 0
        body = struct.pack(_END, _END_SIZE, self.size, self.fingerprint)
        end = struct.pack("<I", crc32(body, self._number)) + body
        return operations + [(WRITE, self.part, self._offset, end)]

    def finish(self) -> "Operations":
        """Return the operations that write the rest, make everything durable, and give the file its final name."""
        return self.complete() + [(SYNC, self.part), (RENAME, self.part, self._name), (SYNC_DIRECTORY,)]

    def _piece(self, data: bytes) -> "tuple[object, ...]":
        header = struct.pack(_PIECE, crc32(data, self._number), len(data))
        operation = (WRITE, self.part, self._offset, header + data)
        self._offset += len(header) + len(data)
        self._number += 1
        return operation


class Received(SnapshotWriter):
    """A snapshot being received from a leader.

    Args:
        snapshot: the snapshot's metadata.
        expected: the fingerprint that its content must have.
    """

    def __init__(self, snapshot: Snapshot, expected: int) -> None:
        SnapshotWriter.__init__(self, received_part(snapshot, expected), snapshot)
        self.expected = expected

    @property
    def fits(self) -> bool:
        """Whether the complete content has the expected fingerprint."""
        return self.fingerprint == self.expected

    @property
    def download(self) -> Download:
        """The download's progress, in the form that the node uses."""
        return Download(self.snapshot, self.expected, self.size)

    def resume(self, disk) -> None:
        """Continue after the intact full pieces of the file; whatever follows them will be overwritten."""
        for _ in self._pieces(disk):
            pass

    def copying(self, disk, new_name: str) -> "Iterator[tuple[object, ...]]":
        """Like `resume`, but also yield the operations that replace the file with a copy of its intact pieces."""
        yield (CREATE, new_name, 0)
        yield (WRITE, new_name, 0, encode_header(self.snapshot))
        for offset, data in self._pieces(disk):
            yield (WRITE, new_name, offset, data)
        yield (SYNC, new_name)
        yield (RENAME, new_name, self.part)

    def _pieces(self, disk) -> "Iterator[tuple[int, bytes]]":
        """Yield (offset, bytes) for each intact full piece, advancing the write position past it."""
        self.size = self._number = 0
        self.fingerprint = EMPTY
        self._offset = len(encode_header(self.snapshot))
        while True:
            data: bytes = disk.read(self.part, self._offset, _PIECE_HEADER_BYTES + PIECE_BYTES)
            content = data[_PIECE_HEADER_BYTES:]
            header = struct.pack(_PIECE, crc32(content, self._number), PIECE_BYTES)
            if len(content) < PIECE_BYTES or data[:_PIECE_HEADER_BYTES] != header:
                return
            yield self._offset, data
            self.size += PIECE_BYTES
            self.fingerprint = extended(self.fingerprint, content)
            self._offset += len(data)
            self._number += 1


def find_received(disk, name: str) -> "Received | None":
    """Return the partly received snapshot in a file, or None if the file has no usable data."""
    try:
        snapshot, _ = read_header(disk, name)
        received = Received(snapshot, int(name[-len(PART) - 16 : -len(PART)], 16))
    except (DamagedStorage, NewerFormat, ProgramTooOld, ValueError):
        return None
    if received.part != name:
        return None
    received.resume(disk)
    return received if received.size else None


def encode_header(snapshot: Snapshot) -> bytes:
    """Return the header of a snapshot file."""
    body = seal(
        struct.pack("<QQQ", snapshot.index, snapshot.term, snapshot.stamp_ms) + snapshot.configuration.encode(), VERSION
    )
    return MAGIC + struct.pack("<II", VERSION, len(body)) + body


def read_header(disk, name: str) -> "tuple[Snapshot, int]":
    """Return a snapshot file's metadata, and the offset at which its pieces begin.

    Raises:
        DamagedStorage: the file has no valid snapshot header.
        NewerFormat: a newer release wrote the file.
        ProgramTooOld: the snapshot has a feature level that this release cannot read.
    """
    first = disk.read(name, 0, _FIRST_BYTES)
    if len(first) < _FIRST_BYTES or first[:8] != MAGIC:
        raise DamagedStorage(name, 0, "it has no snapshot header")
    version, size = struct.unpack("<II", first[8:])
    if version > VERSION:
        raise NewerFormat(name, version, VERSION)
    body = disk.read(name, _FIRST_BYTES, size) if 28 <= size <= _MAX_HEADER_BYTES else b""
    if not body or len(body) < size or not is_sealed(body, version):
        raise DamagedStorage(name, _FIRST_BYTES, "the checksum does not match")
    index, term, stamp_ms = struct.unpack("<QQQ", body[4:28])
    try:
        configuration = Configuration.decode(body[28:])
    except MalformedConfiguration as error:
        raise DamagedStorage(name, _FIRST_BYTES, str(error))
    return Snapshot(index, term, stamp_ms, configuration), _FIRST_BYTES + size


def counted(chunks, told, done: int, of: int) -> "Iterator[bytes]":
    """Yield chunks and report progress; the actual total may differ slightly from the expected total.

    Args:
        told: progress callback, called as told(bytes done, total bytes) after each chunk.
        done: the number of bytes already processed.
        of: the expected total.
    """
    for data in chunks:
        yield data
        done += len(data)
        told(min(done, of), of)


class SnapshotFile:
    """A stored snapshot.

    Attributes:
        snapshot: the snapshot's metadata.
        size: the size of the snapshot's content, in bytes.
        fingerprint: the fingerprint of that content.

    Raises:
        DamagedStorage: the file's header or trailer is not readable.
        NewerFormat: a newer release wrote the file.
        ProgramTooOld: the snapshot has a feature level that this release cannot read.
    """

    def __init__(self, disk, name: str) -> None:
        self.name = name
        self._disk = disk
        self.snapshot, self._begin = read_header(disk, name)
        self.size, self.fingerprint = self._end()

    def _end(self) -> "tuple[int, int]":
        at = self._disk.size(self.name) - _END_BYTES
        data = self._disk.read(self.name, at, _END_BYTES) if at >= self._begin else b""
        if len(data) == _END_BYTES:
            checksum = struct.unpack("<I", data[:4])[0]
            marker, size, fingerprint = struct.unpack(_END, data[4:])
            pieces = (size + PIECE_BYTES - 1) // PIECE_BYTES
            fits = at == self._begin + size + pieces * _PIECE_HEADER_BYTES and marker == _END_SIZE
            if fits and checksum == crc32(data[4:], pieces):
                return size, fingerprint
        raise DamagedStorage(self.name, max(at, 0), "it is truncated, or some chunks are missing")

    def read(self, offset: int, limit: int) -> bytes:
        """Return at most `limit` bytes of the content, from an offset on.

        Raises:
            DamagedStorage: the content is corrupt.
        """
        number = offset // PIECE_BYTES
        skip = offset - number * PIECE_BYTES
        end = min(offset + limit, self.size)
        found: "list[bytes]" = []
        while number * PIECE_BYTES < end:
            found.append(self._piece(number))
            number += 1
        return b"".join(found)[skip : skip + max(end - offset, 0)]

    def pieces(self) -> "Iterator[bytes]":
        """Yield the content, incrementally.

        Raises:
            DamagedStorage: the content is corrupt.
        """
        for number in range((self.size + PIECE_BYTES - 1) // PIECE_BYTES):
            yield self._piece(number)

    def counted(self, told, before: int = 0, times: int = 1) -> "Iterator[bytes]":
        """Like `pieces`, and report progress.

        Args:
            told: progress callback, called as told(bytes done, total bytes) after each piece.
            before: the number of bytes already processed.
            times: the total number of passes over the content.
        """
        return counted(self.pieces(), told, before, times * self.size)

    def _piece(self, number: int) -> bytes:
        at = self._begin + number * (PIECE_BYTES + _PIECE_HEADER_BYTES)
        size = min(PIECE_BYTES, self.size - number * PIECE_BYTES)
        data = self._disk.read(self.name, at, _PIECE_HEADER_BYTES + size)
        header = struct.pack(_PIECE, crc32(data[_PIECE_HEADER_BYTES:], number), size)
        if data[:_PIECE_HEADER_BYTES] != header:
            raise DamagedStorage(self.name, at, "a chunk's checksum does not match")
        content: bytes = data[_PIECE_HEADER_BYTES:]
        return content
