"""Timers that call a machine's methods at a given log time. The timers are part of the replicated state."""

from __future__ import annotations

import inspect
from dataclasses import replace
from heapq import heapify, heappop, heappush
from typing import TYPE_CHECKING, Any, NamedTuple

from raft.features import SCHEMA_LEVEL

from .annotations import annotations_of
from .containers import PLAIN
from .encoding import LEAN, VALUE_2, Encoding, Misfit
from .kinds import Kind
from .packing import pack_state, unpacker

if TYPE_CHECKING:
    from .machine import Machine

TYPED = "()"  # ends the method's name in an alarm whose one argument holds all arguments, encoded by their annotations

_LEAN = replace(LEAN, is_request=True)  # omits constant defaults, so that a new field does not change an alarm

MAX_ALARMS = 1_000_000
SPARE = 64  # cancelled alarms allowed in the heap, beyond one per live alarm


class Alarm(NamedTuple):
    """A timer's identity: the name of the method to call, and its arguments."""

    method: str
    args: tuple[Any, ...]


def alarm_of(machine: Machine, method: Any, args: tuple[Any, ...]) -> Alarm:
    """Return the identity of a call; raise `TypeError` if other members could not make it."""
    name = getattr(method, "__name__", "")
    if getattr(method, "__self__", None) is not machine or not callable(getattr(type(machine), name, None)):
        raise TypeError(f"{method!r} is not a method of this machine, so other members could not call it")
    stored = machine._typed.calls[name].stored_name if name in machine._typed.calls else name
    if PLAIN.issuperset(map(type, args)):
        return Alarm(stored, args)
    if machine._inside.level < SCHEMA_LEVEL:
        raise TypeError(
            f"below feature level 6, an alarm's arguments must be None, bool, int, float, str or bytes: {name}"
        )
    try:
        encoded = [kind.encode(each, _LEAN) for kind, each in zip(_kinds(machine, name, len(args)), args, strict=True)]
    except Misfit as misfit:
        raise TypeError(f"{misfit.describe(f'an argument of the alarm {name}')}; annotate it with its type") from None
    return Alarm(stored + TYPED, (pack_state(encoded),))


def method_of(machine: Machine, alarm: Alarm) -> str:
    """Return the name that an alarm's method has now: a command may have been renamed."""
    stored = alarm.method.removesuffix(TYPED)
    declared = machine._typed.commands.declared.get(stored.encode())
    return stored if declared is None else declared.name


def call_of(machine: Machine, alarm: Alarm, encoding: Encoding = VALUE_2) -> tuple[str, tuple[Any, ...]]:
    """Return the name of an alarm's method, and its arguments."""
    name = method_of(machine, alarm)
    if not alarm.method.endswith(TYPED):
        return name, alarm.args
    encoded = next(unpacker(alarm.args))
    kinds = _kinds(machine, name, len(encoded))
    return name, tuple([kind.read(each, encoding) for kind, each in zip(kinds, encoded, strict=True)])


def _kinds(machine: Machine, name: str, count: int) -> list[Kind]:
    view = machine._inside.schema.view
    if (name, count) not in view.alarm_kinds:
        function = getattr(view.machine, name)
        annotations = annotations_of(function, function.__module__)
        names = [*list(inspect.signature(function).parameters)[1:], *[""] * count][:count]
        view.alarm_kinds[name, count] = [view.kinds.of(annotations.get(each, Any)) for each in names]
        view.kinds.finish()
    return view.alarm_kinds[name, count]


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
