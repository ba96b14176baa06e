"""A point-in-time view of a store, read incrementally while the store changes.

The view is copy-on-write: before the store changes a key that the view has not read yet, it saves the old state here.
So a snapshot of a million keys delays no command, and needs little memory.
"""

from .kv_history import FIRST_REVISION

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import Any

    from .kv_ranges import Order

    # Consecutive keys, their values with revision suffixes, and their leases.
    Block = tuple[list[bytes], list[bytes], list[int | None]]
    # A key, its value with the revision suffix, and its lease or None.
    Stored = tuple[bytes, bytes, int | None]


_SHARDS = 16

UNCOUNTED = bytes(8)
"""The suffix of a value that was stored before the store started counting revisions."""
FIRST_SUFFIX = FIRST_REVISION.to_bytes(8, "big")


def revision_in(held: bytes) -> int:
    """Return a value's revision suffix, in a store that counts revisions."""
    return int.from_bytes(held[-8:], "big") or FIRST_REVISION


class View:
    """The contents of a store at the time the view was created.

    Args:
        order: the sorted keys of the store.
        values: the store's table; each value is suffixed with the revision of its last change, in 8 bytes.
        leases: the lease of each key that has one.
        views: the store's list of open views, which holds this view until it is fully read or dropped.
    """

    def __init__(
        self, order: "Order", values: "dict[bytes, bytes]", leases: "dict[bytes, int]", views: "list[View]"
    ) -> None:
        self._order = order
        self._values = values
        self._leases = leases
        self._views = views
        # The old value and lease of each changed key, in shards: a dict of a million takes too long to resize.
        self._kept: list[dict[bytes, tuple[bytes | None, int | None]]] = [{} for _ in range(_SHARDS)]
        self._last_read = b""

    def keep(self, key: bytes) -> None:
        """Save a key's current state, which is about to change."""
        kept = self._kept[hash(key) % _SHARDS]
        if key > self._last_read and key not in kept:
            kept[key] = self._values.get(key), self._leases.get(key)

    def pairs(self) -> "Iterator[tuple[bytes, bytes]]":
        """Return all keys and values, sorted by key. Call either this or `items` once, before the store changes."""
        # Lazily, since a block's values may be large.
        return ((key, held[:-8]) for keys, found, _ in self._begin() for key, held in zip(keys, found))

    def items(self) -> "Iterator[Iterable[Stored]]":
        """Return all keys with their stored values and leases, sorted, in blocks."""
        return (zip(*block) for block in self._begin())

    def _begin(self) -> "Iterator[Block]":
        blocks = self._blocks()
        next(blocks)  # only a started generator runs its cleanup when it is dropped
        return blocks

    def _blocks(self) -> "Iterator[Block]":
        kept, values = self._kept, self._values
        order = self._order.read(self._existing)
        next(order)
        self._views.append(self)
        try:
            yield [], [], []
            for keys in order:
                found: list[Any] = list(map(values.get, keys))
                leases = list(map(self._leases.get, keys))
                if any(kept):
                    for at, key in enumerate(keys):
                        shard = kept[hash(key) % _SHARDS]
                        if key in shard:
                            found[at], leases[at] = shard.pop(key)
                if keys:
                    self._last_read = keys[-1]
                yield keys, found, leases
        finally:
            self._views.remove(self)

    def _existing(self, keys: "list[bytes]") -> "list[bytes]":
        if not any(self._kept):
            return [key for key in keys if key in self._values]
        return [key for key in keys if self._has(key)]

    def _has(self, key: bytes) -> bool:
        old = self._kept[hash(key) % _SHARDS].get(key)
        return key in self._values if old is None else old[0] is not None
