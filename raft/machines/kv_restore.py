"""Builds a store's tables and indexes from a snapshot of any format."""

from . import kv_snapshot
from .kv_commands import EVICTABLE_ROOT, QUEUE_ROOT, MalformedCommand, decode_runs
from .kv_history import FIRST_REVISION, History
from .kv_leases import Leases
from .kv_quota import KEY_OVERHEAD_BYTES
from .kv_ranges import Order
from .kv_view import FIRST_SUFFIX, UNCOUNTED

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from .kv_eviction import EvictableKeys
    from .kv_queues import Queues

_AFTER_QUEUES = QUEUE_ROOT[:-1] + b"0"


class Restored:
    """The contents of a snapshot, which may be split into chunks anywhere. See `KeyValue` for the attributes.

    The work is done as the chunks are consumed, with little left for the end, so that the caller can do other work
    between them.

    Raises:
        MalformedCommand: the bytes are not a snapshot.
    """

    def __init__(self, chunks: "Iterable[bytes]") -> None:
        begin, chunks = _begin_of(chunks)
        if b"\x80" <= begin < b"\x90":  # a msgpack map, in a snapshot from before the members agreed on a machine
            raise MalformedCommand("the snapshot is a typed machine's; start this member with the cluster's machine")
        self.values: dict[bytes, bytes] = {}
        self.order = Order(self.values)
        self.leases = Leases()
        self.history = History(FIRST_REVISION + 1)
        self.queues: Queues | None = None
        self.evictable: EvictableKeys | None = None
        self.quota_bytes: int | None = None  # None below feature level 5
        self.key_bytes = 0
        self.revision = 0
        self.has_uncounted_changes = begin != kv_snapshot.MARK[:2]
        if self.has_uncounted_changes:
            for keys, found, _ in decode_runs(chunks, 0, 0):
                self._add(keys, [value + UNCOUNTED for value in found])
        else:
            self._add_counted(chunks)

    def _add_counted(self, chunks: "Iterable[bytes]") -> None:
        self.quota_bytes, eviction, self.leases, self.history, runs = kv_snapshot.decode_runs(chunks)
        self.revision = self.history.next - 1
        if eviction is not None:
            from .kv_eviction import EvictableKeys  # imported lazily, because most stores have no cache

            self.evictable = EvictableKeys(self.values, *eviction)
        # Summaries let a watch start before the oldest retained change.
        oldest = min([self.history.first] + [summary.first for summary in self.history.summaries])
        for keys, held in runs:
            self._add(keys, held)
            if oldest == FIRST_REVISION + 1 and not self.has_uncounted_changes:
                self.has_uncounted_changes = any(value.endswith(FIRST_SUFFIX) for value in held)

    def _add(self, keys: "list[bytes]", held: "list[bytes]") -> None:
        """Add a sorted run of keys, with what the table holds for them."""
        self.order.add_next(keys)
        self.values.update(zip(keys, held))
        self.key_bytes += (KEY_OVERHEAD_BYTES - 8) * len(keys) + sum(map(len, keys)) + sum(map(len, held))
        if self.evictable is not None and keys[-1] >= EVICTABLE_ROOT:
            self.evictable.adopt(keys)
        if keys[0] < _AFTER_QUEUES and keys[-1] >= QUEUE_ROOT:
            for key in keys:
                if key.startswith(QUEUE_ROOT):
                    self._get_queues().follow(key, 1)

    def _get_queues(self) -> "Queues":
        if self.queues is None:
            from .kv_queues import Queues  # likewise

            self.queues = Queues(self.values)
        return self.queues


def _begin_of(chunks: "Iterable[bytes]") -> "tuple[bytes, Iterator[bytes]]":
    """Return the first two bytes (fewer if the data is shorter), and all the chunks, including those bytes."""
    rest = iter(chunks)
    begin = b""
    for chunk in rest:
        begin += chunk
        if len(begin) >= 2:
            break
    return begin[:2], _with(begin, rest)


def _with(begin: bytes, rest: "Iterator[bytes]") -> "Iterator[bytes]":
    yield begin
    yield from rest
