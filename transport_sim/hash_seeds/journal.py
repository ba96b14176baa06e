"""The calls that a state machine received during a run, and their results."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Mapping, Sequence

from .replay import APPLY, Step, digest


class Journal:
    """The steps of the checker's reference machine: each committed entry once, in order."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self._results: dict[int, bytes] = {}  # step number -> encoded result
        self._positions: list[int] = []  # the machine's position after each step, see `Machine`

    def add(self, method: str, argument: object, position: int, result: bytes = b"") -> None:
        """Add a step: a method of the machine, its argument, and for a command the encoded result."""
        if method == APPLY:
            self._results[len(self.steps)] = result
        self.steps.append((method, argument))
        self._positions.append(position)

    def probes(self, states: Mapping[int, bytes]) -> dict[int, bytes]:
        """Re-key snapshot digests from the machine's position to the index of the step."""
        found = {bisect_right(self._positions, position) - 1: state for position, state in sorted(states.items())}
        found.pop(-1, None)  # before the first step
        return found

    def digests(self, probes: Mapping[int, bytes]) -> list[bytes]:
        """Return the digest of every output, in the order of `replay.outputs`."""
        return [
            probes[number] if is_state else digest(self._results[number])
            for number, is_state in origins(self.steps, probes)
        ]


def origins(steps: Sequence[Step], probes: Collection[int]) -> list[tuple[int, bool]]:
    """Return, for each of `replay.outputs`, the index of its step and whether it is a snapshot."""
    found = []
    for number, (method, _) in enumerate(steps):
        if method == APPLY:
            found.append((number, False))
        if number in probes:
            found.append((number, True))
    return found
