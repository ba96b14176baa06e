"""Checks what a provisional replica's entries did against the outcomes that the code in force has recorded for them.

One differing checksum shows that the provisional state is wrong, without waiting for the next digest.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from quorate.raft.machines.protocols import ReplicatedRelease

from ..safety.checksums import differing_part
from .trust import Contradiction

MAX_KEPT = 4096  # checksums of each kind; older ones are dropped, and the next digest covers their entries

Outcome = tuple[int, int, int]  # an entry's index and term, and the checksum of its effect and its result
Outcomes = dict[tuple[int, int], int]


class Evidence:
    """Compares the two checksums of an entry, whichever arrives first.

    Args:
        noted: see `Notebook.found`.

    Attributes:
        recorded: the checksums of the outcomes under the code in force, by index and term.
        replayed: the checksums of this replica's own outcomes, likewise.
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
            if is_in_doubt and (other := others.get((index, term), checksum)) != checksum:
                release.contradict(index, f"its {differing_part(checksum, other)}")
        if len(kept) > 2 * MAX_KEPT:
            for key in list(islice(kept, len(kept) - MAX_KEPT)):
                del kept[key]


def latest(outcomes: Outcomes) -> tuple[Outcome, ...]:
    """Return the newest outcomes, up to the number that a report may carry."""
    return tuple((*key, outcomes[key]) for key in sorted(outcomes)[-MAX_KEPT:])


def contradictions(recorded: Iterable[Outcome], replayed: Iterable[Outcome]) -> list[Contradiction]:
    """Return the entries at which one replica's replay differs from the outcomes that another has recorded."""
    theirs = {(index, term): checksum for index, term, checksum in replayed}
    pairs = ((index, own, theirs.get((index, term), own)) for index, term, own in recorded)
    return [Contradiction(index, f"its {differing_part(own, other)}") for index, own, other in pairs if own != other]
