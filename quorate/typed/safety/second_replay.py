"""Replays a typed machine's log on a spare replica, to learn why the first replay has changed a result (contract T5).

If only the results of the two replays differ, a command merely returns the time or a random value, and nothing is lost.
If they agree with each other, the code or its environment has changed since the log was written.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from quorate.actors.runtime.slices import pause
from quorate.raft.entries import Entry
from quorate.raft.machines.protocols import TypedMachine
from quorate.raft.machines.sessions import SnapshotSessionMachine

from .spares import discard, isolate


class Outcome(NamedTuple):
    """What a command did in the second replay. `checksum` is None if it did not run."""

    checksum: int | None
    reads_clock_or_randomness: bool


class SecondReplay:
    """Records the input of the first replay. Most replays contradict nothing, so it runs only when it is asked.

    Args:
        make: returns the spare replica, in the state that the first one had before its replay.
    """

    def __init__(self, make: Callable[[], SnapshotSessionMachine]) -> None:
        self._make = make
        self._spare: SnapshotSessionMachine | None = None
        self._snapshot: list[bytes] = []
        self._entries: list[Entry] = []  # those that the spare replica has not applied

    @property
    def has_run(self) -> bool:
        """Whether it was asked for an outcome."""
        return self._spare is not None

    def record_snapshot(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Pass on the snapshot that the first replica restores, and start again from it."""
        self.discard()
        self._snapshot = []
        self._entries = []
        for chunk in chunks:
            self._snapshot.append(bytes(chunk))
            yield chunk

    def record(self, entry: Entry) -> None:
        """Add an entry that the first replica has applied."""
        self._entries.append(entry)

    def last_outcome(self) -> Outcome:
        """Return the outcome of the entry that was just recorded."""
        last = self._entries.pop()
        spare = self._catch_up()
        typed = _typed(spare)
        outcomes: list[int] = []
        typed.checksums.outcomes = outcomes
        before = typed.nondeterministic_calls
        spare.apply(last)
        typed.checksums.outcomes = None
        return Outcome(outcomes[2] if outcomes else None, typed.nondeterministic_calls > before)

    def fields_table(self) -> bytes:
        """Return the checksums of the fields after all recorded entries."""
        return _typed(self._catch_up()).fields_table()

    def discard(self) -> None:
        """Free the spare replica, if there is one."""
        spare = self._spare
        self._spare = None
        if spare is not None:
            discard(spare)

    def _catch_up(self) -> SnapshotSessionMachine:
        if self._spare is None:
            self._spare = self._start()
        for entry in self._entries:
            self._spare.apply(entry)
            pause()
        self._entries.clear()
        return self._spare

    def _start(self) -> SnapshotSessionMachine:
        spare = self._make()
        isolate(spare)
        if self._snapshot:
            spare.restore(self._snapshot)
            self._snapshot = []
        return spare


def _typed(spare: SnapshotSessionMachine) -> TypedMachine:
    assert spare.typed is not None
    return spare.typed
