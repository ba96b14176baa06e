"""Identifiers for log prefixes, so that the checker compares whole logs by comparing two numbers.

A prefix's identifier is called its *chain*. Two prefixes have the same chain only if all their entries are equal.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft.entries import COMMAND, Entry
from transport_sim.world.checker_state import InvariantError

if TYPE_CHECKING:
    from transport_sim.world.host import Host


class Chains:
    """Assigns each distinct log prefix in a cluster an integer id, its *chain*. Chain 0 is the empty log."""

    def __init__(self) -> None:
        self._ids: dict[tuple[int, int, int, int, bytes], int] = {}
        self._before: dict[int, int] = {}  # chain -> chain of the same prefix without its last entry
        self._at: dict[tuple[int, int], int] = {}  # (index, term) -> chain, the same in every log

    def ending_at(self, index: int, term: int) -> int:
        """Return the id of the log prefix that ends with this entry; 0 if no log has held the entry."""
        return self._at.get((index, term), 0)

    def extend(self, chain: int, entry: Entry, host: Host) -> int:
        """Return the id of the log prefix `chain` with `entry` appended, and check the log matching property."""
        if host.is_witness and entry.kind == COMMAND:
            return self._witnessed(chain, entry, host)
        return self.add(chain, entry, host.id)

    def add(self, chain: int, entry: Entry, owner: str) -> int:
        """Append `entry` to a full member's (not a witness's) log prefix, and return the new prefix's id."""
        ids = self._ids
        extended = ids.setdefault((chain, entry.term, entry.kind, entry.stamp_ms, entry.data), len(ids) + 1)
        self._before[extended] = chain
        if self._at.setdefault((entry.index, entry.term), extended) != extended:
            raise InvariantError(
                "S3",
                f"the log of {owner} up to entry {entry.index} of term {entry.term} differs from another member's log",
            )
        return extended

    def snapshot(self, chain: int, index: int, term: int) -> int:
        """Return the prefix id for a log that starts with a snapshot from another cluster."""
        replaced = self._ids.setdefault((chain, term, -1, index, b""), len(self._ids) + 1)
        self._at[index, term] = replaced
        return replaced

    def entries(self, chain: int) -> list[Entry]:
        """Return the entries of the log prefix with this id, from index 1."""
        made = list(self._ids)  # chain n is item n - 1
        back = []
        while chain:
            back.append(made[chain - 1])
            chain = made[chain - 1][0]
        return [
            Entry(index, term, kind, data, stamp_ms)
            for index, (_, term, kind, stamp_ms, data) in enumerate(reversed(back), start=1)
        ]

    def _witnessed(self, chain: int, entry: Entry, host: Host) -> int:
        """Append `entry` to a witness's log prefix, which lacks command data, and return the new prefix's id."""
        extended = self.ending_at(entry.index, entry.term)
        if entry.data or self._before.get(extended) != chain:
            raise InvariantError(
                "M8", f"witness {host.id} has entry {entry.index} of term {entry.term}, which no leader has created"
            )
        return extended
