"""What the simulator adds for typed machines: extra checks, a wall clock, and a file for the notes of results."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain
from typing import Any, Protocol, TypeVar

from .captures import Captures, at_once
from .rng import RandomSource
from .scheduler import Scheduler

T = TypeVar("T")

ALWAYS_RESTORED = 100
"""Restores are checked after every change up to this count, and then whenever the count has grown by 10%."""

START_MS = 1_767_225_600_000  # 2026-01-01, where every run begins
MAX_SKEW_MS = 2_000


class Checked(Protocol):
    """Passes a call on to a typed machine, and raises `InvariantError` if a model predicts another outcome."""

    def apply(self, request: bytes) -> bytes: ...

    def read(self, request: bytes) -> bytes: ...

    def pass_time(self, now_ms: int) -> int:
        """Return how many alarms were meant to raise."""


Model = Callable[[Any, int], Checked]  # takes the machine, and the feature level of the entry


class TypedHooks:
    """Wraps the `quorate.typed.hooks.Hooks` of a simulated node's machine.

    Args:
        commands: returns the commands so far, which members compare along with the state.
        level_for: returns the feature level that the machine gets at a level of the cluster.
        record: called with each hook that changes the machine, and its argument.
        change_release: takes the place of that hook.

    Attributes:
        level: the last one that the machine has got.
    """

    def __init__(
        self,
        inner: Any,
        commands: Callable[[], list[bytes]],
        level_for: Callable[[int], int],
        record: Callable[[str, object], None],
        change_release: Callable[[tuple[bytes, int]], bool],
        captures: Captures,
    ) -> None:
        self.change_release = change_release
        self._commands = commands
        self.level_for = level_for
        self.level = 0
        self._record = record
        self._captures = captures
        self._corruptions = 0
        self._changes = 0
        self._next_restore = 1
        self.wrap(inner)

    def wrap(self, inner: Any) -> None:
        """Use the hooks of this machine from now on."""
        self.inner = inner
        self.release = inner.release
        inner.silence()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)

    @property
    def schema(self) -> Any:
        return self.inner.schema  # read in every batch, and `__getattr__` is slow

    @property
    def failures(self) -> Any:
        return self.inner.failures

    def change(self, hook: str, argument: object) -> None:
        """Call a hook that changes the reference replica."""
        getattr(self.inner, hook)(argument)
        self._record(f"__quorate__.{hook}", argument)

    def name_release(self, label: str | None) -> None:
        """Leave the files and the packages out, so that a run is the same in any checkout and on any host."""
        self.inner.name_release(label, has_project=False)

    def is_own_query(self, query: object) -> bool:
        """Ask about the query inside a `machine.Query`."""
        return bool(self.inner.is_own_query(getattr(query, "query", query)))

    def use_level(self, level: int) -> bool:
        """Set the feature level for the next entry."""
        self.level = self.level_for(level)
        return bool(self.inner.use_level(self.level))

    def comparable(self) -> tuple[int, Iterable[bytes]]:
        """Return (layout, state) for comparing replicas. Without a schema, all versions must have the same layout."""
        layout = 0 if self.inner.schema.schema is None else self.inner.layout
        expected = b"".join([*self._commands(), self.afresh(self.inner.by_field)[0]])
        return layout, self._captures.checked("digest", self._capture, expected)

    def afresh(self, call: Callable[..., T], *arguments: Any) -> T:
        """Like `at_once`, for a check that must share nothing with a capture or a digest of the node's."""
        replica = self.inner._replica
        if self._corruptions != self._captures.corruptions:
            self._corruptions = self._captures.corruptions
            replica.digested = None  # it would rightly lack the change
        shared = replica._shares_capture, replica._capture, replica.digested
        replica._shares_capture = False
        replica._capture = replica.digested = None
        try:
            return at_once(call, *arguments)
        finally:
            replica._shares_capture, replica._capture, replica.digested = shared

    def _capture(self) -> Iterable[bytes]:
        _, chunks = self.inner.comparable()
        return chain(list(self._commands()), chunks)

    def lost_by_restore(self) -> str:
        """Record a state change, and occasionally test a snapshot round trip; return the first difference, if any."""
        self._changes += 1
        if self._changes < self._next_restore:
            return ""
        self._next_restore = self._changes + (1 if self._changes < ALWAYS_RESTORED else self._changes // 10)
        return str(self.inner.lost_by_restore())


class SimWall:
    """A host's wall clock, which is a little wrong, and its random seeds; see `raft.members.wall_clock`.

    Attributes:
        skew_ms: its lead over virtual time. Changing this makes the clock jump.
    """

    def __init__(self, scheduler: Scheduler, rng: RandomSource) -> None:
        self._scheduler = scheduler
        self._rng = rng
        self.skew_ms = rng.between(-MAX_SKEW_MS, MAX_SKEW_MS)

    def wall_ms(self) -> int:
        return START_MS + self.skew_ms + self._scheduler.now_us // 1000

    def seed(self) -> bytes:
        return self._rng.between(0, 1 << 52).to_bytes(16)


class SimNotes:
    """Implements `actors.ports.Notes`."""

    def __init__(self, rng: RandomSource) -> None:
        self._rng = rng
        self.kept_state = b""
        self._content = bytearray()

    def read(self) -> bytes:
        return bytes(self._content)

    def append(self, data: bytes) -> None:
        self._content += data

    def replace(self, data: bytes) -> None:
        self._content[:] = data

    def keep_state(self, snapshot: object, chunks: Iterable[bytes]) -> str:
        self.kept_state = b"".join(chunks)
        return "memory"

    def close(self) -> None:
        pass

    def lose_power(self) -> None:
        """Lose any part of the end, because the file is never synced."""
        if self._content:
            del self._content[self._rng.between(0, len(self._content)) :]
