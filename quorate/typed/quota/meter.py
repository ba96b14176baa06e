"""Tracks the size of a member's state and, on the leader, logs when it passes the quota or fits again.

There are two measurements. An *estimate* samples the state: it is cheap, but may be far off. A *count* visits every
object: it is right, but commands wait for it. So estimates only decide when to count, and only a count decides whether
the state is full.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Protocol

from quorate.actors.quota_warnings import WARNING_RATIO
from quorate.raft.errors import ProposalRefused
from quorate.raft.features import RELEASE_LEVEL
from quorate.raft.machines.kv_quota import UNLIMITED
from quorate.raft.machines.machine_quota import ADVISE, DEFAULT, MEASURED, encode

from ..releases.in_force import ReleaseInForce
from .in_force import QuotaInForce
from .size import Estimate

if TYPE_CHECKING:
    from quorate.raft.driver.sliced_work import SlicedWork
    from quorate.raft.node import Node

# About 1.2 million small records. At 1.4 million, CPython resizes their dict, which blocks a member for 200 ms.
DEFAULT_BYTES = 448 * 1024 * 1024

ESTIMATE_MS = 500  # between two estimates while entries are applied
CLOSE_ESTIMATE_MS = 100  # the same, above a quarter of the quota
TOLERANCE = 0.03  # of the quota; two sizes that differ by less count as equal

# The pause after a count, in multiples of the time that it took.
ROUTINE_REST = 100
SHORT_REST = 3
MIN_COUNT_MS = 50  # a faster count is treated as this long, so that small states are not counted all the time
MAX_REST_MS = 120_000


class Measurable(Protocol):
    """What the meter needs of a machine's `Hooks`."""

    quota: QuotaInForce
    release: ReleaseInForce

    def estimate_size(self) -> Estimate: ...

    def count_size(self) -> int: ...


class Meter:
    """Measures one member's state.

    The actor calls it directly rather than as a duty (see `raft.driver.log_timer`), because a duty costs a call in
    every batch.

    Attributes:
        settled_index: the applied index at which nothing was left to do.
        due_ms: when to call `settle`, if entries have been applied since `settled_index`.
    """

    def __init__(self, node: Node, work: SlicedWork, state: Measurable) -> None:
        self.settled_index = 0
        self.due_ms = 0
        self._node = node
        self._work = work
        self._state = state
        self._quota = state.quota
        self._size_bytes = 0  # the last count, and the change since then if that is plausible
        self._counted_bytes = 0
        self._counted_index = 0
        self._counted_ms = 0
        self._took_ms = 0
        self._correction_bytes = 0  # the last count minus the estimate at that time
        self._rest = 0  # the pause before an estimate may cause a count, in multiples of `_took_ms`
        self._has_fitted = False  # whether the state has been within the default, at a level that has quotas
        self._proposed = (0, 0)  # the term and the index of the last entry

    @property
    def _limit_bytes(self) -> int:
        return self._quota.limit_bytes or DEFAULT_BYTES

    @property
    def _has_level(self) -> bool:
        log = self._node.log
        return log.configurations.at(log.applied_index).feature_level >= RELEASE_LEVEL

    def status(self) -> dict[str, Any]:
        """Return the machine's part of `NodeActor.sizes`."""
        has_level = self._node.features.level >= RELEASE_LEVEL
        return {
            "bytes": self._size_bytes,
            "quota": None if self._limit_bytes == UNLIMITED else self._limit_bytes,
            "enforced": has_level and not self._quota.is_advisory,
            "full": has_level and bool(self._quota.full_bytes),
        }

    def settle(self, now: int) -> None:
        """Measure the state, and log what follows from that. No other sliced work may be running."""
        node = self._node
        self.due_ms = now + (CLOSE_ESTIMATE_MS if 4 * self._size_bytes > self._limit_bytes else ESTIMATE_MS)
        if node.snapshots.restoring is not None or (node.term, node.log.applied_index) < self._proposed:
            return
        if self._counted_index == node.log.applied_index:
            self._announce()
            return
        estimated_bytes, is_complete = self._state.estimate_size()
        if is_complete:
            self._record(estimated_bytes, estimated_bytes, now)
            return
        expected_bytes = max(0, estimated_bytes + self._correction_bytes)
        is_news = self._is_news(expected_bytes)
        if not is_news:
            self._size_bytes = expected_bytes
        rest = self._rest if is_news else ROUTINE_REST
        if self._quota.has_freed:
            rest = min(rest, SHORT_REST)
        if now >= self._counted_ms + min(MAX_REST_MS, rest * self._took_ms):
            self._work.begin(lambda: self._count(estimated_bytes, is_news))

    def _is_news(self, size_bytes: int) -> bool:
        """Whether this size would begin or end a warning, or need an entry."""
        thresholds = (WARNING_RATIO * self._limit_bytes, self._limit_bytes)
        if any((size_bytes > each) != (self._counted_bytes > each) for each in thresholds):
            return True
        return bool(self._entries(size_bytes) or self._entries(self._counted_bytes))

    def _count(self, estimated_bytes: int, is_early: bool) -> None:
        began_ms = self._node.now
        try:
            size_bytes = self._state.count_size()
        except RuntimeError:  # a query has changed a collection during a pause; the state comparison reports that
            self._counted_ms = self._node.now
            self._took_ms = max(MIN_COUNT_MS, self._took_ms)
            self._rest = ROUTINE_REST
            return
        tolerance_bytes = TOLERANCE * self._limit_bytes
        if not is_early or abs(size_bytes - self._counted_bytes) > tolerance_bytes:
            self._rest = 0
        elif abs(estimated_bytes + self._correction_bytes - size_bytes) > tolerance_bytes:
            self._rest = min(ROUTINE_REST, 2 * self._rest + SHORT_REST)  # a false alarm, which uneven data repeats
        else:
            self._rest = SHORT_REST  # the size hovers at a threshold
        self._record(size_bytes, estimated_bytes, began_ms)

    def _record(self, size_bytes: int, estimated_bytes: int, began_ms: int) -> None:
        node = self._node
        self._size_bytes = self._counted_bytes = size_bytes
        self._correction_bytes = size_bytes - estimated_bytes
        self._counted_index = node.log.applied_index
        self._counted_ms = node.now
        self._took_ms = max(MIN_COUNT_MS, node.now - began_ms)
        self._quota.has_freed = False
        if size_bytes <= DEFAULT_BYTES and self._has_level:
            self._has_fitted = True
        self._announce()

    def _announce(self) -> None:
        node = self._node
        with suppress(ProposalRefused):  # the next `settle` tries again
            for entry in self._entries(self._counted_bytes):
                self._proposed = node.term, node.propose(entry, node.now)
            self.settled_index = self._counted_index

    def _entries(self, size_bytes: int) -> list[bytes]:
        """Return what this member must log if the state has this size."""
        quota = self._quota
        if self._node.leading is None or not (self._state.release.trust.is_authoritative and self._has_level):
            return []
        if quota.limit_bytes:
            return [] if quota.forbids(size_bytes) == bool(quota.full_bytes) else [encode(MEASURED, size_bytes)]
        if size_bytes > DEFAULT_BYTES and not self._has_fitted:
            return [encode(ADVISE, DEFAULT_BYTES)]
        if 2 * size_bytes > DEFAULT_BYTES:  # most clusters never get here, and so follow the default of each release
            return [encode(DEFAULT, DEFAULT_BYTES), encode(MEASURED, size_bytes)]
        return []
