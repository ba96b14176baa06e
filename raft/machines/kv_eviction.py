"""Evictable keys: those under `EVICTABLE_ROOT`, which count against a budget of their own instead of the quota.

The next segment of a key is its *group*. The victim is the least recently written key of the largest group, so a flood
in one group leaves the smaller ones alone. Reads cannot count as uses, since they are not in the log.

The order follows from the keys and their revisions, so snapshots do not record it.
"""

import heapq

from .kv_commands import EVICTABLE_ROOT
from .kv_quota import KEY_OVERHEAD_BYTES, LEASE_OVERHEAD_BYTES, MAX_EVICTIONS
from .kv_sorted import SortedSet
from .kv_view import revision_in

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

_SPARE = 64  # stale heap entries allowed before a rebuild


class _Group:
    __slots__ = ("ages", "size_bytes")

    def __init__(self) -> None:
        self.size_bytes = 0
        self.ages = SortedSet()  # `_age_of` each key


class EvictableKeys:
    """The sizes and the order of a store's evictable keys.

    Args:
        values: the store's table; see `kv_view`.

    Attributes:
        budget_bytes: as an admin has set it, or `UNSET`.
        evictions: the number of keys evicted so far.
        size_bytes: what counts against the budget. Each key is charged for a lease, since most have one.
    """

    def __init__(self, values: "dict[bytes, bytes]", budget_bytes: int, evictions: int) -> None:
        self.budget_bytes = budget_bytes
        self.evictions = evictions
        self.size_bytes = 0
        self._count = 0
        self._values = values
        self._groups: dict[bytes, _Group] = {}
        self._by_size: list[tuple[int, bytes]] = []  # a heap of (-size, group); stale if the size has changed since

    @property
    def key_bytes(self) -> int:
        """What the keys and values would count for against the quota."""
        return self.size_bytes - LEASE_OVERHEAD_BYTES * self._count

    def follow(self, key: bytes, before: "bytes | None") -> None:
        """Take note that a key was written or deleted. `before` is what the table held for it."""
        name = _group_of(key)
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = _Group()
        held = self._values.get(key)
        if before is not None:
            self._charge(group, key, before, -1)
            group.ages.discard(_age_of(key, before))
        if held is not None:
            self._charge(group, key, held, 1)
            group.ages.add(_age_of(key, held))
        if group.size_bytes:
            heapq.heappush(self._by_size, (-group.size_bytes, name))
        else:
            del self._groups[name]
        self._compact()

    def adopt(self, keys: "Iterable[bytes]") -> None:
        """Follow the evictable ones among sorted keys that the table already has."""
        for key in keys:
            if key.startswith(EVICTABLE_ROOT):
                self.follow(key, None)
            elif key > EVICTABLE_ROOT:
                return

    def evict(self, budget_bytes: int, delete: "Callable[[bytes], None]") -> None:
        """Delete keys until the others fit the budget."""
        for _ in range(MAX_EVICTIONS):
            if self.size_bytes <= budget_bytes:
                return
            delete(self._largest().ages.least[8:])
            self.evictions += 1

    def _largest(self) -> _Group:
        while True:
            negated_bytes, name = self._by_size[0]
            group = self._groups.get(name)
            if group is not None and group.size_bytes == -negated_bytes:
                return group
            heapq.heappop(self._by_size)

    def _charge(self, group: _Group, key: bytes, held: bytes, sign: int) -> None:
        size_bytes = KEY_OVERHEAD_BYTES + LEASE_OVERHEAD_BYTES + len(key) + len(held) - 8
        group.size_bytes += sign * size_bytes
        self._count += sign
        self.size_bytes += sign * size_bytes

    def _compact(self) -> None:
        if len(self._by_size) > 2 * len(self._groups) + _SPARE:
            self._by_size = [(-each.size_bytes, name) for name, each in self._groups.items()]
            heapq.heapify(self._by_size)


def _age_of(key: bytes, held: bytes) -> bytes:
    """Return a key prefixed with its revision, so that the least recently written sorts first."""
    return revision_in(held).to_bytes(8, "big") + key


def _group_of(key: bytes) -> bytes:
    """Return a key's group. All keys without a further slash share one."""
    start = len(EVICTABLE_ROOT)
    return key[start : key.find(b"/", start) + 1]
