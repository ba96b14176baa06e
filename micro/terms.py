"""A witness's log: the term of each entry, run-length encoded, and the configurations.

A witness never leads and stores no commands, so thousands of entries take no more memory than one. An ordinary `Ring`
could not hold all the entries that busy servers have in flight. The reconstructed entries suffice for voting and for
quorums: each is a command unless it is a configuration, and has the log time of the newest entry.
"""

from raft import const
from raft.entries import COMMAND, CONFIGURATION, OVERHEAD_BYTES, Entry

from .ring import Ring

TYPE_CHECKING = const(False)
if TYPE_CHECKING:
    from collections.abc import Iterator


class Terms(Ring):
    """A witness's log: consecutive entries without their command data."""

    __slots__ = ("_begins", "_configurations", "_stamp_ms", "_terms")

    def __init__(self) -> None:
        Ring.__init__(self, 0)
        self._begins: "list[int]" = []  # the first index of each term
        self._terms: "list[int]" = []  # the term of each run in `_begins`
        self._configurations: "list[Entry]" = []
        self._stamp_ms = 0

    def runs(self) -> "Iterator[tuple[Entry, int]]":
        """Yield (entry, run length) pairs."""
        ends = self._begins[1:] + [self._index + self._count]
        for entry in self._configurations:
            ends += [entry.index, entry.index + 1]
        begin = self._index
        for end in sorted(ends):
            if end > begin:
                yield self._entry(begin - self._index), end - begin
                begin = end

    def __delitem__(self, key: slice) -> None:
        where = range(self._count)[key]
        if not where:
            return
        if where[0] == 0:
            self._index += len(where)
        self._count -= len(where)
        end = self._index + self._count
        while self._begins and (self._begins[-1] >= end or not self._count):
            self._begins.pop()
            self._terms.pop()
        while len(self._begins) > 1 and self._begins[1] <= self._index:
            self._begins.pop(0)
            self._terms.pop(0)
        self._configurations = [entry for entry in self._configurations if self._index <= entry.index < end]
        self._measure()

    def _append(self, entry: Entry) -> None:
        if not self._count:
            self._index = entry.index
        self._count += 1
        self._stamp_ms = entry.stamp_ms
        if not self._terms or self._terms[-1] != entry.term:
            self._begins.append(entry.index)
            self._terms.append(entry.term)
            self._measure()
        if entry.kind == CONFIGURATION:
            self._configurations.append(entry)
            self._measure()

    def _entry(self, position: int) -> Entry:
        index = self._index + position
        for entry in self._configurations:
            if entry.index == index:
                return entry
        term = len(self._begins) - 1
        while self._begins[term] > index:
            term -= 1
        return Entry(index, self._terms[term], COMMAND, b"", self._stamp_ms)

    def _measure(self) -> None:
        self.used_bytes = len(self._terms) * OVERHEAD_BYTES + sum([entry.size_bytes for entry in self._configurations])
