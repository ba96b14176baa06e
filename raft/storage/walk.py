"""Iterates over all records of a log, from the first segment to the last, for tools that inspect it."""

from .identity import read_identity
from .scan import SegmentScan, end_of, is_empty_segment
from .segment import HEADER_BYTES, damaged, file_name, number_of, read_header

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from .segment import Record


def walk(disk: "Any") -> "Iterator[tuple[str, Record]]":
    """Yield (name of the segment, `Record`) for every record, in the order in which they were written.

    Raises:
        NoDataDirectory: the directory is not a data directory.
        NewerFormat: a newer release wrote the directory.
        DamagedStorage: a record is corrupt; everything before it has been yielded.
    """
    incarnation = read_identity(disk).incarnation
    numbers = sorted([number for number in [number_of(name) for name in disk.names()] if number is not None])
    if not numbers:
        raise damaged(1, 0, "the log is missing")
    for position in range(len(numbers)):
        number = numbers[position]
        if number != numbers[0] + position:
            raise damaged(numbers[0] + position, 0, "the file is missing")
        name = file_name(number)
        header = read_header(disk.read(name, 0, HEADER_BYTES), name)
        if header is None or header.incarnation != incarnation:
            if position and number == numbers[-1] and is_empty_segment(disk, number, incarnation):
                return  # the member crashed before using this segment
            raise damaged(number, 0, "its header is corrupt")
        end = end_of(disk, number, incarnation)
        scanned = SegmentScan(disk, number, incarnation, header.chain, end)
        for batch in scanned.batches():
            for record in batch.records:
                yield name, record
        if end is not None and scanned.end != end:
            raise damaged(number, scanned.end, f"according to the next segment, this one should end at offset {end}")
