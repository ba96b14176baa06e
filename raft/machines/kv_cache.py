"""The store's *cache keys*, which hosts read under a read lease: the groups of caches and of sessions (ADR 0032).

A member must know which of them an entry may change before it can apply that entry, so `touched_by` looks only at the
command. Expiry and eviction do not count: a reader checks the TTL itself, and nobody waits for an eviction. The copies
that are read get their rows from a `CacheView`.
"""

from . import kv_leases, kv_ranges, kv_transactions
from .kv_commands import (
    DELETE_RANGE,
    EVICTABLE_ROOT,
    GET,
    KEEP_ALIVE,
    PUT,
    REVOKE,
    TRANSACTION,
    UPDATE_PREFIX,
    MalformedCommand,
    decode,
)
from .session_commands import HEADER_BYTES, PLAIN, SESSION, STORE, STORE_SESSION

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from .kv import KeyValue

    # What the store holds for a key (see `kv_view`), its expiry in log time and its deadline (see `kv_deadlines`), and
    # the last use of a session (see `kv_eviction`).
    Row = tuple[bytes, int, int, int]

PREFIXES = (EVICTABLE_ROOT + b"cache", EVICTABLE_ROOT + b"sessions")

ANY_KEY = b""
"""Stands for all cache keys. No key is empty."""

NEVER = 1 << 62
FOREIGN = -NEVER  # the expiry of a key whose lease is not its own TTL, and so may end without a mark
UNUSED = -NEVER

_PAYLOAD_AT = {PLAIN: 1, STORE: 1, SESSION: HEADER_BYTES, STORE_SESSION: HEADER_BYTES}
_NAMES_NO_KEY = {bytes([DELETE_RANGE]), bytes([KEEP_ALIVE]), bytes([REVOKE])}


def may_touch(commands: "Iterable[bytes]") -> bool:
    """Whether it is worth calling `touched_by` for the data of these entries. Every write pays for this."""
    for data in commands:
        if type(data) is not bytes:
            continue  # the leader refuses it
        # For bytes, `find` takes a third of the time of `in`.
        if data.find(EVICTABLE_ROOT) >= 0 and (PREFIXES[0] in data or PREFIXES[1] in data):
            return True
        if data[HEADER_BYTES : HEADER_BYTES + 1] in _NAMES_NO_KEY or data[1:2] in _NAMES_NO_KEY:
            return True
    return False


def touched_by(data: bytes, store: "KeyValue") -> "Sequence[bytes]":
    """Return the cache keys whose value or TTL an entry may change, or `ANY_KEY` alone.

    Args:
        store: in any state before the entry.
    """
    command = _command_in(data)
    if not command:
        return ()
    try:
        if command[:1] in _NAMES_NO_KEY:
            return (ANY_KEY,) if _reaches_cache(command, store) else ()
        return [key for key in _written_keys(command) if key.startswith(PREFIXES)]
    except MalformedCommand:  # the store refuses it too, or it is for a queue or another machine
        return ()


def is_lease_of_cache_key(data: bytes, store: "KeyValue", unapplied: "Iterable[bytes]") -> bool:
    """Whether an entry renews or revokes a lease that a cache key has, or gets from one of the entries before it.

    A copy that has the put which attached the key asks the cluster for it. But that put may still be unfinished.
    """
    command = _command_in(data)
    if len(command) != 9 or command[0] not in (KEEP_ALIVE, REVOKE):
        return False
    id = int.from_bytes(command[1:], "big")
    lease = store._leases.by_id.get(id)
    if lease is not None and any(key.startswith(PREFIXES) for key in lease.keys):
        return True
    return any(_attaches(_command_in(each), id) for each in unapplied)


def _attaches(command: bytes, id: int) -> bool:
    if command[:1] != bytes([TRANSACTION]):
        return False
    try:
        _, then, otherwise = kv_transactions.decode(command)
    except MalformedCommand:
        return False
    return any(kind == PUT and lease == id and key.startswith(PREFIXES) for kind, key, _, lease in then + otherwise)


def _command_in(data: bytes) -> bytes:
    """Return the command of an entry that may be for the store, or else nothing."""
    return data[_PAYLOAD_AT[data[0]] :] if may_touch((data,)) and data[0] in _PAYLOAD_AT else b""


def _reaches_cache(command: bytes, store: "KeyValue") -> bool:
    if command[0] == DELETE_RANGE:
        start, end, _ = kv_ranges.decode(command)
        return any((start < each or start.startswith(each)) and (end is None or end > each) for each in PREFIXES)
    lease = store._leases.by_id.get(kv_leases.decode(command))
    if lease is None:  # it may be new, or this may be the retry of a command that has found it
        return True
    return lease.kind == kv_leases.EXEMPT  # a key with another kind is never read locally, so locks do not wait


def _written_keys(command: bytes) -> "list[bytes]":
    if command[:2] == UPDATE_PREFIX:
        from . import kv_updates  # imported lazily, as in the store

        update = kv_updates.decode(command)
        return [] if isinstance(update, kv_updates.Use) else [update.key]
    if command[:1] == bytes([TRANSACTION]):
        _, then, otherwise = kv_transactions.decode(command)
        return [key for operation, key, _, _ in then + otherwise if operation != GET]
    single = decode(command)
    return [] if single.operation == GET else [single.key]


class CacheView:
    """The cache keys of a store, as a copy needs them. Use it between two entries.

    Args:
        on_change: called with each cache key whose row changes, unless a restore replaces the `table`.
    """

    def __init__(self, store: "KeyValue", on_change: "Callable[[bytes], None]") -> None:
        self._store = store
        self._on_change = on_change
        store._on_evictable = self._follow

    def _follow(self, keys: "Iterable[bytes]") -> None:
        for key in keys:
            if key.startswith(PREFIXES):
                self._on_change(key)

    @property
    def table(self) -> object:
        """An object whose identity changes with each restore."""
        return self._store._values

    @property
    def has_overdue(self) -> bool:
        """Whether some keys count as gone, although they still have rows; see `kv_deadlines`."""
        return bool(self._store._leases.overdue_ms)

    @property
    def wall_ms(self) -> int:
        """What to add to log time before comparing it with a deadline."""
        clock = self._store._leases.clock
        return 0 if clock is None else clock[2]

    @property
    def recent_use(self) -> int:
        """See `EvictableKeys.recent_use`."""
        evictable = self._store._evictable
        return 0 if evictable is None else evictable.recent_use(self._store._budget_of(evictable))

    def keys(self, prefix: bytes, start: bytes, limit: int) -> "list[bytes]":
        """Return the first keys with a prefix, from `start` on."""
        keys: list[bytes] = []
        for key in self._store._order.since(start):
            if len(keys) == limit or not key.startswith(prefix):
                break
            keys.append(key)
        return keys

    def row(self, key: bytes) -> "Row | None":
        """Return the row of a key, if it exists."""
        store = self._store
        held = store._values.get(key)
        if held is None:
            return None
        used = (store._evictable and store._evictable.last_use(key)) or UNUSED
        lease = store._leases.by_id.get(store._leases.of.get(key, 0))
        if lease is None:
            return held, NEVER, NEVER, used
        if lease.kind != kv_leases.EXEMPT:
            return held, FOREIGN, FOREIGN, used
        return held, lease.until_ms, NEVER if lease.lead_ms is None else lease.until_ms + lease.lead_ms, used
