"""Timers that call a machine's methods at a given log time. The timers are part of the replicated state."""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from typing import Any, NamedTuple

MAX_ALARMS = 1_000_000
SPARE = 64  # cancelled alarms allowed in the heap, beyond one per live alarm


class Alarm(NamedTuple):
    """A timer's identity: the name of the method to call, and its arguments."""

    method: str
    args: tuple[Any, ...]


class Alarms:
    """A machine's pending alarms (timers in log time).

    Attributes:
        due_ms: the log time of the next alarm, or None.
    """

    def __init__(self) -> None:
        self.due_ms: int | None = None
        self._set: dict[Alarm, tuple[int, int]] = {}  # due time and sequence number
        self._heap: list[tuple[int, int, Alarm]] = []  # includes cancelled and rescheduled alarms
        self._number = 0

    def __len__(self) -> int:
        return len(self._set)

    def set(self, alarm: Alarm, due_ms: int) -> None:
        """Set or reschedule an alarm."""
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
        """Pop the next alarm, which must exist. Ties fire in the order in which they were set."""
        alarm = self._heap[0][2]
        self.cancel(alarm)
        return alarm

    def saved(self) -> list[tuple[int, str, tuple[Any, ...]]]:
        """Return (due time, method, arguments) for every alarm, in firing order."""
        ordered = sorted((due_ms, number, alarm) for alarm, (due_ms, number) in self._set.items())
        return [(due_ms, alarm.method, alarm.args) for due_ms, _, alarm in ordered]

    def _look(self) -> None:
        heap = self._heap
        while heap and self._set.get(heap[0][2]) != heap[0][:2]:
            heappop(heap)
        self.due_ms = heap[0][0] if heap else None
