"""Wall-clock time and randomness that are the same on every member.

Each leader logs its wall clock and a random seed (see `raft.members.wall_clock`). Time then follows log time from that
entry on. Random values are hashes of the seed, the entry and a counter, so they do not depend on Python's generator.
"""

from __future__ import annotations

import hashlib
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class WallTime:
    """Implements a machine's `now`, `uuid` and `random`. Until the log sets it, it starts at the Unix epoch."""

    __slots__ = ("_draws", "_entries", "_offset_ms", "_seed", "_wall_ms")

    def __init__(self) -> None:
        self._offset_ms = self._wall_ms = self._entries = self._draws = 0
        self._seed = b""

    def saved(self) -> list[Any] | None:
        """Return the replicated state; None if the log has not set any."""
        return [self._offset_ms, self._wall_ms, self._seed, self._entries] if self._seed else None

    def restore(self, saved: list[Any] | None) -> None:
        """Continue from a snapshot."""
        self._offset_ms, self._wall_ms, self._seed, self._entries = saved or (0, 0, b"", 0)
        self._draws = 0

    def set(self, payload: bytes, stamp_ms: int) -> None:
        """Apply a leader's `CLOCK` entry."""
        self._offset_ms, self._seed, self._entries = int.from_bytes(payload[:6]) - stamp_ms, payload[6:], 0

    def advance(self, now_ms: int) -> None:
        """Begin an entry at this log time."""
        if now_ms + self._offset_ms > self._wall_ms:
            self._wall_ms = now_ms + self._offset_ms
        self._entries += 1
        self._draws = 0

    def now(self) -> datetime:
        return _EPOCH + timedelta(milliseconds=self._wall_ms)

    def uuid(self) -> UUID:
        return UUID(bytes=self._draw(), version=4)

    def random(self) -> float:
        return (int.from_bytes(self._draw()[:7]) >> 3) / (1 << 53)

    def _draw(self) -> bytes:
        self._draws += 1
        return hashlib.blake2b(b"%b %d %d" % (self._seed, self._entries, self._draws), digest_size=16).digest()
