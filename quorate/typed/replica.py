"""The runtime of a `Machine`: it answers requests, catches exceptions, fires alarms and handles snapshots.

This is kept out of `Machine`, where it could collide with the methods of a user's subclass.
"""

from __future__ import annotations

import binascii
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING, Any

from actors.log import logger
from raft.errors import EntryTooLarge
from raft.features import FEATURE_LEVEL, SCHEMA_LEVEL

from . import answers, snapshots
from .alarms import Alarm, Alarms
from .determinism import Watchdog
from .difference import first_difference
from .encoding import LEVEL, REQUEST_1, REQUEST_2, VALUE_1, VALUE_2, Encoding, Misfit, Unacceptable
from .errors import Refused, WrongState
from .failures import Failures, stops_member
from .packing import pack, pack_state, unpack_request, unpacker
from .records import initial
from .references import Rows, Survey
from .requests import Rejected, Requests

if TYPE_CHECKING:
    from .machine import Machine


class Replica:
    """A machine's internal state, apart from its user-defined fields.

    Attributes:
        version: the active machine version.
        made_by: the machine version that produced the state; None until one is known.
        is_first: whether the feature level still selects encoding 1, under which exceptions are not caught.
        level: the feature level at the entry that is being applied.
        now_ms: the log time.
    """

    __slots__ = ("alarms", "failures", "is_first", "level", "made_by", "now_ms", "version", "watchdog")

    def __init__(self, version: int) -> None:
        self.version = version
        self.made_by: int | None = None
        self.is_first = False
        self.level = FEATURE_LEVEL
        self.now_ms = 0
        self.alarms = Alarms()
        self.failures = Failures()
        self.watchdog = Watchdog()

    def answer(self, machine: Machine, known: Requests, request: bytes) -> bytes:
        """Run a command or a query, and return its encoded answer."""
        is_first = self.is_first and known.are_commands  # queries are not replicated, so they can always use encoding 2
        try:
            shape, arguments = known.parse(request, self.version, REQUEST_1 if is_first else REQUEST_2)
        except Rejected as rejected:
            if rejected.code == answers.UNKNOWN and known.are_commands:
                machine._typed.unknown_commands.met(request, self.version)
            return rejected.answer
        declared = shape.declared
        encoding = VALUE_1 if is_first or shape.is_first else _canonical(self.version)
        if self.level < SCHEMA_LEVEL and known.are_commands:
            encoding = encoding.strict  # as earlier releases answered
        try:
            try:
                if known.are_commands:
                    result = self.watchdog.run(machine, declared.name, declared.call, machine, *arguments)
                else:
                    result = declared.call(machine, *arguments)
            except Refused as refusal:
                return answers.refused(refusal, encoding)
            kind = declared.result
            try:
                return pack(result if type(result) in kind.types else kind.encode(result, encoding))
            except (Misfit, UnicodeEncodeError) as problem:
                return answers.unfit(declared.place if encoding.is_first else declared.stable_place, problem, encoding)
        except Exception as error:
            if not (known.are_commands and self._contains(machine, error)):
                raise
            self.failures.add(machine, f"command {declared.name}", error)
            return answers.FAILED

    def ring(self, machine: Machine, alarm: Alarm) -> None:
        """Call the method of an alarm that is due."""
        method = getattr(machine, alarm.method)
        try:
            self.watchdog.run(machine, alarm.method, method, *alarm.args)
        except Exception as error:
            if isinstance(error, Refused) and not self.is_first:
                return
            if not self._contains(machine, error):
                raise
            self.failures.add(machine, f"alarm {alarm.method}", error)

    def _contains(self, machine: Machine, error: Exception) -> bool:
        return not (self.is_first or machine._stops_on_error or stops_member(error, self.level))

    # Snapshots

    def snapshot(self, machine: Machine, is_exact: bool = True) -> Iterator[bytes]:
        """Serialize the state. If `is_exact` is false, use the form that members compare to detect divergence.

        That form has no time zones and, outside recursive classes, no shared references. Correct replicas may differ in
        both respects, after restoring an encoding 1 snapshot, or if commands store a module constant.
        """
        specification, name = machine._typed, type(machine).__name__
        values = {each: getattr(machine, each) for each in specification.fields}
        heading: dict[str, Any] = {"version": self.version, "now_ms": self.now_ms}
        alarms = specification.alarms, self.alarms.saved()
        fields = specification.fields.values()
        if self.is_first:
            kept = [each for each in fields if not each.may_be_omitted(VALUE_1) or values[each.name] != initial(each)]
            return snapshots.write(name, heading, [alarms, *[(each, values[each.name]) for each in kept]], VALUE_1)
        survey = Survey(values if is_exact else {}, specification.records, specification.has_composite_keys)
        if is_exact:
            heading |= {"encoding": 2, "since": specification.since(self.version)}
            if extra := min(vars(machine).keys() - values.keys() - {"_inside"}, default=""):
                raise WrongState(
                    f"{name}: {extra} is not a field, so a restore would lose it; annotate it in the class"
                )
        rows = Rows(survey.shared) if survey.shared or specification.has_links else None
        encoding = replace(VALUE_2, has_zones=is_exact, is_exact=is_exact, version=self.version, rows=rows)
        kept = [each for each in fields if not each.may_be_omitted(encoding) or values[each.name] != initial(each)]
        kept.sort(key=lambda field: field.name)
        chunks = snapshots.write(name, heading, [alarms, *[(each, values[each.name]) for each in kept]], encoding)
        return snapshots.checked(name, chunks, survey)

    def restore(self, machine: Machine, chunks: Iterable[bytes]) -> None:
        """Restore the state from a snapshot. If this raises, the state is unchanged."""
        specification, name = machine._typed, type(machine).__name__
        found = snapshots.read(chunks, {snapshots.ALARMS: specification.alarms, **specification.fields}, machine.oldest)
        alarms = Alarms()
        for due_ms, method, args in found.values.get(snapshots.ALARMS, ()):
            if not hasattr(machine, method):
                raise ValueError(
                    f"an alarm in the snapshot calls {method}, which {name} does not define; keep the method"
                )
            alarms.set(Alarm(method, args), due_ms)
        self.version = self.made_by = found.version
        self.is_first, self.now_ms, self.alarms = found.is_first, found.now_ms, alarms
        for each, field in specification.fields.items():
            vars(machine)[each] = found.values[each] if each in found.values else initial(field)
        if found.dropped:
            logger.warning("{} drops the data of fields that it no longer has: {}", name, ", ".join(found.dropped))


@cache
def _canonical(version: int) -> Encoding:
    return replace(VALUE_2, version=version)


class Hooks:
    """Implements `raft.machines.protocols.Hooks`, plus extra hooks for the client port and the simulator."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._replica = machine._inside

    @property
    def failures(self) -> int:
        """The number of commands and alarms that raised an exception."""
        return self._replica.failures.count

    def use_level(self, level: int) -> bool:
        """Apply the next entry's feature level; return whether that changed the encoding of an existing state."""
        replica = self._replica
        was_first, replica.is_first = replica.is_first, level < LEVEL
        replica.level = level
        return was_first and not replica.is_first and replica.now_ms > 0

    def comparable(self) -> tuple[int, Iterable[bytes]]:
        """Return a checksum of the field names, and the state in a canonical form for comparing replicas."""
        replica = self._replica
        with self._machine._typed.defaultdicts.lock:
            return self._machine._typed.layout(replica.version), replica.snapshot(self._machine, is_exact=False)

    def check(self, command: bytes) -> None:
        """Raise `EntryTooLarge` if a command's arguments exceed the decoding limits."""
        try:
            unpack_request(command.partition(b")")[2], self._machine._typed.commands.max_values)
        except Unacceptable as problem:
            text = problem.describe("the command")
            raise EntryTooLarge.received(text, {"size_bytes": len(command), "limit_bytes": len(command) - 1}) from None
        except (ValueError, TypeError):
            pass  # malformed: every member rejects it cheaply on apply

    # For the simulator

    @property
    def last_failure(self) -> str:
        """The last exception caught, or ""."""
        return self._replica.failures.last

    def silence(self) -> None:
        """Stop logging caught exceptions."""
        self._replica.failures.is_silent = True

    def lost_by_restore(self) -> str:
        """Snapshot and restore a copy of the machine, and describe the first difference; empty if there is none."""
        machine = self._machine
        copy = object.__new__(type(machine))
        Replica(self._replica.version).restore(copy, self._replica.snapshot(machine))
        return first_difference({name: getattr(machine, name) for name in machine._typed.fields}, vars(copy))

    def checksums(self, content: bytes) -> dict[str, int]:
        """Return a checksum of each field in a snapshot. Shared rows are included in the next field's checksum."""
        checksums: dict[str, int] = {}
        rows = 0
        for batch in unpacker([content]):
            if type(batch) is list and batch:
                rows = binascii.crc32(pack_state(batch), rows)
                if batch[0] != snapshots.ROWS:
                    name = batch[batch[0] == snapshots.LINKED] or "of alarms"
                    checksums[name], rows = checksums.get(name, 0) ^ rows, 0
        return checksums
