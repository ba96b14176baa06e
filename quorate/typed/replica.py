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
from raft.members.checksum_comparison import STATE

from . import answers, snapshots
from .alarms import TYPED, Alarm, Alarms, call_of
from .bytecode import fingerprint, names_by_method
from .checksums import Checksums, difference
from .determinism import Watchdog
from .difference import first_difference
from .encoding import LEVEL, REQUEST_1, REQUEST_2, VALUE_1, VALUE_2, Encoding, Misfit, Unacceptable
from .errors import Refused, WrongState
from .failures import Failures, stops_member
from .in_force import SchemaInForce
from .packing import Refusal, pack, pack_refusal, pack_state, unpack, unpack_request, unpacker
from .records import Field, Named, initial
from .references import Rows, Survey
from .requests import Rejected, Requests
from .schema import FIELDS
from .wall_time import WallTime

if TYPE_CHECKING:
    from .machine import Machine
    from .specification import Specification

HELPERS = ("now", "uuid", "random")
_EXTENSIONS = frozenset(b"\xc7\xc8\xc9\xd4\xd5\xd6\xd7\xd8")  # the first byte of a refusal, or of a large int


class Replica:
    """A machine's internal state, apart from its user-defined fields.

    Attributes:
        version: the active machine version.
        made_by: the machine version that produced the state; None until one is known.
        is_first: whether the feature level still selects encoding 1, under which exceptions are not caught.
        level: the feature level at the entry that is being applied.
        now_ms: the log time.
        skipped: the last command that was rejected as unknown while there was no schema.
        has_history: whether the state has come from a command or a snapshot.
    """

    def __init__(self, specification: Specification) -> None:
        self.version: int = specification.machine.version
        self.schema = SchemaInForce(specification)
        self.checksums = Checksums(specification.machine.name)
        self.wall = WallTime()
        self.skipped = ""
        self.has_history = False
        self.made_by: int | None = None
        self.is_first = False
        self.level = FEATURE_LEVEL
        self.now_ms = 0
        self.alarms = Alarms()
        self.failures = Failures()
        self.watchdog = Watchdog()

    def apply(self, machine: Machine, request: bytes) -> bytes:
        """Run a command as the schema in force defines it, and record the outcome."""
        schema = self.schema
        name = request[:256].partition(b"(")[0].partition(b" ")[2].decode(errors="replace")
        if name in schema.watched:
            request = schema.admit(name, request)
        outcome = answer = self.answer(machine, schema.view.commands, request)
        if answer[0] in _EXTENSIONS and type(refusal := unpack(answer)) is Refusal:
            if refusal.code == answers.UNKNOWN:
                answer = self._unknown(machine, name, request) or answer
            # Only the code counts, because a message may be reworded. Any caller can invent names.
            outcome = refusal.code.encode()
            name = "" if refusal.code in (answers.UNKNOWN, answers.TOO_EARLY) else name
        elif self.is_first or request[0] != 0x30:
            outcome = b""  # encoding 1 depends on the order of fields
        self.has_history = True
        self.checksums.add(name, outcome)
        if schema.watched and schema.lacks_result_of(name):
            self.checksums.latest = None
        return answer

    def _unknown(self, machine: Machine, name: str, request: bytes) -> bytes | None:
        schema = self.schema
        schema.rejected(name)
        if schema.schema is None:
            self.skipped = name if name.isidentifier() else ""
            machine._typed.unknown_commands.met(request, self.version)
        return pack_refusal(answers.TOO_EARLY, self.version, self.version) if name in schema.announced else None

    def answer(self, machine: Machine, known: Requests, request: bytes) -> bytes:
        """Run a command or a query, and return its encoded answer."""
        is_first = self.is_first and known.are_commands  # queries are not replicated, so they can always use encoding 2
        try:
            shape, arguments = known.parse(request, self.version, REQUEST_1 if is_first else REQUEST_2)
        except Rejected as rejected:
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
        name, args = call_of(machine, alarm)
        if name in self.schema.watched:
            self.schema.use(name)
        method = getattr(machine, name)
        try:
            self.watchdog.run(machine, name, method, *args)
        except Exception as error:
            if isinstance(error, Refused) and not self.is_first:
                return
            if not self._contains(machine, error):
                raise
            self.failures.add(machine, f"alarm {name}", error)

    def _contains(self, machine: Machine, error: Exception) -> bool:
        return not (self.is_first or machine._stops_on_error or stops_member(error, self.level))

    def change_schema(self, machine: Machine, payload: bytes) -> bool:
        """Apply a `SCHEMA` entry; return whether to compact the log, which later classes may not replay."""
        before = self.schema
        try:
            after = before.changed(payload, self.version)
        except ValueError:
            return False
        if after is before:
            return False
        activated = (before.fit.pending if before.fit else set()) - (after.fit.pending if after.fit else set())
        kinds = machine._typed.extraction.kinds
        if any(isinstance(kinds.get(owner, [None])[0], Named) for owner, _ in activated):
            try:  # the snapshot omits the new fields of records, so restoring it resets them
                self._restore_fields(machine, list(self.snapshot(machine)), after)
            except WrongState as error:
                logger.error("new fields keep the values that were written early, so replicas may diverge: {}", error)
        for field in [machine._typed.fields[name] for owner, name in activated if owner == FIELDS]:
            vars(machine)[field.attribute] = initial(field)
        self.schema = after
        is_first = before.schema is None and after.schema is not None
        if not (is_first or after.has_removed_from(before)):
            return False
        self.checksums.results.clear()  # classes that lacked a part could not compute them
        return self.has_history

    # Snapshots

    def snapshot(self, machine: Machine, is_exact: bool = True, is_trial: bool = False) -> Iterator[bytes]:
        """Serialize the state. If `is_exact` is false, use the form that members compare to detect divergence.

        That form has no time zones and, outside recursive classes, no shared references. Correct replicas may differ in
        both respects, after restoring an encoding 1 snapshot, or if commands store a module constant.
        """
        specification, name = self.schema.view, type(machine).__name__
        values = {each: getattr(machine, field.attribute) for each, field in specification.fields.items()}
        heading: dict[str, Any] = {"version": self.version, "now_ms": self.now_ms}
        alarms = specification.alarms, self.alarms.saved()
        fields = specification.fields.values()
        if is_exact and self.wall.saved():
            heading["wall"] = self.wall.saved()
        if is_exact and self.schema.generation:
            heading |= {"schema": self.schema.saved(), "checksums": self.checksums.saved()}
        if self.is_first and not is_trial:
            kept = [each for each in fields if not each.may_be_omitted(VALUE_1) or values[each.name] != initial(each)]
            return snapshots.write(name, heading, [alarms, *[(each, values[each.name]) for each in kept]], VALUE_1)
        survey = Survey(values if is_exact else {}, specification.records, specification.has_composite_keys)
        if is_exact:
            heading |= {"encoding": 2, "since": specification.since(self.version)}
            if extra := min(vars(machine).keys() - specification.attributes.keys() - {"_inside", *HELPERS}, default=""):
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
        found, schema, heading = self._read(machine, chunks, None)
        before, self.schema = self.schema, schema
        try:
            alarms = Alarms()
            for due_ms, method, args in found.values.get(snapshots.ALARMS, ()):
                if _can_ring(machine, Alarm(method, args)):
                    alarms.set(Alarm(method, args), due_ms)
        except ValueError:
            self.schema = before
            raise
        self.version = self.made_by = found.version
        self.is_first, self.now_ms, self.alarms, self.has_history = found.is_first, found.now_ms, alarms, True
        self.wall.restore(heading.get("wall"))
        self.checksums.restore(heading.get("checksums"))
        _set_fields(machine, found.values)
        name = type(machine).__name__
        if found.dropped:
            logger.warning("{} drops the data of fields that it no longer has: {}", name, ", ".join(found.dropped))

    def _restore_fields(self, machine: Machine, chunks: Iterable[bytes], schema: SchemaInForce) -> None:
        _set_fields(machine, self._read(machine, chunks, schema)[0].values)

    def _read(
        self, machine: Machine, chunks: Iterable[bytes], schema: SchemaInForce | None
    ) -> tuple[snapshots.Contents, SchemaInForce, dict[str, Any]]:
        """Read a snapshot under a schema, or else under its own; return the contents, that schema and the header."""
        heading: dict[str, Any] = {}
        unreadable: set[str] = set()

        def fields_for(version: int, more: dict[str, Any]) -> dict[str, Field]:
            nonlocal schema
            heading.update(more)
            schema = schema or self.schema.restored(more.get("schema"), version)
            fields = {snapshots.ALARMS: schema.view.alarms, **schema.view.fields}
            return {name: field for name, field in fields.items() if name not in unreadable}

        chunks = list(chunks) if self.schema.accepts_any else chunks
        while True:
            try:
                found = snapshots.read(chunks, fields_for, machine.oldest)
            except snapshots.UnreadableField as error:
                if not self.schema.accepts_any or error.field in unreadable:
                    raise
                logger.warning("{}; its data is dropped", error)
                unreadable.add(error.field)
            else:
                assert schema is not None
                return found, schema, heading


def _set_fields(machine: Machine, values: dict[str, Any]) -> None:
    for name, field in machine._typed.fields.items():
        vars(machine)[field.attribute] = values[name] if name in values else initial(field)


def _can_ring(machine: Machine, alarm: Alarm) -> bool:
    """Whether the class can make a pending call; if not, raise `ValueError`, unless losing it is accepted."""
    name, cls = alarm.method.removesuffix(TYPED), machine._typed.machine
    problem = f"which {cls.__name__} does not define; keep the method"
    try:
        if hasattr(cls, name):
            problem = "whose arguments have changed; keep them until the alarm has fired, and add a new method"
            machine._typed.check_call(name, len(call_of(machine, alarm)[1]))
            return True
    except (Misfit, AttributeError, LookupError, TypeError, ValueError):
        pass
    if machine._inside.schema.accepts_any:
        return False
    raise ValueError(f"an alarm in the snapshot calls {name}, {problem}")


@cache
def _canonical(version: int) -> Encoding:
    return replace(VALUE_2, version=version)


class Hooks:
    """Implements `raft.machines.protocols.Hooks`, plus extra hooks for the client port and the simulator."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._replica = machine._inside
        self.name = machine.name
        self.checksums = machine._inside.checksums

    @property
    def schema(self) -> SchemaInForce:
        """The schema in force; each change replaces this object."""
        return self._replica.schema

    @property
    def fingerprint(self) -> bytes:
        """A hash of the machine's code."""
        return fingerprint(self._machine._typed.machine)

    @property
    def uses_clock(self) -> bool:
        """Whether a method may call `now`, `uuid` or `random`."""
        return any(names.intersection(HELPERS) for names in names_by_method(self._machine._typed.machine).values())

    def set_clock(self, payload: bytes, stamp_ms: int) -> None:
        """Apply a `CLOCK` entry."""
        self._replica.wall.set(payload, stamp_ms)

    def change_schema(self, payload: bytes) -> bool:
        """See `Replica.change_schema`."""
        with self._machine._typed.defaultdicts.lock:
            return self._replica.change_schema(self._machine, payload)

    def saved_schema(self) -> bytes:
        """Return the schema in force, for `check_schema`."""
        return pack_state([self.schema.saved(), self._replica.version])

    def check_schema(self, saved: bytes) -> None:
        """Raise `SchemaDiffers` if the class does not fit a schema."""
        self.schema.restored(*next(unpacker([saved])))

    def take_skipped(self) -> str:
        """Return and forget `Replica.skipped`."""
        skipped, self._replica.skipped = self._replica.skipped, ""
        return skipped

    def check_results(self, index: int) -> None:
        """Apply a `CHECK` entry. A class that lacks a part may not compute the same bytes, so it abstains."""
        if not self.schema.is_lacking:
            self.checksums.check_results(index)

    def state_table(self, index: int, digest: int) -> bytes:
        """Return the table of the fields in the last `comparable`, and offer it for comparison if there is a schema."""
        table = self.checksums.state_table(digest)
        if self.schema.schema is not None:
            self.checksums.check_state(index, table)
        return table

    def state_difference(self, table: bytes) -> str:
        """Name the fields in which the state differs from a table; "" if none does, or it cannot be read."""
        try:
            layout, chunks = self.comparable()
            for _ in chunks:
                pass
        except WrongState:
            return ""
        return difference(STATE, self.checksums.state_table((1 << 15 | layout % (1 << 15)) << 48), table, other="")

    def trial(self) -> Iterator[bytes]:
        """Yield a snapshot in the newest encoding."""
        with self._machine._typed.defaultdicts.lock:
            chunks = self._replica.snapshot(self._machine, is_trial=True)
        yield from chunks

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
            chunks = replica.snapshot(self._machine, is_exact=False)
        return self.schema.view.layout(replica.version), self.checksums.by_field(chunks)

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
        vars(copy)["_inside"] = Replica(machine._typed)
        copy._inside.restore(copy, self._replica.snapshot(machine))
        if self.schema.view is not machine._typed:
            return ""  # a restore resets the fields that are not in force
        return first_difference({name: getattr(machine, name) for name in machine._typed.attributes}, vars(copy))

    def field_checksums(self, content: bytes) -> dict[str, int]:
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
