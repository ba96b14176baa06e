"""Hashes that depend neither on the order of the parts nor on the names of the members.

A part has one 64-bit hash for each permutation of the members' names. They are packed into one large integer, its
symmetry hash, so that one addition adds them all. The symmetry hash of a world is the sum over its parts, and its
digest is the smallest hash in it: worlds that differ only in names have the same hashes in another order, and so the
same digest.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from itertools import permutations

from .canonical import Names

_MASK = (1 << 64) - 1


class SymmetryHash:
    """Hashes cluster states under every permutation of the member names, for symmetry reduction.

    Args:
        ids: the member ids.
        symmetric: whether members are interchangeable; if not, there is only one permutation and one hash.

    Attributes:
        own: the original names.
        others: the names in each other permutation.
    """

    def __init__(self, ids: tuple[str, ...], symmetric: bool) -> None:
        ways = list(permutations(ids)) if symmetric else [ids]
        namings: list[Names] = [dict(zip(ids, way, strict=True)) for way in ways]
        self.own, *self.others = namings
        self._struct = struct.Struct("<" + "Q2x" * len(namings))

    def of(self, numbers: Sequence[int]) -> int:
        """Pack one 64-bit hash per name permutation into a single integer, the symmetry hash."""
        return int.from_bytes(self._struct.pack(*numbers), "little")

    def each(self, hashes: int) -> tuple[int, ...]:
        """Unpack a symmetry hash into its 64-bit hashes, one per name permutation."""
        return self._struct.unpack(hashes.to_bytes(self._struct.size, "little"))

    def least(self, hashes: int) -> int:
        """Return the smallest of the 64-bit hashes packed in a symmetry hash."""
        least: int = min(self._struct.unpack(hashes.to_bytes(self._struct.size, "little")))
        return least

    def difference(self, given: int, taken: int) -> int:
        """Return the change in a state's symmetry hash when the component hash `given` replaces `taken`."""
        pairs = zip(self.each(given), self.each(taken), strict=True)
        return self.of([(plus - minus) & _MASK for plus, minus in pairs])
