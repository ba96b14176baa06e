"""The store's recent changes, kept so that a watch can resume where it left off, on any member.

The history is part of every snapshot, and has the same limits on every member. A query for changes consists of the byte
`CHANGES`, a key, one byte of flags, and the 8-byte start revision. Release 0.1 rejects every flag but `PREFIX`.

From feature level 8 on, evictable keys have a second history, so that a busy cache cannot push other changes out.
"""

from .kv_commands import CHANGES, EVICTABLE_ROOT, MalformedCommand, check_end, key_field, take_key, take_number
from .kv_ranges import bisect_left
from .kv_summary import Summary, summarize
from .kv_transactions import number_field, take_revision
from .kv_watch_index import WatchIndex

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    # A key and its new value; None if it was deleted.
    Change = tuple[bytes, bytes | None]
    # A revision, a key, its new and its previous value, and the first revision of its transaction (0 if not recorded).
    Record = tuple[int, bytes, bytes | None, bytes | None, int]

MAX_CHANGES = 8192
MAX_BYTES = 4 * 1024 * 1024
# The size that the history is trimmed to when it exceeds its limits, so that trimming is rare.
_LEFT_CHANGES = MAX_CHANGES * 15 // 16
_LEFT_BYTES = MAX_BYTES * 15 // 16
OVERHEAD_BYTES = 64  # added to each change's size, so that empty changes count towards the limit too
MAX_PREVIOUS_BYTES = 4 * 1024 * 1024  # a separate budget, so that previous values never shorten the history
MAX_SUMMARIES = 256
MAX_SUMMARY_BYTES = 1024 * 1024  # for all summaries together
MAX_REPORTED = 1024  # changes per response
MAX_REPORTED_BYTES = 1024 * 1024  # a response ends with the change that reaches this size

FIRST_REVISION = 1  # the revision of the store and of its existing keys when counting starts

_AFTER_EVICTABLE = EVICTABLE_ROOT[:-1] + b"0"  # two comparisons are faster than `startswith`

# The flags of a query.
PREFIX = 1  # the key is a prefix
DETAILED = 2  # each change has two more fields: the previous value, and whether it ends its transaction
PREVIOUS = 4  # with `DETAILED`: fill in the previous value

NO_PREVIOUS = (
    "previous values are recorded only from feature level 5 on; start a new watch, or watch without previous values"
)


def changes(key: bytes, is_prefix: bool, revision: int, flags: int = 0) -> bytes:
    """Encode a query for changes.

    Args:
        key: a key of 1 to 1024 bytes, or a prefix, which may be empty.
        is_prefix: whether `key` is a prefix.
        revision: the first revision of interest, 1 or more.
        flags: 0, `DETAILED`, or `DETAILED | PREVIOUS`.

    Raises:
        OutOfBounds: an argument has the wrong type or size.
    """
    shortest = 0 if is_prefix else 1
    flags |= PREFIX if is_prefix else 0
    return bytes([CHANGES]) + key_field(key, shortest) + bytes([flags]) + number_field("revision", revision)


def decode(data: bytes) -> "tuple[bytes, int, int]":
    """Decode a query for changes into its key, flags and start revision.

    Raises:
        MalformedCommand: the bytes are not such a query.
    """
    key, at = take_key(data, 1, 0)
    flags, at = take_number(data, at, 1, "flag")
    if flags & ~PREFIX not in (0, DETAILED, DETAILED | PREVIOUS):
        raise MalformedCommand(f"the flags {flags} are not supported")
    if not (key or flags & PREFIX):
        raise MalformedCommand("the key must not be empty")
    revision, at = take_revision(data, at, "revision")
    check_end(data, at)
    return key, flags, revision


class History:
    """The latest changes, and the watchers that wait for more.

    A *checkpoint* is made whenever the changes since the last one fill half of the history, so before any of them is
    trimmed. A detailed history then summarizes those changes. Watchers whose clients could not resume once the changes
    are trimmed wake up and send a progress response.

    Args:
        first: the revision of the next change.

    Attributes:
        first: the revision from which all changes are retained.
        next: the revision after the last change, including those passed on to `evictable`.
        evictable: the history that takes the changes of evictable keys, which leaves gaps in this one; or None.
        first_previous: the revision from which previous values are retained.
        checkpoint: the revision of the first change after the last checkpoint.
        summaries: of consecutive runs of changes, up to `checkpoint`.
        is_detailed: whether previous values, transactions and summaries are recorded.
        transaction: the first revision of the current transaction. The store sets it to 0 before each atomic step.
        index: the waiting watchers.
    """

    def __init__(self, first: int, is_detailed: bool = False) -> None:
        self.first = self.next = self.first_previous = self.checkpoint = first
        self.summaries: list[Summary] = []
        self.is_detailed = is_detailed
        self.transaction = 0
        self.index = WatchIndex()
        self.evictable: History | None = None
        # One item per change from `first` on. Separate lists are cheaper to measure, trim and copy than one of tuples.
        self._revisions: list[int] = []
        self._keys: list[bytes] = []
        self._values: list[bytes | None] = []
        self._transactions: list[int] = []
        self._previous: list[bytes | None] = []  # from `first_previous` on
        self._bytes = 0
        self._previous_bytes = 0
        self._older_bytes = 0  # the part of `_bytes` that precedes `checkpoint`
        self._due = self._due_bytes = 0  # no checkpoint or trimming is due while the count and `_bytes` are below these
        self._horizon = first  # clients that are behind this revision need a progress response

    @staticmethod
    def restored(
        bounds: "tuple[int, int, int, int]",
        revisions: "list[int]",
        changes: "list[Change]",
        transactions: "list[int]",
        previous: "list[bytes | None]",
        summaries: "list[Summary]",
    ) -> "History":
        """Return a detailed history with these contents.

        Args:
            bounds: `first`, `next`, `first_previous` and `checkpoint`.
            previous: belongs to the last changes.
        """
        history = History(bounds[0], True)
        _, history.next, history.first_previous, history.checkpoint = bounds
        history.summaries = summaries
        history._revisions = revisions
        history._keys = [key for key, _ in changes]
        history._values = [value for _, value in changes]
        history._transactions = transactions
        history._previous = previous
        history._bytes = history._oldest_bytes(len(changes))
        history._previous_bytes = _total_bytes(previous)
        history._older_bytes = history._oldest_bytes(history._count_before(history.checkpoint))
        history._trim_summaries()
        return history

    def record_details(self) -> None:
        """Record details from now on."""
        if not self.is_detailed:
            self.is_detailed = True
            # Checkpoints were not replicated until now, so members may have made them at different revisions.
            self.checkpoint = self._horizon = self.first
            self._older_bytes = self._due = 0

    def set_evictable_apart(self) -> None:
        """Pass the changes of evictable keys to a history of their own from now on."""
        # Snapshots now record these numbers, and a member that has restored an earlier one knows none below `first`.
        self._transactions = [transaction and max(transaction, self.first) for transaction in self._transactions]
        self.evictable = History(FIRST_REVISION + 1, True)
        self.wake_all()

    def parts_for(self, key: bytes, is_prefix: bool) -> "tuple[History, ...]":
        """Return the histories that may have changes to a key or prefix."""
        may_match = key.startswith(EVICTABLE_ROOT) or (is_prefix and EVICTABLE_ROOT.startswith(key))
        return (self, self.evictable) if may_match and self.evictable is not None else (self,)

    def add(self, key: bytes, value: "bytes | None", previous: "bytes | None" = None) -> None:
        """Add a change, and pass it to its watchers. If that exceeds the limits, trim a batch of the oldest changes."""
        revision = self.next
        self.next = revision + 1
        if self.is_detailed:
            transaction = self.transaction = self.transaction or revision
            evictable = self.evictable
            if evictable is not None and EVICTABLE_ROOT <= key < _AFTER_EVICTABLE:
                evictable.next = revision
                evictable.transaction = transaction
                evictable.add(key, value, previous)
                return
            self._previous.append(previous)
        else:
            transaction = 0
            self.first_previous = self.next
        self._revisions.append(revision)
        self._keys.append(key)
        self._values.append(value)
        self._transactions.append(transaction)
        self._bytes += OVERHEAD_BYTES + len(key) + (0 if value is None else len(value))
        if previous and transaction:
            self._previous_bytes += len(previous)
            if self._previous_bytes > MAX_PREVIOUS_BYTES:
                self._trim_previous(MAX_PREVIOUS_BYTES * 15 // 16)
        if self.index.watchers:
            for watcher in self.index.matching(key):
                watcher.on_change((revision, key, value, previous, transaction))
        if len(self._keys) >= self._due or self._bytes >= self._due_bytes:
            self._enforce_limits()

    def wake_all(self) -> None:
        """Wake all watchers, because the store is changing in a way that this history does not record."""
        for watcher in list(self.index.watchers):
            watcher.on_reset()

    def revisions(self) -> "list[int]":
        """Return the revision of each retained change."""
        return list(self._revisions)

    def items(self) -> "list[Change]":
        """Return all retained changes, oldest first."""
        return list(zip(self._keys, self._values))

    def transactions(self) -> "list[int]":
        """Return the transaction of each retained change."""
        return list(self._transactions)

    def previous_values(self) -> "list[bytes | None]":
        """Return the previous values from `first_previous` on."""
        return list(self._previous)

    def matching(self, key: bytes, is_prefix: bool, revision: int) -> "Iterator[Record]":
        """Yield the changes to a key or prefix from `revision` on, as far as they are retained."""
        keys = self._keys
        for at in range(self._count_before(revision), len(keys)):
            changed = keys[at]
            if changed.startswith(key) if is_prefix else changed == key:
                offset = at - len(keys) + len(self._previous)
                previous = self._previous[offset] if offset >= 0 else None
                yield self._revisions[at], changed, self._values[at], previous, self._transactions[at]

    def has(self, revision: int) -> bool:
        """Whether the change with this revision is retained here."""
        return self._count_before(revision) < self._count_before(revision + 1)

    def may_have_trimmed(self, key: bytes, is_prefix: bool, revision: int) -> bool:
        """Return whether a key or prefix may have changed from `revision` up to `first`, the trimmed part."""
        if not self.summaries or revision < self.summaries[0].first:
            return True
        trimmed = [summary for summary in self.summaries if revision < summary.next and summary.first < self.first]
        return any(summary.may_have_changed(key, is_prefix, revision) for summary in trimmed)

    def can_resume(self, key: bytes, is_prefix: bool, revision: int, newest: int = MAX_SUMMARIES) -> bool:
        """Return whether a quiet watch could resume at `revision` even if the changes before `checkpoint` were trimmed.

        Args:
            newest: the number of summaries to check, if the caller has checked the older ones before.
        """
        if revision < self._horizon:
            return False
        for summary in self.summaries[-newest:]:
            if revision < summary.next and summary.may_have_changed(key, is_prefix, revision):
                return False
        return True

    def __getstate__(self) -> "dict[str, object]":
        return dict(self.__dict__, index=WatchIndex())  # nobody waits on a copy

    def _count_before(self, revision: int) -> int:
        return bisect_left(self._revisions, revision)

    def _enforce_limits(self) -> None:
        """Make a checkpoint and trim the history if either is due, and note when to check again."""
        older = self._count_before(self.checkpoint)
        if 2 * (self._bytes - self._older_bytes) >= MAX_BYTES or 2 * (len(self._keys) - older) >= MAX_CHANGES:
            self._make_checkpoint(older)
        if self._bytes > MAX_BYTES or len(self._keys) > MAX_CHANGES:
            self._trim()
        self._due = min(self._count_before(self.checkpoint) + MAX_CHANGES // 2, MAX_CHANGES + 1)
        self._due_bytes = min(self._older_bytes + MAX_BYTES // 2, MAX_BYTES + 1)

    def _make_checkpoint(self, older: int) -> None:
        if self.is_detailed:
            self.summaries.append(summarize(self.checkpoint, self._keys[older:], self._revisions[older:]))
        self.checkpoint = self.next
        self._older_bytes = self._bytes
        self._trim_summaries()
        for watcher in self.index.watchers:
            watcher.on_checkpoint(self)

    def _trim_summaries(self) -> None:
        """Drop the summaries beyond the limits, and move the horizon to the middle of the limits."""
        self._horizon = self.checkpoint
        count = size_bytes = 0
        for summary in reversed(self.summaries):
            size_bytes += summary.size_bytes
            if count == MAX_SUMMARIES or size_bytes > MAX_SUMMARY_BYTES:
                break
            count += 1
            if 2 * count <= MAX_SUMMARIES and 2 * size_bytes <= MAX_SUMMARY_BYTES:
                self._horizon = summary.first
        del self.summaries[: len(self.summaries) - count]

    def _oldest_bytes(self, count: int) -> int:
        """Return the size of the oldest `count` changes."""
        return OVERHEAD_BYTES * count + sum(map(len, self._keys[:count])) + _total_bytes(self._values[:count])

    def _trim(self) -> None:
        count = max(len(self._keys) - _LEFT_CHANGES, 0)
        freed_bytes = self._oldest_bytes(count)
        while self._bytes - freed_bytes > _LEFT_BYTES:
            freed_bytes += OVERHEAD_BYTES + len(self._keys[count]) + len(self._values[count] or b"")
            count += 1
        self.first = self._revisions[count - 1] + 1
        del self._revisions[:count], self._keys[:count], self._values[:count], self._transactions[:count]
        self._bytes -= freed_bytes
        self._older_bytes -= freed_bytes
        self._trim_previous(MAX_PREVIOUS_BYTES)

    def _trim_previous(self, left_bytes: int) -> None:
        """Drop the previous values of trimmed changes, and more until at most `left_bytes` remain."""
        values = self._previous
        count = max(len(values) - len(self._keys), 0)
        self._previous_bytes -= _total_bytes(values[:count])
        while self._previous_bytes > left_bytes:
            self._previous_bytes -= len(values[count] or b"")
            count += 1
        del values[:count]
        without = len(self._keys) - len(values)
        self.first_previous = self._revisions[without - 1] + 1 if without else self.first


def _total_bytes(values: "list[bytes | None]") -> int:
    return sum(map(len, filter(None, values)))
