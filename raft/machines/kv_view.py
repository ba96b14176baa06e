"""The contents of a store as of one moment, read piece by piece while the store changes.

Nothing is copied to begin with. The store keeps here what it is about to change, unless that was read already. So a
snapshot of a million keys delays no command, and needs little memory.
"""

from .kv_history import FIRST_REVISION

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import Any

    from .kv_ranges import Order

    # A key, its value, the revision of its last change, and its lease or 0.
    Item = tuple[bytes, bytes, int, int]
    # Some keys, each with what the table has for it.
    Block = Iterable[tuple[bytes, bytes]]


UNCOUNTED = bytes(8)
"""Behind a value that was stored before the store began to count revisions."""


def revision_in(held: bytes) -> int:
    """Return the revision behind a value, in a store that counts."""
    return int.from_bytes(held[-8:], "big") or FIRST_REVISION


class View:
    """The contents of one store as of now.

    Args:
        order: the sorted keys of the store.
        values: its table; each value has the revision of its last change behind it, in 8 bytes.
        views: the list in which the store finds this view, until its contents are read or nobody wants them any more.
    """

    def __init__(self, order: "Order", values: "dict[bytes, bytes]", views: "list[View]") -> None:
        self._order = order
        self._values = values
        self._views = views
        self._kept: dict[bytes, bytes | None] = {}
        self._last_read = b""

    def keep(self, key: bytes) -> None:
        """Keep what the store has of a key, because that is about to change."""
        if key > self._last_read and key not in self._kept:
            self._kept[key] = self._values.get(key)

    def pairs(self) -> "Iterator[tuple[bytes, bytes]]":
        """Return all keys and values, sorted by key. Call this, or `items`, once, before the store changes."""
        # One by one, since the values of a block may be large.
        return ((key, held[:-8]) for block in self._begin() for key, held in block)

    def items(self, leases: "dict[bytes, int]") -> "Iterator[Item]":
        """Return all keys with everything about them, sorted; `leases` has the leases of those that have one."""
        return (
            (key, held[:-8], revision_in(held), leases.get(key, 0)) for block in self._begin() for key, held in block
        )

    def _begin(self) -> "Iterator[Block]":
        blocks = self._blocks()
        next(blocks)  # only a generator that has begun does its last step when it is dropped
        return blocks

    def _blocks(self) -> "Iterator[Block]":
        kept, values = self._kept, self._values
        order = self._order.read(self._existing)
        next(order)
        self._views.append(self)
        try:
            yield ()
            for keys in order:
                found: list[Any] = list(map(values.get, keys))
                if kept:
                    found = list(map(kept.pop, keys, found))
                if keys:
                    self._last_read = keys[-1]
                yield zip(keys, found)
        finally:
            self._views.remove(self)

    def _existing(self, keys: "list[bytes]") -> "list[bytes]":
        kept, values = self._kept, self._values
        if not kept:
            return [key for key in keys if key in values]
        return [key for key in keys if (kept[key] is not None if key in kept else key in values)]
