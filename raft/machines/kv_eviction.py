"""Evictable keys: those under `EVICTABLE_ROOT`, which count against a budget of their own instead of the quota.

The next segment of a key is its *group*. The largest group loses a key first, so a flood in one group leaves the
smaller ones alone. Within a group, the victim is the least recently written key, with these exceptions from the first
`TIME` entry on. A group's *kind* is its name up to a colon.

- A `cache` loses its large values first, since its small ones may be locks and counters.
- `sessions` that nobody has used go first. Members see different reads, so a reader reports a use in a command, but
  only if the session has none yet, or its last one is old.
- `limits` are never evicted. They have a *space* of their own, as large as the budget, which refuses new ones.

The order follows from the keys, their revisions and the uses, so snapshots record only the uses and the counters.
"""

import heapq

from .kv_commands import EVICTABLE_ROOT, GET, LIMITS_ROOT
from .kv_quota import FULL, KEY_OVERHEAD_BYTES, LEASE_OVERHEAD_BYTES, MAX_EVICTIONS
from .kv_sorted import SortedSet
from .kv_view import revision_in

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from .kv_transactions import Operation

    # The bytes of all uses so far, the last use of each session, and each group's evictions and losses.
    Records = tuple[int, dict[bytes, int], dict[bytes, tuple[int, int]]]

# These decide what is evicted or refused, so changing them takes a new feature level.
SIZE_CLASSES = (256, 2048, 16384)  # the largest value in each class of a cache but the last
UNUSED_SHARE = 4  # unused sessions keep a quarter of their group, or a new one would be gone before its first use
USES_PER_BUDGET = 8  # a use is reported again once others have added up to an eighth of the budget
MAX_GROUPS = 64  # with counters of their own, and as many again for those that can have losses

_OVERHEAD_BYTES = KEY_OVERHEAD_BYTES + LEASE_OVERHEAD_BYTES  # each key is charged for a lease, since most have one
_LIMITS = LIMITS_ROOT[len(EVICTABLE_ROOT) :]
_CACHE, _SESSIONS, _TASKS = b"cache", b"sessions", b"tasks"
_UNUSED, _USED = 0, 1
_SPARE = 64  # stale heap entries allowed before a rebuild


class _Group:
    """The keys of a group, each prefixed with its age, in *lanes*: by size class, by use, or all in one."""

    __slots__ = ("in_use_bytes", "kind", "lanes", "size_bytes")

    def __init__(self, name: bytes) -> None:
        self.kind = _kind_of(name)
        self.size_bytes = 0
        self.in_use_bytes = 0
        self.lanes: dict[int, SortedSet] = {}  # none is empty

    def oldest(self) -> bytes:
        key: bytes = min([self.lanes[lane].least for lane in sorted(self.lanes)])[8:]
        return key

    def victim(self) -> bytes:
        lane = max(self.lanes)
        if self.kind == _SESSIONS and UNUSED_SHARE * (self.size_bytes - self.in_use_bytes) > self.size_bytes:
            lane = _UNUSED
        key: bytes = self.lanes[lane].least[8:]
        return key


class EvictableKeys:
    """The sizes and the order of a store's evictable keys.

    Args:
        values: the store's table; see `kv_view`.
        records: from a snapshot.

    Attributes:
        budget_bytes: as an admin has set it, or `UNSET`.
        evictions: the number of keys evicted so far.
        size_bytes: what counts against the budget.
        limits_bytes: what counts against the space for limits.
    """

    def __init__(
        self, values: "dict[bytes, bytes]", budget_bytes: int, evictions: int, records: "Records | None" = None
    ) -> None:
        self.budget_bytes = budget_bytes
        self.evictions = evictions
        self.size_bytes = 0
        self.limits_bytes = 0
        self._knows_kinds = records is not None
        self._used_bytes, self._uses, self._counters = records or (0, {}, {})
        self._count = 0
        self._values = values
        self._groups: dict[bytes, _Group] = {}
        self._by_size: list[tuple[int, bytes]] = []  # a heap of (-size, group); stale if the size has changed since

    def tell_kinds_apart(self) -> None:
        """Treat caches, sessions and limits in their own ways from now on."""
        self._knows_kinds = True
        limits = self._groups.pop(_LIMITS, None)
        if limits is not None:
            self.limits_bytes = limits.size_bytes
            self.size_bytes -= limits.size_bytes

    @property
    def key_bytes(self) -> int:
        """What the keys and values would count for against the quota."""
        return self.size_bytes + self.limits_bytes - LEASE_OVERHEAD_BYTES * self._count

    def records(self) -> "Records":
        """Return what a snapshot needs. Later commands do not affect it."""
        return self._used_bytes, self._uses.copy(), self._counters.copy()

    def usage(self, budget_bytes: int) -> "list[tuple[bytes, int, int, int, int]]":
        """See `KeyValue.group_usage`."""
        largest = [name for _, name in self._by_size[:MAX_GROUPS]]  # the top of the heap, which is near enough
        names = largest + sorted(self._counters) if len(self._groups) > MAX_GROUPS else sorted(self._groups)
        sizes = {name: self._groups[name].size_bytes for name in names if name and name in self._groups}
        others_bytes = self.size_bytes - sum(sizes.values())
        if others_bytes:
            sizes[b""] = others_bytes
        if self.limits_bytes:
            sizes[_LIMITS] = self.limits_bytes
        rows = [
            (name[:-1], sizes.get(name, 0), budget_bytes) + self._counters.get(name, (0, 0))
            for name in sorted(set(sizes) | set(self._counters))
        ]
        return sorted(rows)

    # Writes

    def follow(self, key: bytes, before: "bytes | None") -> None:
        """Take note that a key was written or deleted. `before` is what the table held for it."""
        name = _group_of(key)
        held = self._values.get(key)
        self._count += (held is not None) - (before is not None)
        if name == _LIMITS and self._knows_kinds:
            self.limits_bytes += _charge(key, held) - _charge(key, before)
            return
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = _Group(name)
        if before is not None:
            self._remove(group, key, before)
            if key in self._uses:
                self._record_use(key, held)
        if held is not None:
            self._add(group, key, held)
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

    def _place_of(self, group: _Group, key: bytes, held: bytes) -> "tuple[int, bytes]":
        lane = _UNUSED
        age = self._uses.get(key)
        if age is not None:
            lane = _USED
        elif group.kind == _CACHE:
            while lane < len(SIZE_CLASSES) and len(held) - 8 > SIZE_CLASSES[lane]:
                lane += 1
        return lane, (revision_in(held) if age is None else age).to_bytes(8, "big") + key

    def _add(self, group: _Group, key: bytes, held: bytes) -> None:
        lane, item = self._place_of(group, key, held)
        if lane not in group.lanes:
            group.lanes[lane] = SortedSet()
        group.lanes[lane].add(item)
        self._resize(group, key, _charge(key, held))

    def _remove(self, group: _Group, key: bytes, held: bytes) -> None:
        lane, item = self._place_of(group, key, held)
        group.lanes[lane].discard(item)
        if group.lanes[lane].least is None:
            del group.lanes[lane]
        self._resize(group, key, -_charge(key, held))

    def _resize(self, group: _Group, key: bytes, size_bytes: int) -> None:
        group.size_bytes += size_bytes
        self.size_bytes += size_bytes
        if key in self._uses:
            group.in_use_bytes += size_bytes

    # Sessions

    def wants_use(self, key: bytes, budget_bytes: int) -> bool:
        """Whether the reader of an existing key should report its use."""
        group = self._groups.get(_group_of(key))
        if group is None or group.kind != _SESSIONS or not (self._knows_kinds and key.startswith(EVICTABLE_ROOT)):
            return False
        return key not in self._uses or self._uses[key] < self.recent_use(budget_bytes)

    def last_use(self, key: bytes) -> "int | None":
        """Return the position of a session's last use among all uses, if it has had one."""
        return self._uses.get(key)

    def recent_use(self, budget_bytes: int) -> int:
        """Return the position of the oldest use that need not be reported again."""
        return self._used_bytes - budget_bytes // USES_PER_BUDGET

    def use(self, key: bytes) -> None:
        """Make a session that `wants_use` the last to be evicted."""
        group = self._groups[_group_of(key)]
        held = self._values[key]
        self._remove(group, key, held)
        self._record_use(key, held)
        self._add(group, key, held)

    def _record_use(self, key: bytes, held: "bytes | None") -> None:
        if held is None:
            del self._uses[key]
        else:
            self._used_bytes = self._uses[key] = self._used_bytes + _charge(key, held)

    # Limits

    def refusal(self, operations: "list[Operation]", space_bytes: int) -> "str | None":
        """Return why these operations do not fit into the space for limits, and count that; or None.

        Operations that write an existing key may take twice the space, so that limits which exist keep working.
        """
        if not self._knows_kinds:
            return None
        writes = {key: value for kind, key, value, _ in operations if kind != GET and key.startswith(LIMITS_ROOT)}
        growth_bytes = 0
        most_bytes = space_bytes
        for key in writes:
            value = writes[key]
            held = self._values.get(key)
            growth_bytes += (0 if value is None else _OVERHEAD_BYTES + len(key) + len(value)) - _charge(key, held)
            if held is not None:
                most_bytes = 2 * space_bytes
        if growth_bytes <= 0 or self.limits_bytes + growth_bytes <= most_bytes:
            return None
        self._tally(_LIMITS, 0, 1)
        return (
            f"{FULL}: rate limits use {self.limits_bytes} bytes of their space of {space_bytes}, and this one needs "
            f"{growth_bytes} more; raise the eviction budget, which is also the size of that space"
        )

    def are_limits_full(self, space_bytes: int) -> bool:
        """Whether the space has no room for a new limit."""
        return self.limits_bytes + _OVERHEAD_BYTES > space_bytes

    # Eviction

    def evict(self, budget_bytes: int, delete: "Callable[[bytes], None]") -> None:
        """Delete keys until the others fit the budget."""
        for _ in range(MAX_EVICTIONS):
            if self.size_bytes <= budget_bytes:
                return
            name, group = self._largest()
            key = group.victim() if self._knows_kinds else group.oldest()
            if self._knows_kinds:
                self._tally(name, 1, int(key in self._uses or group.kind == _TASKS))
            delete(key)
            self.evictions += 1

    def _tally(self, name: bytes, evictions: int, losses: int) -> None:
        most = 2 * MAX_GROUPS if _kind_of(name) in (_SESSIONS, _TASKS) else MAX_GROUPS
        if name not in self._counters and len(self._counters) >= most and name != _LIMITS:
            name = b""
        before = self._counters.get(name, (0, 0))
        self._counters[name] = before[0] + evictions, before[1] + losses

    def _largest(self) -> "tuple[bytes, _Group]":
        while True:
            negated_bytes, name = self._by_size[0]
            group = self._groups.get(name)
            if group is not None and group.size_bytes == -negated_bytes:
                return name, group
            heapq.heappop(self._by_size)

    def _compact(self) -> None:
        if len(self._by_size) > 2 * len(self._groups) + _SPARE:
            self._by_size = [(-each.size_bytes, name) for name, each in self._groups.items()]
            heapq.heapify(self._by_size)


def _charge(key: bytes, held: "bytes | None") -> int:
    """Return what a key counts for, given what the table holds for it."""
    return 0 if held is None else _OVERHEAD_BYTES + len(key) + len(held) - 8


def _kind_of(name: bytes) -> bytes:
    return name[:-1].split(b":")[0]


def _group_of(key: bytes) -> bytes:
    """Return a key's group, with its slash. All keys without a further slash share one."""
    start = len(EVICTABLE_ROOT)
    return key[start : key.find(b"/", start) + 1]
