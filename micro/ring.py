"""A fixed-size ring buffer of log entries.

`Ring` implements the list operations that `raft.log.Log` uses. All memory is allocated up front: a circular byte
buffer, and a table of each entry's offset. `Entry` objects are created on access.
"""

import struct

from raft import const
from raft.entries import OVERHEAD_BYTES, Entry

TYPE_CHECKING = const(False)
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_HEADER = const("<QQIB")  # term, log time, size of the data, kind
_HEADER_BYTES = const(21)  # less than OVERHEAD_BYTES, so entries never exceed their accounted size


class RingIsFull(Exception):
    """An entry does not fit in the in-memory log buffer."""

    def __init__(self, entry: Entry, ring: "Ring") -> None:
        super().__init__(
            f"the log has {ring.used_bytes} of {ring.capacity_bytes} bytes, and entry {entry.index} takes "
            f"{entry.size_bytes} more: start with a larger capacity_bytes"
        )


class Ring:
    """A ring buffer of consecutive log entries, whose `Entry.size_bytes` total at most `capacity_bytes`.

    A slice is a view: use it before the ring changes.
    """

    __slots__ = ("_bytes", "_count", "_end", "_first", "_index", "_offsets", "capacity_bytes", "used_bytes")

    def __init__(self, capacity_bytes: int) -> None:
        self.capacity_bytes = capacity_bytes
        self.used_bytes = 0
        # A header may begin in the ring's last byte. Only data wraps around; headers never do.
        self._bytes = memoryview(bytearray(capacity_bytes + _HEADER_BYTES))
        self._offsets = [0] * (capacity_bytes // OVERHEAD_BYTES)  # each entry's offset in `_bytes`; circular too
        self._first = 0  # position of the first entry in `_offsets`
        self._count = 0
        self._end = 0  # where the next entry begins
        self._index = 0  # index of the first entry

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, key):
        # Let `range` interpret the index or slice, because boards cannot read a slice's bounds.
        where = range(self._count)[key]
        return self._entry(where) if isinstance(where, int) else Part(self, where)

    def __iter__(self) -> "Iterator[Entry]":
        for position in range(self._count):
            yield self._entry(position)

    def runs(self) -> "Iterator[tuple[Entry, int]]":
        """Yield (entry, run length) pairs; see `terms.Terms`."""
        for entry in self:
            yield entry, 1

    def __iadd__(self, entries: "Iterable[Entry]") -> "Ring":
        for entry in entries:
            self._append(entry)
        return self

    def __delitem__(self, key: slice) -> None:
        where = range(self._count)[key]
        if not where:
            return
        for position in where:
            self.used_bytes -= OVERHEAD_BYTES + self._header(position)[2]
        if where[0] == 0:
            self._first = (self._first + len(where)) % len(self._offsets)
            self._index += len(where)
        else:
            assert where[-1] == self._count - 1, "entries leave only at the ends"
            self._end = self._offset(where[0])
        self._count -= len(where)

    def _offset(self, position: int) -> int:
        return self._offsets[(self._first + position) % len(self._offsets)]

    def _header(self, position: int) -> "tuple[int, int, int, int]":
        return struct.unpack_from(_HEADER, self._bytes, self._offset(position))

    def _entry(self, position: int) -> Entry:
        term, stamp_ms, size, kind = self._header(position)
        begin = (self._offset(position) + _HEADER_BYTES) % self.capacity_bytes
        end = begin + size
        data = bytes(self._bytes[begin : min(end, self.capacity_bytes)])
        if end > self.capacity_bytes:
            data += bytes(self._bytes[: end - self.capacity_bytes])
        return Entry(self._index + position, term, kind, data, stamp_ms)

    def _append(self, entry: Entry) -> None:
        if self.used_bytes + entry.size_bytes > self.capacity_bytes:
            raise RingIsFull(entry, self)
        if not self._count:
            self._index = entry.index
        data = entry.data
        struct.pack_into(_HEADER, self._bytes, self._end, entry.term, entry.stamp_ms, len(data), entry.kind)
        self._offsets[(self._first + self._count) % len(self._offsets)] = self._end
        begin = (self._end + _HEADER_BYTES) % self.capacity_bytes
        fitting = min(len(data), self.capacity_bytes - begin)
        self._bytes[begin : begin + fitting] = data[:fitting]
        if fitting < len(data):
            self._bytes[: len(data) - fitting] = data[fitting:]
        self._end = (begin + len(data)) % self.capacity_bytes
        self._count += 1
        self.used_bytes += entry.size_bytes


class Part:
    """A slice of a ring, whose entries are created on access."""

    __slots__ = ("_ring", "_where")

    def __init__(self, ring: Ring, where: range) -> None:
        self._ring = ring
        self._where = where

    def __len__(self) -> int:
        return len(self._where)

    def __getitem__(self, key):
        where = self._where[key]
        return self._ring[where] if isinstance(where, int) else Part(self._ring, where)

    def __iter__(self) -> "Iterator[Entry]":
        for position in self._where:
            yield self._ring[position]
