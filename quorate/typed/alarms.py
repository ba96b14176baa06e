"""Timers that call a machine's methods at a given log time. The timers are part of the replicated state."""

from __future__ import annotations

import sys
from collections import Counter
from dataclasses import dataclass, field, replace
from heapq import heapify, heappop, heappush, merge
from typing import Any, NamedTuple

from quorate.actors.runtime.slices import in_runs

from .carried import Carried
from .containers import PLAIN, Natural
from .encoding import VALUE_2, Encoding, Misfit, RemovedFields
from .errors import WrongState
from .packing import pack_state, unpacker
from .runs import drained, paced
from .safety.in_force import SchemaInForce
from .scalars import Choice
from .specification import Specification
from .transactions.journal import Changing, Step, current, stable

TYPED = "()"  # ends the method's name in an alarm whose one argument holds all arguments, encoded by their annotations

# The encodings of a `Packed`'s key and data. They must write only the fields that all members have. The schema says
# which those are; until there is one, the `Since` marks do. A new alarm has no carried data, but an empty `Carried`
# makes it store blanks for the fields that the class lacks, as a snapshot does.
_BY_MARKS = [replace(VALUE_2, version=1, has_unset=False), replace(VALUE_2, version=1, carried=Carried())]
_BY_SCHEMA = [replace(each, version=sys.maxsize) for each in _BY_MARKS]

MAX_ALARMS = 1_000_000
SPARE = 64  # cancelled alarms allowed in the heap, beyond one per live alarm


class Alarm(NamedTuple):
    """A timer's identity: the name of the method to call, and its arguments."""

    method: str
    args: tuple[Any, ...]


@dataclass(frozen=True, slots=True)
class Packed:
    """The arguments of a `TYPED` alarm. Equal models may differ in which fields were set, so `key` omits that."""

    key: bytes
    data: bytes = field(compare=False)


def encode_call(schema: SchemaInForce, name: str, args: tuple[Any, ...], carried: Carried | None = None) -> Alarm:
    """Return the identity of a call under the schema in force."""
    stored = schema.own.stored_name(name)
    if PLAIN.issuperset(map(type, args)):
        return Alarm(stored, args)
    view = schema.stored
    view.check_records(name, len(args))
    encodings = _BY_MARKS if schema.schema is None else _BY_SCHEMA
    if carried is not None:  # such data stays with the alarm, but does not identify it
        encodings = [encodings[0], replace(encodings[1], carried=carried)]
    typed = list(zip(view.kinds_of_alarm(name, len(args)), args, strict=True))
    try:
        key, data = ([kind.encode(each, encoding) for kind, each in typed] for encoding in encodings)
    except Misfit as misfit:
        raise TypeError(f"{misfit.describe(f'an argument of the alarm {name}')}; annotate it with its type") from None
    if all(isinstance(each, tuple(PLAIN)) for each in args):  # a restored member has a str where others have a StrEnum
        args = tuple([kind.read(each, VALUE_2) for (kind, _), each in zip(typed, data, strict=True)])
        if PLAIN.issuperset(map(type, args)):
            return Alarm(stored, args)
    return Alarm(stored + TYPED, (Packed(pack_state(key), pack_state(data)),))


def encode_again(
    schema: SchemaInForce, saved: Alarm, name: str, args: tuple[Any, ...], carried: Carried | None = None
) -> Alarm:
    """Encode a saved alarm as this class would, and return its identity.

    If the class could not set such an alarm any more, the alarm keeps its saved bytes, and still fires.
    """
    try:
        return encode_call(schema, name, args, carried)
    except TypeError:
        return Alarm(saved.method, (Packed(saved.args[0], saved.args[0]),))


def signatures(schema: SchemaInForce, methods: set[str], level: int) -> dict[str, list[Any]]:
    """Describe the parameters of alarms for a snapshot: name, type, and whether values are stored as they are."""
    return {
        method: [
            [name, text, bool(kind.types) or isinstance(kind, Natural | Choice)]
            for name, (text, kind) in schema.own.signature(method_of(schema, Alarm(method, ())), level).items()
        ]
        for method in sorted(methods)
    }


def check_meaning(schema: SchemaInForce, saved: Alarm, before: list[Any]) -> None:
    """Raise `TypeError` or `Misfit` if an alarm's arguments meant something else to the class that saved it."""
    now = schema.own.signature(method_of(schema, saved))
    is_typed = saved.method.endswith(TYPED)
    values = next(unpacker(saved.args)) if is_typed else saved.args
    for value, (old_name, old_type, is_plain), (name, (text, kind)) in zip(values, before, now.items(), strict=False):
        has_moved = name != old_name and (old_name in now or any(name == each[0] for each in before))
        if has_moved or (text != old_type and is_typed and not is_plain):
            raise TypeError(name)
        if text != old_type:
            kind.encode(value, VALUE_2)


def method_of(schema: SchemaInForce, alarm: Alarm) -> str:
    """Return the name that an alarm's method has now: a command may have been renamed."""
    stored = alarm.method.removesuffix(TYPED)
    declared = schema.own.commands.declared.get(stored.encode())
    return stored if declared is None else declared.name


def call_of(
    schema: SchemaInForce, alarm: Alarm, encoding: Encoding = VALUE_2, view: Specification | None = None
) -> tuple[str, tuple[Any, ...]]:
    """Return the name of an alarm's method, and its arguments."""
    name = method_of(schema, alarm)
    if not alarm.method.endswith(TYPED):
        return name, alarm.args
    encoded = next(unpacker(_saved(alarm)))
    kinds = (view or schema.stored).kinds_of_alarm(name, len(encoded))
    return name, tuple([kind.read(each, encoding) for kind, each in zip(kinds, encoded, strict=True)])


def check_calls(schema: SchemaInForce, saved: list[tuple[int, str, tuple[Any, ...]]]) -> None:
    """Raise `WrongState` if an alarm from below feature level 6 could not be restored at that level."""
    try:
        for method, count in {(method, len(args)) for _, method, args in paced(saved) if not method.endswith(TYPED)}:
            schema.own.check_call(method_of(schema, Alarm(method, ())), count)
    except TypeError as error:
        raise WrongState(
            f"{schema.own.machine.name}: {error}; correct the class, or wait until the alarm is due"
        ) from None


def restored_alarm(
    schema: SchemaInForce, view: Specification | None, alarm: Alarm, signature: Any, carried: Carried
) -> Alarm | str:
    """Return a saved alarm as this class would set it, or else why it cannot."""
    name = method_of(schema, alarm)
    cls = schema.own.machine
    problem = f"which {cls.__name__} does not define; keep the method until the alarm has fired"
    try:
        if hasattr(cls, name):
            problem = "whose arguments have changed; keep them until the alarm has fired, and add a new method"
            if signature:
                check_meaning(schema, alarm, signature)
            removed = RemovedFields(cls.oldest, 1, {}, has_schema=schema.shape is not None)
            _, args = call_of(schema, alarm, replace(VALUE_2, removed=removed, carried=carried), view)
            if schema.schema is not None:  # earlier releases set alarms without this check
                schema.own.check_call(name, len(args))
            return encode_again(schema, alarm, name, args, carried)
    except Misfit, ArithmeticError, AttributeError, LookupError, TypeError, ValueError:
        pass
    return f"an alarm in the snapshot calls {name}, {problem}"


def _saved(alarm: Alarm) -> tuple[Any, ...]:
    return (alarm.args[0].data,) if alarm.args and type(alarm.args[0]) is Packed else alarm.args


def _duplicate(alarm: Alarm, number: int) -> Alarm:
    return Alarm(alarm.method, (*alarm.args, number)) if number and alarm.method.endswith(TYPED) else alarm


_Timer = tuple[int, int, Alarm]  # with its due time and its sequence number


class Alarms(Changing):
    """A machine's pending alarms (timers in log time).

    When a release removes a record's field, alarms that differed only in that field become equal. They all still fire,
    and are cancelled together. To keep them apart they get numbers, and the one that is due last gets the lowest. So
    the remaining numbers stay consecutive as they fire, which `cancel` relies on.

    Args:
        pending: the alarms with their due times, in firing order. The list is emptied.

    Attributes:
        due_ms: the log time of the next alarm, or None.
    """

    def __init__(self, pending: list[tuple[int, Alarm]]) -> None:
        self.due_ms: int | None = None
        self._set: dict[Alarm, _Timer] = {}
        self._heap: list[_Timer] = []  # includes cancelled and rescheduled alarms
        self._number = 0
        later = Counter(alarm for _, alarm in paced(pending))
        for due_ms, alarm in paced(drained(pending)):
            duplicates = later.pop(alarm) - 1
            if duplicates:
                later[alarm] = duplicates
            self.set(_duplicate(alarm, duplicates), due_ms)

    def __len__(self) -> int:
        return len(self._set)

    def has_typed(self) -> bool:
        """Whether any alarm is `TYPED`."""
        return any(alarm.method.endswith(TYPED) for alarm in paced(stable(self._set)))

    def set(self, alarm: Alarm, due_ms: int) -> None:
        """Set or reschedule an alarm."""
        self._log(alarm)
        self._number += 1
        self._put(alarm, (due_ms, self._number, alarm))

    def cancel(self, alarm: Alarm) -> bool:
        """Cancel an alarm; return whether it was set."""
        count = 0
        while (each := _duplicate(alarm, count)) in self._set:
            self._log(each)
            self._put(each, None)
            count += 1
        return count > 0

    def _log(self, alarm: Alarm) -> None:
        if (journal := current.get()) is not None:
            journal.log((Alarms._put, self, alarm, self._set.get(alarm)))

    def _net_change(self, steps: list[Step]) -> list[list[Any]]:
        """Describe the alarms that these steps have set or cancelled."""
        timers = {alarm: self._set.get(alarm) for _, _, alarm, _ in steps}
        return [[alarm.method, _saved(alarm), timer and timer[0]] for alarm, timer in timers.items()]

    def _put(self, alarm: Alarm, timer: _Timer | None) -> None:
        if timer is None:
            self._set.pop(alarm, None)
        else:
            self._set[timer[2]] = timer  # equal alarms may differ, as 1 does from 1.0
            heappush(self._heap, timer)
            if len(self._heap) > 2 * len(self._set) + SPARE:
                self._heap = list(self._set.values())
                heapify(self._heap)
        self._look()

    def take(self) -> Alarm:
        """Pop the next alarm, which must exist. Ties fire in the order in which they were set."""
        alarm = self._heap[0][2]
        self.cancel(alarm)
        return alarm

    def saved(self) -> list[tuple[int, str, tuple[Any, ...]]]:
        """Return (due time, method, arguments) for every alarm, in firing order."""
        runs = [
            drained(sorted((due_ms, number, alarm) for alarm, (due_ms, number, _) in run))
            for run in in_runs(stable(self._set.items()))
        ]
        return [(due_ms, alarm.method, _saved(alarm)) for due_ms, _, alarm in paced(merge(*runs))]

    def _look(self) -> None:
        heap = self._heap
        while heap and self._set.get(heap[0][2]) is not heap[0]:
            heappop(heap)
        self.due_ms = heap[0][0] if heap else None
