"""Summaries of which keys changed, which outlast the changes themselves.

A client that waits on quiet keys knows only an old revision. When it reconnects, the summaries prove that it has missed
nothing, although the history no longer reaches back that far. Without them, every waiting client would need a progress
response every few thousand writes.
"""

import heapq
import struct
from binascii import crc32

from .kv_ranges import bisect_left

TYPE_CHECKING = False
if TYPE_CHECKING:
    # The lowest and the highest key of a range, and the revision of the last change in it.
    KeyRange = tuple[bytes, bytes, int]

MAX_RANGES = 32  # per summary


class Summary:
    """A lossy record of consecutive changes: it may claim that a key changed when it did not, but never the reverse.

    Attributes:
        first, next: the revisions that it covers, from `first` to before `next`. Some may be in another history.
        ranges: sorted, disjoint key ranges that contain every changed key.
        hashes: the CRC-32 of each change's key, in order, which tells keys within a range apart. Empty if each range is
            a single key.
        size_bytes: approximate encoded size.
    """

    def __init__(self, first: int, next: int, ranges: "list[KeyRange]", hashes: bytes) -> None:
        self.first = first
        self.next = next
        self.ranges = ranges
        self.hashes = hashes
        self.size_bytes = len(hashes) + sum([12 + len(low) + len(high) for low, high, _ in ranges])
        self._highs = [high for _, high, _ in ranges]

    def may_have_changed(self, key: bytes, is_prefix: bool, revision: int) -> bool:
        """Return whether a key, or a key with a prefix, may have changed at `revision` or later."""
        ranges = self.ranges
        for at in range(bisect_left(self._highs, key), len(ranges)):
            low, _, newest = ranges[at]
            if low > key and not (is_prefix and low.startswith(key)):
                break
            if newest >= revision:
                if is_prefix or not self.hashes:
                    return True
                start = max(len(self.hashes) - 4 * (self.next - revision), 0)
                return self.hashes.find(struct.pack(">I", crc32(key)), start) >= 0
        return False


def summarize(first: int, keys: "list[bytes]", revisions: "list[int]") -> Summary:
    """Summarize the one or more changes from revision `first` on, given the key and the revision of each."""
    newest = dict(zip(keys, revisions))
    ranges = [(run[0], run[-1], max(map(newest.__getitem__, run))) for run in _runs(sorted(newest))]
    hashes = b"" if len(ranges) == len(newest) else struct.pack(f">{len(keys)}I", *map(crc32, keys))
    return Summary(first, revisions[-1] + 1, ranges, hashes)


def _runs(keys: "list[bytes]") -> "list[list[bytes]]":
    """Split sorted keys into at most `MAX_RANGES` runs, cutting first where neighbours share the shortest prefix."""
    single: list[tuple[int, int]] = []
    splittable = [(0, 0, len(keys))]  # a heap of runs: the length of the common prefix, start and end
    while splittable and len(single) + len(splittable) < MAX_RANGES:
        _, start, end = heapq.heappop(splittable)
        if end - start == 1:
            single.append((start, end))
            continue
        shared = _shared(keys[start], keys[end - 1])
        cut = bisect_left(keys, keys[end - 1][: shared + 1])
        for low, high in ((start, cut), (cut, end)):
            heapq.heappush(splittable, (_shared(keys[low], keys[high - 1]), low, high))
    return [keys[start:end] for start, end in sorted(single + [(start, end) for _, start, end in splittable])]


def _shared(low: bytes, high: bytes) -> int:
    """Return the length of the common prefix of two keys, the lower one first."""
    for at in range(len(low)):
        if low[at] != high[at]:
            return at
    return len(low)
