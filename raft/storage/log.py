"""Writes the log: entries form batches, batches fill segments, and segments that are no longer needed are deleted.

The next segment is created in advance, with its space preallocated, so that every entry that was granted space can be
written even when the disk is full (contract D2).
"""

from ..entries import OVERHEAD_BYTES
from .disk import CREATE, DELETE, RENAME, SYNC, SYNC_DIRECTORY, WRITE
from .segment import (
    BASE,
    BATCH_BYTES,
    HEADER_BYTES,
    RECORD_BYTES,
    RESET,
    SegmentHeader,
    encode_batch,
    encode_entries,
    encode_mark,
    file_name,
    place,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .disk import Operations

SEGMENT_BYTES = 1 << 26
SPARE = "spare"
"""The file that becomes the next segment."""

_MAX_KEPT_BACK_BYTES = 1 << 16


def segment_bytes_for(entry_bytes: int) -> int:
    """Return the smallest segment size that guarantees that an entry with this payload size eventually fits.

    A node is granted more space once it has used half of its grant, so the entry must fit in half a grant. See
    `Log.room_bytes`.
    """
    room_bytes = 2 * (entry_bytes + OVERHEAD_BYTES)
    return HEADER_BYTES + _MAX_KEPT_BACK_BYTES + -(-room_bytes * (RECORD_BYTES + BATCH_BYTES) // OVERHEAD_BYTES)


class Segment:
    """Metadata of one log segment file, full or current.

    Attributes:
        number: the segment's sequence number, from 1.
        name: the segment's file name.
        highest: the highest entry index in the segment, 0 if it has none.
    """

    __slots__ = ("highest", "name", "number")

    def __init__(self, number: int, highest: int) -> None:
        self.number = number
        self.name = file_name(number)
        self.highest = highest


class Log:
    """The writer of the segmented write-ahead log.

    Records are buffered until `flush`.

    Args:
        segment_bytes: size of a new segment; larger only if it must hold a larger batch.

    Attributes:
        segments: all segments, newest last.
        base: (index, term) of the entry after which the log begins.
        last: the index of the last entry; the base index if the log is empty.
        offset: the end of the newest segment's content, in bytes.
        size: the size of the newest segment.
        chain: the checksum of the last record, written or buffered.
        is_marked: whether a header after the last batch records how far the log is durable.
        synced: (segment, offset) up to which the log is known to be durable.
        has_spare: whether the space of the next segment is reserved.
        taken_bytes: the total `Entry.size_bytes` of all entries appended so far.
    """

    def __init__(self, incarnation: int, segment_bytes: int = SEGMENT_BYTES) -> None:
        self.segments = []  # type: ignore[var-annotated]
        self.base = (0, 0)
        self.last = 0
        self.offset = HEADER_BYTES
        self.size = 0
        self.chain = 0
        self.synced = (0, 0)
        self._incarnation = incarnation
        self._segment_bytes = segment_bytes
        self._kept_back_bytes = min(_MAX_KEPT_BACK_BYTES, segment_bytes // 4)
        self._written = 0  # the checksum of the last record written
        self._parts = []  # type: ignore[var-annotated]
        self._count = 0
        self._highest = 0
        self._is_unsynced = False  # whether some written data has no sync operation yet
        self.is_marked = True
        self.has_spare = False
        self.taken_bytes = 0

    def resume(self, segments, end: "tuple[int, int, int]", base: "tuple[int, int]", last: int) -> None:
        """Continue at the end of the log that recovery found.

        Args:
            segments: all segments, newest last.
            end: offset and size of the newest segment, and the checksum of its last record.
            base: (index, term) of the entry after which the log begins.
            last: the index of the log's last entry.
        """
        self.segments = segments
        self.offset, self.size, self.chain = end
        self._written = self.chain
        self.base = base
        self.last = last
        self.synced = self.position

    @property
    def position(self) -> "tuple[int, int]":
        """(segment, offset) of the end of the log."""
        return self.segments[-1].number, self.offset

    def begin_segment(self, batch_bytes: int = 0) -> "Operations":
        """Return the operations that create a new segment with space for a batch."""
        number = self.segments[-1].number + 1 if self.segments else 1
        previous_end = self.offset if self.segments else 0
        self.size = max(self._segment_bytes, HEADER_BYTES + batch_bytes)
        self.offset = HEADER_BYTES
        newest = Segment(number, 0)
        self.segments.append(newest)
        name = newest.name
        making: "tuple[object, ...]" = (CREATE, name, self.size)
        if self.has_spare and self.size == self._segment_bytes:
            making = (RENAME, SPARE, name)
            self.has_spare = False
        header = SegmentHeader(number, self._incarnation, previous_end, self._written, self.base)
        # The header is synced before any batch is written, so a segment without a header is empty.
        return [making, (WRITE, name, 0, header.encode()), (SYNC, name), (SYNC_DIRECTORY,)]

    # Space

    def reserve(self) -> "Operations":
        """Return the operations that reserve the next segment's space; set `has_spare` when they are done."""
        return [] if self.has_spare else [(CREATE, SPARE, self._segment_bytes)]

    @property
    def room_bytes(self) -> int:
        """How many bytes of entries, by `Entry.size_bytes`, are guaranteed to fit into the reserved space.

        A batch that does not fit into the newest segment goes to the next segment, as do all later batches. So anything
        that fits into the next segment alone is guaranteed to fit. The worst case is one batch per entry. Some space is
        held back for records that need no reservation: sync marks, and a new leader's first entries.
        """
        free = self._segment_bytes - HEADER_BYTES if self.has_spare else self.size - self.offset
        free -= self._kept_back_bytes
        return max(free, 0) * OVERHEAD_BYTES // (RECORD_BYTES + BATCH_BYTES)

    # Buffering records

    def move_base(self, index: int, term: int) -> None:
        """Move the log's base to this entry, keeping later entries."""
        self.chain = encode_mark(BASE, index, term, self.chain, self._parts)
        self._count += 1
        self.base = (index, term)
        self.last = max(self.last, index)

    def reset(self, index: int, term: int) -> None:
        """Move the log's base to this entry, and discard all entries."""
        self.chain = encode_mark(RESET, index, term, self.chain, self._parts)
        self._count += 1
        self.base = (index, term)
        self.last = index

    def append(self, entries) -> None:
        """Append consecutive entries, replacing any existing entries from the first one's index on."""
        self.chain = encode_entries(entries, self.chain, self._parts)
        self._count += len(entries)
        for entry in entries:
            self.taken_bytes += entry.size_bytes
        self.last = entries[-1].index
        self._highest = max(self._highest, self.last)

    # Writing records

    def flush(self, sync: bool) -> "Operations":
        """Return the operations that write the buffered records.

        Args:
            sync: whether to make these records and all earlier ones durable.
        """
        if not self._count:
            return self.sync() if sync and self._is_unsynced else []
        data = b"".join(self._parts)
        operations: "Operations" = []
        if self.offset + BATCH_BYTES + len(data) > self.size:
            # The previous segment must be synced before the new segment's header declares it durable.
            operations += self.sync() + self.begin_segment(BATCH_BYTES + len(data))
        operations.append(self._batch(data, self._count))
        newest = self.segments[-1]
        newest.highest = max(newest.highest, self._highest)
        self._is_unsynced = True
        if sync:
            operations += self.sync()
        self._parts = []
        self._count = 0
        self._highest = 0
        return operations

    def sync(self) -> "Operations":
        """Return the operations that make everything written durable; older segments are already synced."""
        self._is_unsynced = False
        return [(SYNC, self.segments[-1].name)]

    def mark(self) -> "Operations":
        """Return the operations that write a sync mark, which tells recovery how far the log is durable.

        Used when there is nothing else to write, so that the last batch is covered too.
        """
        operations: "Operations" = []
        if self.offset + BATCH_BYTES > self.size:
            operations += self.sync() + self.begin_segment()
        operations.append(self._batch(b"", 0))
        operations += self.sync()
        self.is_marked = True
        return operations

    def _batch(self, data: bytes, count: int) -> "tuple[object, ...]":
        newest = self.segments[-1]
        synced = self.synced[1] if self.synced[0] == newest.number else HEADER_BYTES
        where = place(self._incarnation, newest.number, self.offset)
        header = encode_batch(where, len(data), count, synced, self._written)
        operation = (WRITE, newest.name, self.offset, header + data)
        self.is_marked = False
        self.offset += BATCH_BYTES + len(data)
        self._written = self.chain
        return operation

    def purge(self, index: int) -> "Operations":
        """Return the operations that delete the oldest segments, as long as they have no entry after `index`.

        Each deletion is durable before the next one, so that a crash leaves no gap.
        """
        operations: "Operations" = []
        while len(self.segments) > 1 and self.segments[0].highest <= index:
            operations += [(DELETE, self.segments.pop(0).name), (SYNC_DIRECTORY,)]
        return operations
