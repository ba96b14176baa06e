"""The free space on a simulated disk (contract D2).

The disk reserves log space in advance and reports it to the node. This module checks that the node accepts no more
commands than fit in the reserved space. A full disk reserves nothing more until space is freed.
"""

from __future__ import annotations

from collections.abc import Callable

from raft.driver.actor import SpaceLeft
from raft.entries import COMMAND
from raft.ready import Write

from .checker_state import InvariantError

KEPT_BACK_BYTES = 1_000
"""Extra space for entries that are not commands."""


class Space:
    """Tracks the reserved and used space on one simulated disk.

    Args:
        tell: posts to the node's mailbox.
        reserve_bytes: space to preallocate, in bytes of entries; must exceed the largest entry.
    """

    def __init__(self, tell: Callable[[object], None], reserve_bytes: int) -> None:
        self.reserve_bytes = reserve_bytes
        self.is_full = False
        self._tell = tell
        self._taken = self._written = self._promised = 0

    def begin(self) -> None:
        """Report the reserved space to a starting node."""
        self._taken = self._written = self._promised = 0
        self._offer()

    def _offer(self) -> None:
        """Reserve as much space as possible and report it to the node."""
        if not self.is_full:
            self._promised = max(self._promised, self._written + self.reserve_bytes)
        self._tell(SpaceLeft(self._promised, self.is_full))

    def take(self, write: Write) -> bool:
        """Account for a write's size; return True if the write can start, or False if it must wait for space.

        Raises:
            InvariantError: the write has a command for which no space was reserved.
        """
        for entry in write.entries:
            self._taken += entry.size_bytes
            if entry.kind == COMMAND and self._taken > self._promised:
                raise InvariantError(
                    "D2",
                    f"the command at entry {entry.index} grows the log to {self._taken} bytes, "
                    f"but only {self._promised} were reserved",
                )
        return not self.is_full or self._taken <= self._promised + KEPT_BACK_BYTES

    def written(self, write: Write) -> None:
        self._written += sum(entry.size_bytes for entry in write.entries)
        if not self.is_full and 2 * (self._promised - self._written) < self.reserve_bytes:
            self._offer()

    def fill(self) -> None:
        if not self.is_full:
            self.is_full = True
            self._offer()

    def make(self) -> None:
        """Free up space on a full disk."""
        if self.is_full:
            self.is_full = False
            self._offer()
