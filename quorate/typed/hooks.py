"""What the core, the client port and the simulator may ask of a typed machine, beyond the state machine interface."""

from __future__ import annotations

from binascii import crc32
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import AbstractContextManager
from copy import deepcopy
from dataclasses import fields, is_dataclass
from datetime import datetime
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from quorate.actors.runtime.slices import holding
from quorate.raft.errors import EntryTooLarge
from quorate.raft.features import RELEASE_LEVEL, TRANSACTION_LEVEL

from .encoding import LEVEL, Unacceptable
from .errors import WrongState
from .guards import CheckedMachine, Guards
from .packing import pack_state, unpack_request, unpacker
from .quota import size
from .quota.meter import Meter
from .releases import entries
from .releases.names import Name
from .replica import HELPERS, Replica, Replicated, name_in
from .safety.checksums import by_field, difference, fields_table, state_table
from .safety.in_force import SchemaInForce
from .safety.level_6 import Level6Schema, restored_schema
from .safety.schema import COMMANDS
from .snapshots import Shared
from .transactions.classes import class_of

if TYPE_CHECKING:
    from quorate.actors.machine_stack import GuardedMachine
    from quorate.raft.machines.protocols import TypedMachine


class Hooks:
    """The value of a machine's `__quorate__` attribute. It implements `raft.machines.protocols.TypedMachine`."""

    # `build_stack` and the actor are in a lower layer, so they get these classes from here instead of importing them.
    checked_machine = CheckedMachine
    guards = Guards
    meter = Meter

    def __init__(self, machine: Replicated) -> None:
        self._machine = machine
        self._replica = machine._inside
        self.name = machine.name
        self.checksums = machine._inside.checksums
        self.release = machine._inside.release
        self.quota = machine._inside.quota
        self._fields: dict[str, int] = {}  # the checksums of the last `comparable`

    @property
    def schema(self) -> SchemaInForce:
        """The schema in force; each change replaces this object."""
        return self._replica.schema

    def name_release(self, label: str | None, has_project: bool = True) -> None:
        """Name the release that this process runs, before the replica gets any entry or snapshot; see `Name`."""
        self.release.own = Name(type(self._machine), label, has_project=has_project)

    @property
    def uses_clock(self) -> bool:
        """Whether a method may call `now`, `uuid` or `random`."""
        return not self.release.own.attributes.isdisjoint(HELPERS)

    def set_clock(self, entry: tuple[bytes, int]) -> None:
        """Apply a `CLOCK` entry, given as its payload and its log time."""
        self._replica.wall.set(*entry)

    def foresee(self, payloads: Iterable[bytes]) -> None:
        """Prepare to replay a log that has these `SCHEMA` entries; see `Level6Schema.foresee`."""
        if isinstance(self.schema, Level6Schema):
            self.schema.foresee(self._replica, self._machine, payloads)

    def change_schema(self, payload: bytes) -> bool:
        """See `Replica.change_schema`."""
        with holding(self._replica.transactions.lock), self._replica.replacing(self._machine):
            return self._replica.change_schema(self._machine, payload)

    def change_quota(self, payload: bytes) -> None:
        """Apply a `QUOTA` entry."""
        self.quota.apply(payload)

    def estimate_size(self) -> size.Estimate:
        """See `size.estimate`."""
        own = self._machine._typed
        with self._replica.transactions.lock:
            size_bytes, is_complete = size.estimate(map(vars(self._machine).get, own.attributes), own.records)
        return size.Estimate(size_bytes + size.ALARM_BYTES * len(self._replica.alarms), is_complete)

    def count_size(self) -> int:
        """See `size.count`."""
        own = self._machine._typed
        with holding(self._replica.transactions.lock):
            size_bytes = size.count(map(vars(self._machine).get, own.attributes), own.records)
        return size_bytes + size.ALARM_BYTES * len(self._replica.alarms)

    def offer(self) -> bytes:
        """Return what a `SWITCH` entry says about this class: its schema, who uses each field, and its defaults."""
        own = self._machine._typed
        return pack_state([own.extraction.schema.plain(), own.field_users, own.extraction.stored_defaults])

    def switch(self, offer: bytes) -> None:
        """Give the state the shape of an offer; raise `ValueError`, and change nothing, if that is malformed."""
        with holding(self._replica.transactions.lock):
            self._replica.switch(self._machine, offer)

    @property
    def has_extra_state(self) -> bool:
        """Whether this class has stored parts that the state in force lacks."""
        schema = self.schema
        if schema.state_fit is not None:
            return schema.state_fit.has_extra
        stored = schema.own.extraction.schema.of_state()
        return schema.fit is not None and any(any(stored.roots(key)) for key in schema.fit.pending)

    def objection(self) -> str:
        """Return why this class must not take the state over, with the remedy, or "". The state must be certain."""
        with holding(self._replica.transactions.lock):
            return self._replica.objection(self._machine)

    def change_release(self, entry: tuple[bytes, int]) -> bool:
        """Apply a `RELEASE` entry, given as its payload and its index, and return whether to take a snapshot.

        A snapshot is due at the first switch. The log does not say which code applied the commands before it, so later
        releases should not have to replay them.
        """
        is_first = not self.release.code
        with self._replica.replacing(self._machine):
            self.release.apply(self, *entry)
        return is_first and self._replica.has_history

    def switch_command(self) -> bytes:
        """Return the command that puts this class in force."""
        return entries.encode(self.release.own_switch(self))

    def is_own_query(self, query: object) -> bool:
        """Whether a member with the code in force could not answer a query as this class does."""
        return type(query) is bytes and self.release.is_own_query(name_in(query))

    def saved_schema(self) -> bytes:
        """Return the schema in force, for `check_schema`."""
        return pack_state([self.schema.saved(), self._replica.version])

    def check_schema(self, saved: bytes) -> None:
        """Raise `SchemaDiffers` if the class does not fit a schema."""
        noted = restored_schema(self.schema, *next(unpacker([saved])))
        self.schema.expects_switch |= noted.shape is not None

    def take_skipped(self) -> str:
        """Return and forget `Replica.skipped`."""
        skipped, self._replica.skipped = self._replica.skipped, ""
        return skipped

    def finish_digest(self, index: int, digest: int) -> None:
        """Note the table of the fields in the last `comparable`, and offer it for comparison if there is a schema."""
        table = state_table(digest, self._fields)
        if self.schema.schema is not None:
            self._replica.digested = None  # a verdict may have waited for this, and snapshots hold the disputes
            self.checksums.check_state(index, table)
        if self.checksums.recorder is not None:
            self.checksums.recorder.note_digest(index, table)

    def fields_table(self) -> bytes:
        """Return the table of the fields as they are now; empty if the state cannot be read."""
        fields: dict[str, int] = {}
        try:
            for _ in by_field(self._canonical(), fields):
                pass
        except WrongState:
            return b""
        return fields_table(self.layout, fields)

    def state_difference(self, table: bytes) -> str:
        """Name the fields in which the state differs from a table; "" if none does, or it cannot be read."""
        return difference(self.fields_table(), table, other="")

    @property
    def migrates(self) -> bool:
        """Whether the class overrides `Machine.migrate`."""
        return sum("migrate" in vars(cls) for cls in type(self._machine).__mro__) > 1

    def blank(self) -> Replicated:
        """Return another machine to restore a snapshot into.

        This skips `__init__`, which may need arguments.
        """
        cls = type(self._machine)
        blank = cls.__new__(cls)
        blank._inside.release.own = self.release.own
        return blank

    def initial_copy(self) -> Replicated:
        """Copy a machine that has applied nothing."""
        copy = self.blank()
        fields = {name: getattr(self._machine, name) for name in copy._typed.attributes}
        vars(copy).update(deepcopy(fields))
        return copy

    def keep_dropped_data(self) -> None:
        """Make a disposable copy skip the pass over its state that discards the data of dropped fields.

        That saves time, and changes no outcome, because the copy's class cannot see those fields.
        """
        self._replica.keeps_dropped_data = True

    def discard(self) -> None:
        """Free the state of a disposable copy now.

        A machine is part of a reference cycle, so its memory would otherwise wait for the garbage collector.
        """
        self._replica.discard(self._machine)

    def one_capture(self) -> AbstractContextManager[object]:
        """See `Replica.one_capture`, which covers `comparable` and `trial` too."""
        return self._replica.one_capture()

    def trial(self) -> Iterator[bytes]:
        """Yield a snapshot that is only checked or hashed, and never stored. It always uses encoding 2."""
        with holding(self._replica.transactions.lock):
            chunks = self._replica.snapshot(self._machine, is_trial=True)
        yield from chunks

    def digested(self) -> Iterator[bytes]:
        """Yield the snapshot that a `Digest` reads. At feature level 7, seals hold the digest of a `trial`.

        From level 8 it is a real one, and `Machine.snapshot` returns the same chunks while the state is unchanged. So
        one pass over the state both checks it and saves it.
        """
        replica = self._replica
        if not replica.transactions.are_on:  # unlike `level`, this is known after a restore
            yield from self.trial()
            return
        if replica.digested is None:
            with holding(replica.transactions.lock):
                replica.digested = Shared(replica.snapshot(self._machine))
        yield from replica.digested

    # The number of commands and alarms that raised an exception. Every batch reads it, so it runs no Python code.
    failures: Any = property(attrgetter("_replica.failures.count"))

    def use_level(self, level: int) -> bool:
        """Apply the next entry's feature level; return whether that changed the encoding of an existing state."""
        replica = self._replica
        was_first, replica.is_first = replica.is_first, level < LEVEL
        replica.level = level
        replica.guard.is_strict = level >= TRANSACTION_LEVEL
        replica.has_tables = level >= RELEASE_LEVEL
        replica.transactions.turn(level >= TRANSACTION_LEVEL)
        replica.prepare(self._machine, may_pause=True)
        if level >= RELEASE_LEVEL:
            replica.schema.expects_switch = True
        return was_first and not replica.is_first and replica.wall.now_ms > 0

    def comparable(self) -> tuple[int, Iterable[bytes]]:
        """Return a checksum of the field names, and the state in a canonical form for comparing replicas."""
        self._fields = {}
        return self.layout, by_field(self._canonical(), self._fields)

    def by_field(self) -> tuple[bytes, dict[str, int]]:
        """Return the whole canonical form at once, and a checksum of each field."""
        fields: dict[str, int] = {}
        return b"".join(by_field(self._canonical(), fields)), fields

    @property
    def layout(self) -> int:
        """A checksum of the names of the fields in force, and of those that the class lacks, which alarms may hold."""
        missing = self.schema.fit.missing if self.schema.fit else ()
        if self.schema.state_fit is not None:
            missing = self.schema.state_fit.lacked
        lacked = sorted(f"{owner}.{name}" for owner, name in missing if owner != COMMANDS and not owner.endswith("()"))
        return crc32(" ".join(lacked).encode(), self.schema.stored.layout(self._replica.version))

    def _canonical(self) -> Iterator[bytes]:
        with holding(self._replica.transactions.lock):
            return self._replica.snapshot(self._machine, is_exact=False)

    def check(self, command: bytes) -> None:
        """Raise `EntryTooLarge` if a command's arguments exceed the decoding limits."""
        try:
            unpack_request(command.partition(b")")[2], self._machine._typed.commands.max_values)
        except Unacceptable as problem:
            text = problem.describe("the command")
            raise EntryTooLarge.received(text, {"size_bytes": len(command), "limit_bytes": len(command) - 1}) from None
        except ValueError, TypeError:
            pass  # malformed: every member rejects it cheaply on apply

    # For the simulator

    @property
    def last_failure(self) -> str:
        """The last exception caught, or ""."""
        return self._replica.failures.last

    @property
    def host_dependence(self) -> str:
        """The last call by which a command or an alarm did I/O or read the environment, with the remedy; or ""."""
        return self._replica.guard.host_dependence

    def assume(self, schema: Any) -> None:
        """See `Level6Schema.assume`."""
        if isinstance(self.schema, Level6Schema):
            self.schema.assume(schema)

    def silence(self) -> None:
        """Stop logging caught exceptions."""
        self._replica.failures.is_silent = True

    def lost_by_restore(self) -> str:
        """Snapshot and restore a copy of the machine, and describe the first difference; empty if there is none."""
        machine = self._machine
        copy = object.__new__(type(machine))
        vars(copy)["_inside"] = Replica(machine._typed)
        if self.schema.shape is not None and self.schema.stored is not machine._typed:
            return ""
        copy._inside.schema = self.schema
        copy._inside.restore(copy, self._replica.snapshot(machine))
        if self.schema.stored is not machine._typed:
            return ""  # a restore resets the fields that are not in force
        return first_difference({name: getattr(machine, name) for name in machine._typed.attributes}, vars(copy))


if TYPE_CHECKING:
    # The adapter finds it by name, so only these lines check the types.
    _IMPLEMENTS: type[TypedMachine] = Hooks
    _GUARDS: type[GuardedMachine] = Hooks


def first_difference(original: Mapping[str, Any], restored: Mapping[str, Any]) -> str:
    """Describe the first field that differs; return "" if the two states are indistinguishable."""
    copy_of: dict[int, int] = {}
    original_of: dict[int, int] = {}
    pending = deque((name, value, restored[name]) for name, value in original.items())
    while pending:
        path, one, other = pending.popleft()
        if type(other) in (str, int, float, bytes) and type(other) in type(one).__mro__[1:] and one == other:
            continue  # as documented, an instance of a subclass comes back as the plain value
        if class_of(one) is not class_of(other):
            return f"{path} is a {type(one).__name__}, and comes back as a {type(other).__name__}"
        if _is_mutable(one):
            if id(one) in copy_of or id(other) in original_of:
                if copy_of.get(id(one)) != id(other):
                    return f"{path} is shared with another field in only one of them"
                continue
            copy_of[id(one)], original_of[id(other)] = id(other), id(one)
        mine, theirs = list(_contents(one)), list(_contents(other))
        if _summary(one, mine) != _summary(other, theirs):
            return f"{path} comes back with another value"
        pending += [(path + step, item, copy) for (step, item), (_, copy) in zip(mine, theirs, strict=True)]
    return ""


def _is_mutable(value: Any) -> bool:
    if is_dataclass(value):
        parameters = value.__dataclass_params__  # type: ignore[union-attr]
        return not (parameters.frozen and parameters.eq)
    if hasattr(value, "model_fields_set"):
        return not value.model_config.get("frozen")
    return class_of(value) in (list, set, deque, dict, defaultdict, Counter, OrderedDict)


def _contents(value: Any) -> Iterator[tuple[str, Any]]:
    if is_dataclass(value):
        yield from [(f".{field.name}", getattr(value, field.name)) for field in fields(value)]
    elif hasattr(value, "model_fields_set"):
        yield from [(f".{name}", getattr(value, name)) for name in type(value).model_fields]
    elif isinstance(value, dict):
        yield from [("[…]", each) for item in value.items() for each in item]
    elif isinstance(value, (list, tuple, deque)):
        yield from [("[…]", item) for item in value]


def _summary(value: Any, contents: list[tuple[str, Any]]) -> object:
    """Return the properties, other than its contents, by which a value is compared: length, time zone and so on."""
    if isinstance(value, (set, frozenset)):
        return len(value)  # unordered items cannot be paired
    if isinstance(value, datetime):
        return value.isoformat(), value.fold, value.tzname(), getattr(value.tzinfo, "key", None)
    if contents or isinstance(value, (dict, list, tuple, deque)) or is_dataclass(value):
        return len(contents), getattr(value, "model_fields_set", None)
    return value if isinstance(value, int) else repr(value)
