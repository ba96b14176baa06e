"""The store's recent changes, kept so that a watch can resume where it left off, on any member.

The history is part of every snapshot, and has the same limits on every member. A query for changes consists of the byte
`CHANGES`, a key, a 1-byte prefix flag (0 or 1), and the 8-byte start revision.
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
# The size that the history is trimmed to when it exceeds its limits, so that trimming is rare.
_LEFT_CHANGES = MAX_CHANGES * 15 // 16
_LEFT_BYTES = MAX_BYTES * 15 // 16
OVERHEAD_BYTES = 64  # added to each change's size, so that empty changes count towards the limit too
MAX_REPORTED = 1024  # changes per response
MAX_REPORTED_BYTES = 1024 * 1024  # a response ends with the change that reaches this size

FIRST_REVISION = 1  # the revision of the store and of its existing keys when counting starts


def changes(key: bytes, is_prefix: bool, revision: int) -> bytes:
    """Encode a query for changes.

    Args:
        key: a key of 1 to 1024 bytes, or a prefix, which may be empty.
        is_prefix: whether `key` is a prefix.
        revision: the first revision of interest, 1 or more.

    Raises:
        OutOfBounds: an argument has the wrong type or size.
    """
    shortest = 0 if is_prefix else 1
    return bytes([CHANGES]) + key_field(key, shortest) + bytes([is_prefix]) + number_field("revision", revision)


def decode(data: bytes) -> "tuple[bytes, bool, int]":
    """Decode a query for changes into its key, prefix flag and start revision.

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
        first: the revision of the oldest retained change, or of the next change if the history is empty.
    """

    def __init__(self, first: int) -> None:
        self.first = first
        self._kept: list[Change] = []
        self._bytes = 0

    @property
    def next(self) -> int:
        return self.first + len(self._kept)

    def add(self, key: bytes, value: "bytes | None") -> None:
        """Add a change. If that exceeds the limits, trim a batch of the oldest changes."""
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
        """Return all retained changes, oldest first."""
        return list(self._kept)

    def told(
        self, revision: int, is_meant: "Callable[[bytes], bool]"
    ) -> "tuple[int, list[tuple[int, bytes, bytes | None]]]":
        """Return as many changes from `revision` on as fit into one response, and the revision to resume from.

        Args:
            revision: `first` or later.
            is_meant: returns whether a key is being watched.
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
