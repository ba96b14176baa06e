"""A sorted set for the store's indexes. A heap would need rebuilding, which stalls all members at the same entry."""

from .kv_ranges import bisect_left

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_BLOCK = 512  # a block with more items is split


class SortedSet:
    """Distinct items, sorted in short blocks. Adding the greatest and removing the least need no search.

    Attributes:
        least: None if the set is empty.
    """

    __slots__ = ("_blocks", "_bounds", "least")

    def __init__(self) -> None:
        self.least: Any = None
        self._blocks: list[list[Any]] = [[]]  # only a sole block may be empty
        self._bounds: list[Any] = []  # the greatest item that each block but the last may hold

    def copy(self) -> "SortedSet":
        """Return a set with the same items."""
        other = SortedSet()
        other.least = self.least
        other._blocks = [block[:] for block in self._blocks]
        other._bounds = self._bounds[:]
        return other

    def add(self, item: "Any") -> None:
        """Add an item, unless the set has it."""
        number = len(self._bounds)
        block = self._blocks[number]
        at = len(block)
        if block and item <= block[-1]:
            number = bisect_left(self._bounds, item)
            block = self._blocks[number]
            at = bisect_left(block, item)
            if at < len(block) and block[at] == item:
                return
        block.insert(at, item)
        if len(block) > _BLOCK:
            self._blocks.insert(number + 1, block[_BLOCK // 2 :])
            del block[_BLOCK // 2 :]
            self._bounds.insert(number, block[-1])
        self.least = self._blocks[0][0]

    def discard(self, item: "Any") -> None:
        """Remove an item, if the set has it."""
        number = at = 0
        if self.least is not None and item != self.least:
            number = bisect_left(self._bounds, item)
            at = bisect_left(self._blocks[number], item)
        block = self._blocks[number]
        if at == len(block) or block[at] != item:
            return
        del block[at]
        if not block and self._bounds:
            del self._blocks[number]
            del self._bounds[max(number - 1, 0)]
        self.least = self._blocks[0][0] if self._blocks[0] else None
