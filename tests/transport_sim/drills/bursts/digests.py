"""Plays the majority with which a replica compares its state, while it applies further entries (contract M16)."""

from __future__ import annotations

from binascii import crc32
from collections.abc import Callable
from typing import Any

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import StateDiffers
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SnapshotSessionMachine
from quorate.raft.machines.state_digest import StateDigest
from quorate.transport_sim.workloads import bank
from quorate.transport_sim.workloads.store import small
from quorate.transport_sim.world.rng import RandomSource

from .damage import check_equal
from .user_machine import Tally


class Comparisons:
    """The replica must stop as soon as it has both its own digest and another one from the log, and never otherwise."""

    def __init__(self, rng: RandomSource) -> None:
        self._rng = rng
        self._state: Any = None  # the replica's `StateDigest`, during a comparison
        self._index = 0
        self._digest = 0
        self._size_bytes = 0
        self._unread: list[int] = []  # the sizes of the chunks
        self._verdict: int | None = None

    def begin(self, replica: Any, index: int) -> None:
        """Call this after the entry that starts a comparison."""
        chunks = list(replica.snapshot())
        self._state = replica.state
        self._index = index
        self._unread = [len(chunk) for chunk in chunks]
        self._size_bytes = sum(self._unread)
        self._digest = self._size_bytes << 32 | crc32(b"".join(chunks))  # members of all releases compare this
        self._verdict = None
        found = self._state.is_running, self._state.value, self._state.suspect_index
        check_equal("M16", "a digest that has just begun", found, (True, None, None))

    def cancel(self) -> None:
        if self._state is not None:
            self._state.cancel()
            check_equal("M16", "whether a cancelled digest runs", self._state.is_running, False)
        self._state = None

    def advance(self, apply: Callable[[list[bytes]], None]) -> None:
        """Let the replica hash a piece of its state, or `apply` the majority's digest."""
        state = self._state
        if state is None:
            return
        has_stopped = False
        try:
            if self._verdict is None and (not state.is_running or self._rng.happens(0.2)):
                self._verdict = self._digest ^ self._rng.pick((0, 0, 1, 1 << 50))
                apply([state.outcome(self._index, self._verdict)])
            else:
                self._hash_piece()
        except StateDiffers:
            has_stopped = True
        is_decided = self._verdict is not None and not state.is_running
        check_equal("M16", "whether the replica has stopped", has_stopped, is_decided and self._verdict != self._digest)
        if is_decided:
            check_equal("M16", "the digest", state.value, self._digest)
            factor = max(self._size_bytes // small("state_digest").EVERY_BYTES, 1)
            check_equal("M16", "the pause between comparisons", state.pause_entries, 100_000 * factor)
            self._state = None

    def _hash_piece(self) -> None:
        left_bytes = small("state_digest").PIECE_BYTES
        while self._unread and left_bytes > 0:
            left_bytes -= self._unread.pop(0)
        check_equal("N11", "whether a step completes the digest", self._state.advance(), left_bytes > 0)


def check_incomparable(rng: RandomSource) -> None:
    """Neither a machine whose snapshots may differ nor a state with other fields counts as diverged."""
    replica = SnapshotSessionMachine(Tally(), SessionLimits())
    state = replica.state
    for index, data in enumerate((state.command(), state.outcome(1, 0)), 1):
        replica.apply(Entry(index, 1, COMMAND, data))
    check_equal("M16", "whether an incomparable machine is compared", state.is_possible or state.is_running, False)
    layout = rng.between(0, 1)
    differs = state.differs(_digest_of(0, b"a"), _digest_of(layout, b"ab"))
    check_equal("M16", f"whether unequal states with the layouts 0 and {layout} have diverged", differs, layout == 0)


def _digest_of(layout: int, content: bytes) -> Any:
    state = StateDigest(list)
    state.begin(1, lambda: (layout, [content]))
    state.advance()
    return state.value


def check_healing() -> None:
    """A typed replica that takes another's state is not judged by a digest of its own former state."""
    replica = SnapshotSessionMachine(bank.First(), SessionLimits())
    snapshot = list(replica.snapshot())
    replica.state.begin(1)
    replica.restore(snapshot)
    check_equal("M16", "whether a digest of a replaced state continues", replica.state.is_running, False)
