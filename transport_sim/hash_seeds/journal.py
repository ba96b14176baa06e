"""The calls that a state machine received during a run, and their results."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Mapping, Sequence

from .replay import APPLY, Step, digest


class Journal:
    """A record of the calls to the checker's reference state machine: each committed entry once, in order."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self._results: dict[int, bytes] = {}  # step number -> encoded result
        self._positions: list[int] = []  # the machine's position after each step, see `Machine`

    def add(self, method: str, argument: object, position: int, result: bytes = b"") -> None:
        """Record a call: the state machine method, its argument and, for a command, the encoded result."""
        if method == APPLY:
            self._results[len(self.steps)] = result
        self.steps.append((method, argument))
        self._positions.append(position)

    def probes(self, states: Mapping[int, bytes]) -> dict[int, bytes]:
        """Return the snapshot digests keyed by journal index instead of by state machine position."""
        found = {bisect_right(self._positions, position) - 1: state for position, state in sorted(states.items())}
        found.pop(-1, None)  # before the first step
        return found

    def digests(self, probes: Mapping[int, bytes]) -> list[bytes]:
        """Return a digest of each result and snapshot, in the order of `replay.outputs`."""
        return [
            probes[number] if is_state else digest(self._results[number])
            for number, is_state in origins(self.steps, probes)
        ]


def origins(steps: Sequence[Step], probes: Collection[int]) -> list[tuple[int, bool]]:
    """Map each item of `replay.outputs` to its step's index, and to whether it is a snapshot."""
    found = []
    for number, (method, _) in enumerate(steps):
        if method == APPLY:
            found.append((number, False))
        if number in probes:
            found.append((number, True))
    return found
