"""The section of a snapshot that holds the details of the history, from feature level 5 on.

It follows the changes, and consists of:

- the revision of the checkpoint, the first revision with a previous value, and the number of summaries;
- a byte per change: 0 if its transaction was not recorded, 1 if it begins a transaction, 2 if it continues one.
  In format 4, which may have gaps, there are instead the next revision, each change's revision, and its transaction;
- each previous value: 4 bytes with its length plus one (0 for an absent key), and the value;
- each summary: its first and next revisions, the number of ranges and the size of the hashes; then each range's two
  keys and revision, and the hashes.

Revisions have 8 bytes, counts and sizes 4, and the lengths of keys 2. All are big-endian.
"""

import struct

from . import kv_history, kv_summary
from .kv_commands import MAX_VALUE_BYTES, PIECE_BYTES, MalformedCommand, key_field
from .kv_history import History
from .kv_summary import Summary

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from .kv_history import Change
    from .snapshot_reader import Reader

_UNKNOWN, _BEGINS, _CONTINUES = 0, 1, 2


def encode(history: History, has_gaps: bool = False) -> "Iterator[bytes]":
    """Encode the current details incrementally. Later changes do not affect the result."""
    head = struct.pack(">QQI", history.checkpoint, history.first_previous, len(history.summaries))
    transactions = history.transactions()
    if has_gaps:
        head += struct.pack(f">{1 + 2 * len(transactions)}Q", history.next, *(history.revisions() + transactions))
    else:
        pairs = zip([0] + transactions, transactions)
        head += bytes([_UNKNOWN if not own else _CONTINUES if own == before else _BEGINS for before, own in pairs])
    return _pieces(head, history.previous_values(), list(history.summaries))


def _pieces(head: bytes, values: "list[bytes | None]", summaries: "list[Summary]") -> "Iterator[bytes]":
    yield head
    piece = bytearray()
    for value in values:
        piece += b"\x00\x00\x00\x00" if value is None else (len(value) + 1).to_bytes(4, "big") + value
        if len(piece) >= PIECE_BYTES:
            yield bytes(piece)
            piece = bytearray()
    if piece:
        yield bytes(piece)
    for summary in summaries:
        ranges = [key_field(low) + key_field(high) + struct.pack(">Q", newest) for low, high, newest in summary.ranges]
        sizes = struct.pack(">QQII", summary.first, summary.next, len(ranges), len(summary.hashes))
        yield sizes + b"".join(ranges) + summary.hashes


def decode(reader: "Reader", first: int, changes: "list[Change]", has_gaps: bool = False) -> History:
    """Read the details of the changes from revision `first` on, and return the whole history.

    Raises:
        MalformedCommand, MalformedSnapshot: the bytes are not such details.
    """
    checkpoint, first_previous, count = struct.unpack(">QQI", reader.take(20))
    if has_gaps:
        (next,) = _numbers(reader, 1)
        revisions = _numbers(reader, len(changes))
    else:
        next = first + len(changes)
        revisions = list(range(first, next))
    are_sorted = all(earlier < later for earlier, later in zip([first - 1] + revisions, revisions + [next]))
    are_within = first <= checkpoint <= next and first <= first_previous <= next
    if not (are_sorted and are_within and count <= kv_history.MAX_SUMMARIES):
        raise MalformedCommand("the details of the history do not match its changes")
    transactions = _numbers(reader, len(changes)) if has_gaps else _transactions_in(reader.take(len(changes)), first)
    previous = [_previous(reader) for revision in revisions if revision >= first_previous]
    summaries = [_summary(reader) for _ in range(count)]
    bounds = first, next, first_previous, checkpoint
    return History.restored(bounds, revisions, changes, transactions, previous, summaries)


def _numbers(reader: "Reader", count: int) -> "list[int]":
    return list(struct.unpack(f">{count}Q", reader.take(8 * count)))


def _transactions_in(marks: bytes, first: int) -> "list[int]":
    transactions = []
    transaction = 0
    for revision, mark in enumerate(marks, first):
        if mark != _CONTINUES:
            transaction = revision if mark == _BEGINS else 0
        transactions.append(transaction)
    return transactions


def _previous(reader: "Reader") -> "bytes | None":
    length = int.from_bytes(reader.take(4), "big") - 1
    if length > MAX_VALUE_BYTES:
        raise MalformedCommand(f"a previous value has {length} bytes; the limit is {MAX_VALUE_BYTES}")
    return None if length < 0 else reader.take(length)


def _summary(reader: "Reader") -> Summary:
    first, next, count, hash_bytes = struct.unpack(">QQII", reader.take(24))
    if count > kv_summary.MAX_RANGES or hash_bytes > kv_history.MAX_SUMMARY_BYTES:
        raise MalformedCommand("a summary of changes is too large")
    ranges = [(_key(reader), _key(reader), int.from_bytes(reader.take(8), "big")) for _ in range(count)]
    return Summary(first, next, ranges, reader.take(hash_bytes))


def _key(reader: "Reader") -> bytes:
    return reader.take(int.from_bytes(reader.take(2), "big"))
