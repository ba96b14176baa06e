"""Alarms: what a machine does after a while, by log time. They are part of its state."""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from typing import Any, NamedTuple

MAX_ALARMS = 1_000_000
SPARE = 64  # canceled alarms that may stay in the heap, beside as many as there are others


class Alarm(NamedTuple):
    """What an alarm calls, which is also what identifies it.

    Attributes:
        method: the name of the method.
        args: its arguments.
    """

    method: str
    args: tuple[Any, ...]


class Alarms:
    """All alarms that are set.

    Attributes:
        due_ms: the log time of the next one; None if there is none.
    """

    def __init__(self) -> None:
        self.due_ms: int | None = None
        self._set: dict[Alarm, tuple[int, int]] = {}  # when it is due, and a number that grows with each call of `set`
        self._heap: list[tuple[int, int, Alarm]] = []  # also has alarms that were canceled or set again
        self._number = 0

    def __len__(self) -> int:
        return len(self._set)

    def set(self, alarm: Alarm, due_ms: int) -> None:
        """Set an alarm, or set it again for another time."""
        self._number += 1
        self._set[alarm] = due_ms, self._number
        heappush(self._heap, (due_ms, self._number, alarm))
        if len(self._heap) > 2 * len(self._set) + SPARE:
            self._heap = [(due_ms, number, alarm) for alarm, (due_ms, number) in self._set.items()]
            heapify(self._heap)
        self._look()

    def cancel(self, alarm: Alarm) -> bool:
        """Cancel an alarm; return whether it was set."""
        was_set = self._set.pop(alarm, None) is not None
        self._look()
        return was_set

    def take(self) -> Alarm:
        """Remove the next alarm, and return it; there must be one. Equal times keep the order of `set`."""
        alarm = self._heap[0][2]
        self.cancel(alarm)
        return alarm

    def saved(self) -> list[tuple[int, str, tuple[Any, ...]]]:
        """Return all alarms in their order: when each is due, and what it calls."""
        ordered = sorted((due_ms, number, alarm) for alarm, (due_ms, number) in self._set.items())
        return [(due_ms, alarm.method, alarm.args) for due_ms, _, alarm in ordered]

    def _look(self) -> None:
        heap = self._heap
        while heap and self._set.get(heap[0][2]) != heap[0][:2]:
            heappop(heap)
        self.due_ms = heap[0][0] if heap else None
