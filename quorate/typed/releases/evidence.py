"""Checks a provisional replica's results against those that the code in force has returned for the same entries.

One differing checksum shows that the provisional state is wrong, without waiting for the next digest.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from quorate.raft.machines.protocols import ReplicatedRelease

from .trust import Contradiction

MAX_KEPT = 4096  # checksums of each kind; older ones are dropped, and the next digest covers their entries

Outcome = tuple[int, int, int]  # an entry's index and term, and the checksum of its result
Outcomes = dict[tuple[int, int], int]

_WHAT = "its result"


class Evidence:
    """Compares the two checksums of an entry, whichever arrives first.

    Args:
        noted: see `Notebook.found`.

    Attributes:
        recorded: the checksums of the results that the code in force has returned, by index and term.
        replayed: the checksums of this replica's own results, likewise.
    """

    def __init__(self, release: ReplicatedRelease, noted: dict[int, tuple[int, int]]) -> None:
        self.recorded: Outcomes = {}
        self.replayed: Outcomes = {}
        self._release = release
        self.add_recorded((index, *noted[index]) for index in sorted(noted)[-MAX_KEPT:])

    def add_recorded(self, outcomes: Iterable[Outcome]) -> None:
        self._add(outcomes, self.recorded, self.replayed)

    def add_replayed(self, outcomes: Iterable[Outcome]) -> None:
        self._add(outcomes, self.replayed, self.recorded)

    def _add(self, outcomes: Iterable[Outcome], kept: Outcomes, others: Outcomes) -> None:
        release = self._release
        for index, term, checksum in outcomes:
            kept[index, term] = checksum
            is_in_doubt = not release.trust.is_certain and index > release.trust.base_index
            if is_in_doubt and others.get((index, term), checksum) != checksum:
                release.contradict(index, _WHAT)
        if len(kept) > 2 * MAX_KEPT:
            for key in list(islice(kept, len(kept) - MAX_KEPT)):
                del kept[key]


def latest(outcomes: Outcomes) -> tuple[Outcome, ...]:
    """Return the newest outcomes, up to the number that a report may carry."""
    return tuple((*key, outcomes[key]) for key in sorted(outcomes)[-MAX_KEPT:])


def contradictions(recorded: Iterable[Outcome], replayed: Iterable[Outcome]) -> list[Contradiction]:
    """Return the entries at which one replica's replay differs from the results that another has recorded."""
    theirs = {(index, term): checksum for index, term, checksum in replayed}
    return [Contradiction(index, _WHAT) for index, term, own in recorded if theirs.get((index, term), own) != own]
