"""Wall-clock time and randomness that are the same on every member.

Each leader logs its wall clock and a random seed (see `raft.members.wall_clock`). Time then follows log time from that
entry on. Random values are hashes of the seed, the entry and a counter, so they do not depend on Python's generator.
"""

from __future__ import annotations

import hashlib
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

from .transactions.journal import current

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class WallTime:
    """Implements a machine's `now`, `uuid` and `random`. Until the log sets it, it starts at the Unix epoch."""

    def __init__(self) -> None:
        self.now_ms = 0  # log time
        self.entries = 0  # since the last `CLOCK` entry
        self._offset_ms = 0  # the wall clock minus log time
        self._floor_ms = 0  # how far earlier leaders' clocks got
        self.seed = b""
        self._draws = (0, 0)  # the last entry that drew a value, and how many it drew

    def saved(self) -> list[Any] | None:
        """Return the replicated state; None if the log has not set any."""
        return [self._offset_ms, self._wall_ms, self.seed, self.entries] if self.seed else None

    def restore(self, saved: list[Any] | None) -> None:
        """Continue from a snapshot."""
        self._offset_ms, self._floor_ms, self.seed, self.entries = saved or (0, 0, b"", 0)
        self._draws = (0, 0)

    def set(self, payload: bytes, stamp_ms: int) -> None:
        """Apply a leader's `CLOCK` entry."""
        self.restore([int.from_bytes(payload[:6]) - stamp_ms, self._wall_ms, payload[6:], 0])

    @property
    def _wall_ms(self) -> int:
        return max(self._floor_ms, self.now_ms + self._offset_ms)

    def now(self) -> datetime:
        return _EPOCH + timedelta(milliseconds=self._wall_ms)

    def uuid(self) -> UUID:
        return UUID(bytes=self._draw(), version=4)

    def random(self) -> float:
        return (int.from_bytes(self._draw()[:7]) >> 3) / (1 << 53)

    def _put_back(self, _: None, old: tuple[bytes, int, tuple[int, int]]) -> None:
        seed, entries, draws = old
        self.seed = seed
        self.entries = entries
        self._draws = draws

    def _draw(self) -> bytes:
        if (journal := current.get()) is not None:
            journal.log((WallTime._put_back, self, None, (self.seed, self.entries, self._draws)))
        if not self.seed:  # without a seed, snapshots omit `entries`, so members may differ in it and must reset it
            self.seed, self.entries = b"unseeded", 0
        # Count the draws per entry, so that a release that draws more values does not shift those of later entries.
        entry = self.entries
        self._draws = entry, 1 + (self._draws[1] if self._draws[0] == entry else 0)
        return hashlib.blake2b(b"%b %d %d" % (self.seed, *self._draws), digest_size=16).digest()
