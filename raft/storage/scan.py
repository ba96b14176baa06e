"""Reads a segment from beginning to end, and distinguishes a torn tail from damage (contract D1)."""

from binascii import crc32

from .segment import (
    BATCH_BYTES,
    BATCH_MAGIC,
    CHECKSUM_BYTES,
    HEADER_BYTES,
    MAX_SEGMENT_BYTES,
    checksum_of,
    damaged,
    file_name,
    place,
    read_batch,
    read_header,
    read_records,
    record_bytes,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from .segment import Record

WINDOW_BYTES = 1 << 14
PIECE_BYTES = 1 << 18  # a larger record is read twice


class Window:
    """A buffered file reader, whose buffer is large enough for speed and small enough to save memory."""

    def __init__(self, disk, name: str) -> None:
        self._disk = disk
        self._name = name
        self._offset = 0
        self._data = b""
        self.size = disk.size(name)

    def read(self, offset: int, size: int) -> bytes:
        """Return the bytes at an offset; fewer than `size` only at the end of the file."""
        begin = offset - self._offset
        if begin < 0 or begin + size > len(self._data):
            self._data = self._disk.read(self._name, offset, max(size, WINDOW_BYTES))
            self._offset = offset
            begin = 0
        return self._data[begin : begin + size]


class Batch:
    """A batch as read from a segment.

    Attributes:
        offset: the batch's offset in the segment.
        records: a list of `Record`.
        synced: the offset up to which the segment was known to be durable when the batch was written.
        chain: the checksum of the previous record.
    """

    __slots__ = ("chain", "offset", "records", "synced")

    def __init__(self, offset: int, records, synced: int, chain: int) -> None:
        self.offset = offset
        self.records = records
        self.synced = synced
        self.chain = chain


class SegmentScan:
    """Reads a segment whose header is intact.

    Args:
        chain: the checksum of the last record before the segment.
        limit: the end of the segment, see `end_of`; None for the end of the last intact batch.

    Attributes:
        end: the end of the last intact batch.
        chain: the checksum of the last intact record.
        tail: the end of any data written after `end`; equal to `end` if there is none.
        synced: the offset up to which the segment was durable, according to the last intact batch.
    """

    def __init__(self, disk, number: int, incarnation: int, chain: int, limit: "int | None" = None) -> None:
        self.end = HEADER_BYTES
        self.chain = chain
        self.tail = HEADER_BYTES
        self.synced = HEADER_BYTES
        self._number = number
        self._incarnation = incarnation
        self._limit = limit
        self._window = Window(disk, file_name(number))

    def batches(self) -> "Iterator[Batch]":
        """Yield each intact `Batch`; afterwards the attributes describe the whole segment.

        Raises:
            DamagedStorage: data that was durable is no longer intact.
        """
        window = self._window
        if window.size > MAX_SEGMENT_BYTES:
            raise damaged(self._number, 0, "it exceeds the maximum segment size")
        while self._limit is None or self.end < self._limit:
            header = read_batch(window.read(self.end, BATCH_BYTES), place(self._incarnation, self._number, self.end))
            first = self.end + BATCH_BYTES
            problem_at = self.end
            if header is None:
                break
            size, count, synced, before = header
            if before != self.chain or first + size > window.size:
                break
            if synced < self.synced:
                break  # older than the previous batch, so a leftover from a torn tail that was not zeroed
            records, intact = self._records(first, size, count)
            problem_at = first + intact
            if intact != size or len(records) != count:
                break
            self.synced = synced
            yield Batch(self.end, records, synced, before)
            if records:
                self.chain = records[-1].checksum
            self.end = self.tail = first + size
        else:
            return
        synced, self.tail = find_later_batches(window, self._number, self._incarnation, self.end)
        if self.end < synced:
            raise damaged(self._number, problem_at, "data that had been synced is corrupt")

    def _records(self, first: int, size: int, count: int):
        """Return the records of a batch, and where the intact ones end, as `read_records` does.

        Records are read in pieces, because the size in a header may be corrupt and must not determine an allocation. A
        record larger than a piece is read as a whole only once its checksum matches.
        """
        window = self._window
        records: "list[Record]" = []
        chain = self.chain
        at = 0
        wanted = PIECE_BYTES
        while len(records) < count:
            data = window.read(first + at, min(size - at, wanted))
            found, intact = read_records(data, count - len(records), chain, first + at)
            if found:
                records += found
                chain = found[-1].checksum
                at += intact
                wanted = PIECE_BYTES
                continue
            wanted = record_bytes(data)
            if not len(data) < wanted <= size - at or not self._is_intact(first + at, wanted, chain):
                break
        return records, at

    def _is_intact(self, offset: int, size: int, chain: int) -> bool:
        """Whether a record's checksum matches. Holds at most one piece in memory."""
        data = self._window.read(offset, PIECE_BYTES)
        checksum = checksum_of(data)
        chain = crc32(data[CHECKSUM_BYTES:], chain)
        at = len(data)
        while at < size and data:
            data = self._window.read(offset + at, min(size - at, PIECE_BYTES))
            chain = crc32(data, chain)
            at += len(data)
        return chain == checksum


def end_of(disk, number: int, incarnation: int) -> "int | None":
    """Return a segment's end as recorded in the next segment's header; None if the next segment is empty or missing.

    Anything after that end was rewritten in the next segment, see `renewal.py`.
    """
    name = file_name(number + 1)
    data = disk.read(name, 0, HEADER_BYTES + BATCH_BYTES) if name in disk.names() else b""
    header = read_header(data, name)
    is_begun = read_batch(data[HEADER_BYTES:], place(incarnation, number + 1, HEADER_BYTES)) is not None
    return header.previous_end if header is not None and is_begun else None


def is_empty_segment(disk, number: int, incarnation: int) -> bool:
    """Whether a segment without a header is empty: the header is durable before the first batch."""
    return find_later_batches(Window(disk, file_name(number)), number, incarnation, 0)[0] == 0


def find_later_batches(window: Window, number: int, incarnation: int, end: int) -> "tuple[int, int]":
    """Search for intact batch headers after the end of the intact content.

    Returns:
        The offset up to which those headers declare the segment durable (0 if there are none), and the end of all
        written data.
    """
    synced = 0
    tail = end
    offset = end
    while offset < window.size:
        data = window.read(offset, WINDOW_BYTES)
        if not data:
            break
        if data != bytes(len(data)):
            tail = offset + len(data.rstrip(b"\0"))
            at = data.find(BATCH_MAGIC)
            while at >= 0:
                place_of = place(incarnation, number, offset + at)
                header = read_batch(window.read(offset + at, BATCH_BYTES), place_of)
                if header is not None:
                    synced = max(synced, header[2])
                at = data.find(BATCH_MAGIC, at + 1)
        # A header may straddle two windows.
        offset += max(len(data) - len(BATCH_MAGIC) + 1, 1) if len(data) == WINDOW_BYTES else len(data)
    return synced, tail
