"""The latest changes of the store, so that a watch can resume where it left off, on any member.

The history is part of the snapshots, and has the same bounds on every member. A query for changes is the byte
`CHANGES`, a key, a byte that is 1 if the key is a prefix and else 0, and the first revision of interest, in 8 bytes.
"""

from .kv_commands import CHANGES, MalformedCommand, check_end, key_field, take_key, take_number
from .kv_transactions import number_field, take_revision

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    # A key and its new value; None if it was deleted.
    Change = tuple[bytes, bytes | None]

MAX_CHANGES = 8192
MAX_BYTES = 4 * 1024 * 1024
# The size that the history is trimmed to when it exceeds its bounds, so that trimming is rare.
_LEFT_CHANGES = MAX_CHANGES * 15 // 16
_LEFT_BYTES = MAX_BYTES * 15 // 16
OVERHEAD_BYTES = 64  # counted for each change on top of its key and value, so that empty ones are bounded too
MAX_REPORTED = 1024  # changes per response
MAX_REPORTED_BYTES = 1024 * 1024  # a response ends with the change that brings it to this size

FIRST_REVISION = 1  # of a store that starts counting revisions, and of all its existing keys


def changes(key: bytes, is_prefix: bool, revision: int) -> bytes:
    """Encode a query for changes.

    Args:
        key: a key of 1 to 1024 bytes, or a prefix, which may be empty.
        is_prefix: whether it is a prefix.
        revision: the first revision of interest, 1 or more.

    Raises:
        OutOfBounds: an argument has the wrong type or size.
    """
    shortest = 0 if is_prefix else 1
    return bytes([CHANGES]) + key_field(key, shortest) + bytes([is_prefix]) + number_field("revision", revision)


def decode(data: bytes) -> "tuple[bytes, bool, int]":
    """Return the key, whether it is a prefix, and the revision of a query for changes.

    Raises:
        MalformedCommand: the bytes are not such a query.
    """
    key, at = take_key(data, 1, 0)
    flag, at = take_number(data, at, 1, "flag")
    if flag > 1 or not (key or flag):
        raise MalformedCommand("whether a prefix is meant must be told by 0 or 1, and a key have a byte")
    revision, at = take_revision(data, at, "revision")
    check_end(data, at)
    return key, flag == 1, revision


class History:
    """The latest changes.

    Args:
        first: the revision of the next change.

    Attributes:
        first: the revision of the earliest change that is kept, or of the next one if none is.
    """

    def __init__(self, first: int) -> None:
        self.first = first
        self._kept: list[Change] = []
        self._bytes = 0

    @property
    def next(self) -> int:
        return self.first + len(self._kept)

    def add(self, key: bytes, value: "bytes | None") -> None:
        """Add a change; beyond the bounds the earliest changes are removed, many at once."""
        self._kept.append((key, value))
        self._bytes += OVERHEAD_BYTES + len(key) + (0 if value is None else len(value))
        if self._bytes > MAX_BYTES or len(self._kept) > MAX_CHANGES:
            self._forget()

    def _forget(self) -> None:
        kept = self._kept
        count = 0
        while len(kept) - count > _LEFT_CHANGES or self._bytes > _LEFT_BYTES:
            key, value = kept[count]
            self._bytes -= OVERHEAD_BYTES + len(key) + (0 if value is None else len(value))
            count += 1
        del kept[:count]
        self.first += count

    def items(self) -> "list[Change]":
        """Return all changes that are kept, earliest first."""
        return list(self._kept)

    def told(
        self, revision: int, is_meant: "Callable[[bytes], bool]"
    ) -> "tuple[int, list[tuple[int, bytes, bytes | None]]]":
        """Return the changes from a revision on that fit into one response, and the revision from which to continue.

        Args:
            revision: `first` or later.
            is_meant: returns whether the changes of a key are of interest.
        """
        found: list[tuple[int, bytes, bytes | None]] = []
        size_bytes = 0
        for at in range(revision - self.first, len(self._kept)):
            key, value = self._kept[at]
            if is_meant(key):
                found.append((self.first + at, key, value))
                size_bytes += OVERHEAD_BYTES + len(key) + (0 if value is None else len(value))
                if len(found) == MAX_REPORTED or size_bytes >= MAX_REPORTED_BYTES:
                    return self.first + at + 1, found
        return self.next, found
