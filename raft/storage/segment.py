"""The format of a segment, one file of the write-ahead log.

    header   magic, version, checksum, then: number of the segment, incarnation of the directory, end of the previous
             segment, the chain so far, and the entry (index, term) after which the log begins
    batches  one after the other, each written at once:
             header   magic, checksum, size of the records, how many, position known synced, the chain so far
             records  checksum, size of the payload, kind, term, index, log time, payload
    zeros    up to the end, reserved in advance

The checksum of a record covers the record and the previous record's checksum: a *chain* through all segments, so that
an intact record at the wrong position is detected (contract D3). The checksum of a batch header also covers its
position: incarnation, segment and offset. Zeros are neither a valid record nor a valid header.
"""

import struct
from binascii import crc32

from ..config import LIMIT
from .codec import is_sealed, seal
from .errors import DamagedStorage, NewerFormat

VERSION = 1
MAGIC = b"QUORATEL"
BATCH_MAGIC = b"\xf7QB\x1a"
SUFFIX = ".wal"

HEADER_BYTES = 64
BATCH_BYTES = 32
RECORD_BYTES = 33
CHECKSUM_BYTES = 4
MAX_ENTRY_BYTES = LIMIT
MAX_SEGMENT_BYTES = 1 << 33
"""More than the space for the largest entry, see `log.segment_bytes_for`."""

BASE = 16
"""Record kind: move the log's base to (index, term), keeping later entries if the log had that entry."""
RESET = 17
"""Record kind: move the log's base to (index, term), and discard all entries."""
_ENTRY = 1  # added to an entry's kind, so that no record has kind 0

_HEADER = "<QQQQQI"
_BATCH = "<IIQQ"
_PLACE = "<QQQ"
_RECORD = "<IBQQQ"
_RECORD_WITH_CHECKSUM = "<IIBQQQ"


def file_name(number: int) -> str:
    """Return the file name of a segment."""
    return f"{number:016d}{SUFFIX}"


def number_of(name: str) -> "int | None":
    """Return the segment number in a file name, or None if the file is not a segment."""
    digits = name[: -len(SUFFIX)]
    return int(digits) if name.endswith(SUFFIX) and len(digits) == 16 and digits.isdigit() else None


class SegmentHeader:
    """The header of a segment.

    Attributes:
        number: the segment's sequence number, from 1.
        previous_end: the end offset of the previous segment, which is fully synced; 0 for the first segment.
        chain: the checksum of the previous record.
        base: (index, term) of the entry after which the log began when the segment was created.
    """

    __slots__ = ("base", "chain", "incarnation", "number", "previous_end")

    def __init__(self, number: int, incarnation: int, previous_end: int, chain: int, base: "tuple[int, int]") -> None:
        self.number = number
        self.incarnation = incarnation
        self.previous_end = previous_end
        self.chain = chain
        self.base = base

    def encode(self) -> bytes:
        """Return the encoded header, `HEADER_BYTES` long."""
        fields = (self.number, self.incarnation, self.previous_end, self.base[0], self.base[1], self.chain)
        return MAGIC + struct.pack("<I", VERSION) + seal(struct.pack(_HEADER, *fields) + bytes(4), VERSION)


def read_header(data: bytes, name: str) -> "SegmentHeader | None":
    """Return the header of a segment, or None if it was never written or is damaged.

    Raises:
        NewerFormat: a newer release wrote the segment.
    """
    if len(data) < HEADER_BYTES or data[:8] != MAGIC:
        return None
    version = struct.unpack("<I", data[8:12])[0]
    if version > VERSION:
        raise NewerFormat(name, version, VERSION)
    if not is_sealed(data[12:HEADER_BYTES], version):
        return None
    number, incarnation, previous_end, index, term, chain = struct.unpack(_HEADER, data[16 : HEADER_BYTES - 4])
    return SegmentHeader(number, incarnation, previous_end, chain, (index, term))


def place(incarnation: int, number: int, offset: int) -> int:
    """Return the seed of a batch's checksum, which makes the batch valid only at this position."""
    return crc32(struct.pack(_PLACE, incarnation, number, offset))


def encode_batch(where: int, size: int, count: int, synced: int, chain: int) -> bytes:
    """Return the header of a batch, `BATCH_BYTES` long.

    Args:
        where: the checksum seed for the batch's position; see `place`.
        size: the size of the batch's records, in bytes.
        count: the number of records in the batch.
        synced: the offset up to which the segment is known to be durable.
        chain: the checksum of the previous record.
    """
    body = struct.pack(_BATCH, size, count, synced, chain)
    return BATCH_MAGIC + struct.pack("<I", crc32(body, where)) + body


def read_batch(data: bytes, where: int) -> "tuple[int, int, int, int] | None":
    """Return (size, count, synced, chain) from the header of a batch, or None if it is missing or damaged."""
    if len(data) < BATCH_BYTES or data[:4] != BATCH_MAGIC:
        return None
    if struct.unpack("<I", data[4:8])[0] != crc32(data[8:BATCH_BYTES], where):
        return None
    size, count, synced, chain = struct.unpack(_BATCH, data[8:BATCH_BYTES])
    return size, count, synced, chain


def encode_entries(entries, chain: int, parts) -> int:
    """Append the records of entries to a list of bytes, and return the updated checksum chain."""
    pack = struct.pack
    for entry in entries:
        data = entry.data
        body = pack(_RECORD, len(data), entry.kind + _ENTRY, entry.term, entry.index, entry.stamp_ms) + data
        chain = crc32(body, chain)
        parts.append(pack("<I", chain))
        parts.append(body)
    return chain


def encode_mark(kind: int, index: int, term: int, chain: int, parts) -> int:
    """Append a record of kind `BASE` or `RESET` to a list of bytes, and return the updated checksum chain."""
    body = struct.pack(_RECORD, 0, kind, term, index, 0)
    chain = crc32(body, chain)
    parts.append(struct.pack("<I", chain))
    parts.append(body)
    return chain


class Record:
    """A record as read from a segment.

    Attributes:
        offset: the record's offset in the segment.
        kind: the kind of the entry, or `BASE` or `RESET`.
        index, term, stamp_ms, data: those of the entry; `BASE` and `RESET` have only index and term.
        checksum: covers this record and all previous ones.
    """

    __slots__ = ("checksum", "data", "index", "kind", "offset", "stamp_ms", "term")

    def __init__(
        self, offset: int, kind: int, index: int, term: int, stamp_ms: int, data: bytes, checksum: int
    ) -> None:
        self.offset = offset
        self.kind = kind
        self.index = index
        self.term = term
        self.stamp_ms = stamp_ms
        self.data = data
        self.checksum = checksum


def encode_again(records) -> bytes:
    """Return `Record`s encoded exactly as they were read."""
    parts: "list[bytes]" = []
    for record in records:
        kind = record.kind if record.kind >= BASE else record.kind + _ENTRY
        fields = (record.checksum, len(record.data), kind, record.term, record.index, record.stamp_ms)
        parts.append(struct.pack(_RECORD_WITH_CHECKSUM, *fields))
        parts.append(record.data)
    return b"".join(parts)


def read_records(data: bytes, count: int, chain: int, offset: int):
    """Return the intact records of a batch.

    Args:
        data: the batch's encoded records.
        count: the number of records expected.
        chain: the checksum of the previous record.
        offset: where the records begin in the segment.

    Returns:
        A list of `Record`, and the offset in `data` where the intact records end: `len(data)` unless one is damaged.
    """
    unpack = struct.unpack
    records: "list[Record]" = []
    position = 0
    size = len(data)
    for _ in range(count):
        payload = position + RECORD_BYTES
        if payload > size:
            break
        checksum, length, kind, term, index, stamp_ms = unpack(_RECORD_WITH_CHECKSUM, data[position:payload])
        end = payload + length
        if end > size:
            break
        chain = crc32(data[position + 4 : end], chain)
        if chain != checksum:
            break
        kind = kind if kind >= BASE else kind - _ENTRY
        records.append(Record(offset + position, kind, index, term, stamp_ms, data[payload:end], checksum))
        position = end
    return records, position


def record_bytes(data: bytes) -> int:
    """Return the size of the record that begins with these bytes; 0 if it is larger than any entry, or incomplete."""
    if len(data) < RECORD_BYTES:
        return 0
    length: int = struct.unpack(_RECORD_WITH_CHECKSUM, data[:RECORD_BYTES])[1]
    return RECORD_BYTES + length if length <= MAX_ENTRY_BYTES else 0


def checksum_of(data: bytes) -> int:
    """Return the checksum at the beginning of a record."""
    checksum: int = struct.unpack("<I", data[:CHECKSUM_BYTES])[0]
    return checksum


def damaged(number: int, offset: int, reason: str) -> DamagedStorage:
    """Return an error that names a segment and an offset in it."""
    return DamagedStorage(file_name(number), offset, reason)
