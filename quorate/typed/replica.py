"""The runtime of a `Machine`: it answers requests, catches exceptions, fires alarms and handles snapshots.

This is kept out of `Machine`, where it could collide with the methods of a user's subclass.
"""

from __future__ import annotations

from binascii import crc32
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import Context
from dataclasses import replace
from functools import cache, partial
from typing import Any, ClassVar, NamedTuple, Protocol

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger
from quorate.actors.runtime.disposal import dispose
from quorate.actors.runtime.slices import can_pause
from quorate.raft.features import FEATURE_LEVEL, RELEASE_LEVEL, SCHEMA_LEVEL
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import KeyValue

from . import answers, snapshots
from .alarms import (
    TYPED,
    Alarm,
    Alarms,
    call_of,
    check_calls,
    encode_call,
    restored_alarm,
    signatures,
)
from .capture import Capture
from .carried import Carried
from .containers import PLAIN
from .determinism import Guard, Nondeterministic
from .encoding import REQUEST_1, REQUEST_2, SORTED_REQUEST, SORTED_VALUE, VALUE_1, VALUE_2, Encoding, Misfit
from .errors import Refused, WrongState
from .failures import Failures, stops_member
from .packing import Refusal, pack, pack_refusal, unpack, unpacker
from .quota.in_force import QuotaInForce
from .records import initial
from .releases.in_force import ReleaseInForce
from .requests import Rejected, Requests, Shape
from .runs import drained, paced
from .safety.checksums import Checksums
from .safety.in_force import SchemaInForce
from .safety.level_6 import Level6Schema, restored_schema
from .safety.schema import FIELDS, Key, Schema, label
from .safety.state_shape import StateShape, state_difference
from .specification import Specification
from .transactions.manager import Containers, SawDeleted, Transactions, Unsaveable, eagerly
from .wall_time import WallTime

HELPERS = ("now", "uuid", "random")
_KEEP_TYPE = "start the release that stored the value, and keep its type in the class until no such value is left"
_EXTENSIONS = frozenset(b"\xc7\xc8\xc9\xd4\xd5\xd6\xd7\xd8")  # the first byte of a refusal, or of a large int


class Replicated(Protocol):
    """What the runtime needs of a `Machine`."""

    name: ClassVar[str]
    oldest: ClassVar[int]
    _typed: ClassVar[Specification]
    _stops_on_error: ClassVar[bool]
    _inside: Replica


class _UnfitAlarm(NamedTuple):
    """Why the class cannot run an alarm that the code in force has set, and that code's signature of the method."""

    problem: str
    signature: Any


class _State(NamedTuple):
    """A snapshot that has been read, but not yet installed."""

    contents: snapshots.Contents
    schema: SchemaInForce
    heading: dict[str, Any]
    alarms: Alarms
    unfit_alarms: dict[Alarm, _UnfitAlarm]


class Replica:
    """A machine's internal state, apart from its user-defined fields.

    Attributes:
        version: the active machine version.
        made_by: the machine version that produced the state; None until one is known.
        is_first: whether the feature level still selects encoding 1, under which exceptions are not caught.
        has_tables: whether the feature level selects encoding 3 for snapshots.
        level: the feature level at the entry that is being applied.
        skipped: the last command that was rejected as unknown while there was no schema.
        has_history: whether there is a command or a snapshot that a later class might have to read.
        digested: the snapshot that the last `Digest` has begun, for as long as the state cannot have changed.
    """

    def __init__(self, specification: Specification) -> None:
        self.version: int = specification.machine.version
        self.schema: SchemaInForce = Level6Schema(specification)
        self.release = ReleaseInForce(specification)
        self.checksums = Checksums(specification.machine.name, self.release)
        self.wall = WallTime()
        self.quota = QuotaInForce()
        self.skipped = ""
        self.has_history = False
        self.digested: snapshots.Shared | None = None
        self.keeps_dropped_data = False  # see `Hooks.keep_dropped_data`
        self.made_by: int | None = None
        self.is_first = False
        self.has_tables = True
        self.level = FEATURE_LEVEL
        self.alarms = Alarms([])
        self.failures = Failures()
        self.guard = Guard(specification.machine, self.failures)
        self.transactions = Transactions(specification)
        self._carried = Carried()
        self._shares_capture = False  # see `one_capture`
        self._capture: Capture | None = None
        self._unfit_alarms: dict[Alarm, _UnfitAlarm] = {}
        self._foreign_calls: dict[str, int] = {}  # the last index at which each method ran while not in force
        self._warned: set[str] = set()

    def apply(self, machine: Replicated, request: bytes) -> bytes:
        """Run a command as the schema in force defines it, and record the outcome."""
        schema = self.schema
        if schema.watched and (name := name_in(request)) in schema.watched:
            request = schema.admit(name, request)
        outcome = answer = self.answer(machine, schema.view.commands, request)
        checksums = self.checksums  # updated inline, since a method call would cost 1 % of a write
        if answer[0] in _EXTENSIONS and type(refusal := unpack(answer)) is Refusal:
            name = name_in(request)
            if refusal.code == answers.UNKNOWN:
                answer = self._unknown(machine, name, request) or answer
            # Checksum only the refusal's code, because a release may reword its message. Unknown commands share one
            # checksum, because a caller could otherwise grow the table with invented names.
            outcome = refusal.code.encode()
            checksums.command = "" if refusal.code in (answers.UNKNOWN, answers.TOO_EARLY) else name
        elif self.is_first or request[0] != 0x30:
            outcome = b""  # encoding 1 depends on the order of fields
        name = checksums.command
        checksums.results[name] = crc32(outcome, checksums.results.get(name, 0) ^ 1)  # an empty outcome counts too
        if checksums.outcomes is not None and not (
            schema.watched and isinstance(schema, Level6Schema) and schema.lacks_result_of(name)
        ):
            checksums.record(crc32(outcome))
        if self.release.is_foreign:
            self._note_foreign_call(name)
        checksums.has_run = self.has_history = True
        return answer

    def _note_foreign_code(self) -> None:
        entry = self.checksums.entry
        if entry is not None:  # a copy that is called directly has no log
            self.release.ran(entry.index)

    def _note_foreign_call(self, method: str) -> None:
        self._note_foreign_code()
        self._foreign_calls[method] = self.release.ran_index
        self._check_writes(method, self.release.ran_index)

    def _check_writes(self, method: str, index: int) -> None:
        """Give up a provisional state if the code in force may have written more, and has recorded no effects."""
        gaps = None if self.transactions.are_on else self.schema.gaps
        if (
            gaps
            and method in gaps.in_state
            and not self.release.trust.is_certain
            and index > self.release.trust.base_index
        ):
            self._contradict(index, method, gaps.in_state[method])

    def _check_rejection(self, command: str) -> None:
        """Give up the state if the code in force may have run a call that this class has rejected."""
        gaps = self.schema.gaps
        entry = self.checksums.entry
        if gaps and command in gaps.in_calls and entry is not None:
            self._contradict(entry.index, command, gaps.in_calls[command])

    def _contradict(self, index: int, method: str, lacked: Key) -> None:
        self.release.contradict(index, f"the effect of {method} (the class lacks {label(lacked)})")

    def _unknown(self, machine: Replicated, name: str, request: bytes) -> bytes | None:
        schema = self.schema
        if machine.name == KeyValue.name:
            self._check_is_not_store(request)
        if isinstance(schema, Level6Schema):
            schema.rejected(name)
        self._check_rejection(name)
        if schema.schema is None and not self._needs_encoding_2(request):
            self.skipped = name if name.isidentifier() else ""
            machine._typed.unknown_commands.met(request, self.version)
        return pack_refusal(answers.TOO_EARLY, self.version, self.version) if name in schema.announced else None

    def _check_is_not_store(self, request: bytes) -> None:
        """Refuse to replay a log that the built-in store has written.

        A user's class may have the store's name, so the name does not reveal the mix-up. The log's first command does.
        """
        is_first_command = not self.has_history and self.schema.schema is None
        is_for_store = bool(request) and kv_commands.PUT <= request[0] <= kv_commands.USAGE
        if is_first_command and is_for_store and not self.schema.accepts_any:
            problem = "the cluster runs the built-in store, which has this name; give the class another name"
            raise SchemaDiffers(KeyValue.name, [problem])

    def _needs_encoding_2(self, request: bytes) -> bool:
        """Whether a request was rejected only because the cluster still uses encoding 1.

        That is expected: a client first sends a datetime with its time zone, and falls back to a UTC offset.
        """
        if self.is_first:
            with suppress(Rejected):
                return bool(self.schema.view.commands.parse(request, self.version, REQUEST_2))
        return False

    def answer(self, machine: Replicated, known: Requests, request: bytes) -> bytes:
        """Run a command or a query, and return its encoded answer."""
        is_first = self.is_first and known.are_commands  # queries are not replicated, so they can always use encoding 2
        encoding = REQUEST_1 if is_first else SORTED_REQUEST if self.transactions.are_on else REQUEST_2
        try:
            shape, arguments = known.parse(request, self.version, encoding)
        except Rejected as rejected:
            return rejected.answer
        declared = shape.declared
        try:
            if known.are_commands:
                return self._run_command(machine, shape, arguments)
            try:
                result = declared.call(machine, *arguments)
            except Refused as refusal:
                return answers.refused(refusal, self._encoding(shape), self.level)
            return self._result(shape, result)
        except SawDeleted:
            return eagerly(self.answer, machine, known, request)
        except Exception as error:
            if not (known.are_commands and self._contains(machine, error)):
                raise
            self.failures.add(machine.name, f"command {declared.name}", error)
            if isinstance(error, Nondeterministic | Unsaveable):
                return answers.located(str(error))
            return answers.FAILED_WITHOUT_EFFECT if self.transactions.are_on else answers.FAILED

    def _run_command(self, machine: Replicated, shape: Shape, arguments: list[Any]) -> bytes:
        declared = shape.declared
        self.checksums.command = declared.stored_name
        with self.transactions.begin(vars(machine), arguments, self._carried) as transaction:
            try:
                if self.quota.full_bytes and self.level >= RELEASE_LEVEL:
                    self.quota.admit(machine.name, declared.mark.frees)
                with self.guard:
                    result = declared.call(machine, *arguments)
            except Refused as refusal:
                return answers.refused(refusal, self._encoding(shape), self.level)
            answer = self._result(shape, result)
            self._commit(transaction)
            return answer

    def _commit(self, transaction: Any) -> None:
        checksums = self.checksums
        checksums.effect = transaction.commit(None if checksums.outcomes is None else self.schema.stored)

    def _result(self, shape: Shape, result: Any) -> bytes:
        declared = shape.declared
        kind = declared.result
        try:
            if type(result) in kind.types:
                return pack(result)
            if declared.mark.is_command:
                kind = self.schema.results.get(kind, kind)
            return pack(kind.encode(result, self._encoding(shape)))
        except (Misfit, UnicodeEncodeError) as problem:
            encoding = self._encoding(shape)
            return answers.unfit(declared.place if encoding.is_first else declared.stable_place, problem, encoding)

    def prepare(self, machine: Replicated, may_pause: bool = False) -> None:
        """Make the state fit for transactions, if that is due. A call must not pause: its entry is half applied."""
        if self.transactions.containers is not Containers.JOURNALED:
            self.transactions.prepare(vars(machine), self._carried, may_pause)

    def _encoding(self, shape: Shape) -> Encoding:
        """Return the encoding of an answer. Below `SCHEMA_LEVEL`, commands answer as earlier releases did."""
        is_command = shape.declared.mark.is_command
        encoding = VALUE_1 if shape.is_first or (self.is_first and is_command) else _canonical(self.version)
        return encoding.strict if is_command and self.level < SCHEMA_LEVEL else encoding

    def read(self, machine: Replicated, query: bytes) -> bytes:
        """Answer a query, and undo its side effects."""
        own = machine._typed
        self.prepare(machine)
        if self.transactions.containers is Containers.JOURNALED:
            run = partial(self.answer, machine, own.queries, query)
        else:
            run = partial(own.defaultdicts.answer, machine, partial(self.answer, known=own.queries, request=query))
        try:
            return self.transactions.query(vars(machine), run)
        except SawDeleted:
            return eagerly(self.read, machine, query)

    def alarm_of(self, machine: Replicated, method: Any, args: tuple[Any, ...]) -> Alarm:
        """Return the identity of a call; raise `TypeError` if other members could not make it."""
        name = getattr(method, "__name__", "")
        if getattr(method, "__self__", None) is not machine or not callable(getattr(type(machine), name, None)):
            raise TypeError(f"{method!r} is not a method of this machine, so other members could not call it")
        if self.level < SCHEMA_LEVEL and not PLAIN.issuperset(map(type, args)):
            raise TypeError(
                f"below feature level 6, an alarm's arguments must be None, bool, int, float, str or bytes: {name}"
            )
        if self.level < RELEASE_LEVEL and not PLAIN.issuperset(map(type, args)):
            self.schema.own.check_types(name, len(args), self.level)
        # Outside the guard: only the first alarm of a process evaluates default factories, to fill some caches.
        return Context().run(encode_call, self.schema, name, args)

    def ring(self, machine: Replicated, alarm: Alarm) -> None:
        """Call the method of an alarm that is due."""
        if self.release.is_foreign:
            self._note_foreign_call(alarm.method.removesuffix(TYPED))
        if self._unfit_alarms and alarm in self._unfit_alarms:
            del self._unfit_alarms[alarm]
        else:
            self._call_alarm(machine, alarm)
        if self.checksums.outcomes is not None and self.transactions.are_on:
            self.checksums.command = alarm.method.removesuffix(TYPED)
            self.checksums.record(0)

    def _call_alarm(self, machine: Replicated, alarm: Alarm) -> None:
        name, args = call_of(self.schema, alarm, SORTED_VALUE if self.transactions.are_on else VALUE_2)
        stored = alarm.method.removesuffix(TYPED)
        if stored in self.schema.watched and isinstance(self.schema, Level6Schema):
            self.schema.use(stored)
        method = getattr(machine, name)
        self.checksums.has_run = True
        try:
            with self.transactions.begin(vars(machine), args, self._carried) as transaction:
                with self.guard:
                    method(*args)
                self._commit(transaction)
        except SawDeleted:
            eagerly(self._call_alarm, machine, alarm)
        except Exception as error:
            if isinstance(error, Refused) and not self.is_first:
                return
            if not self._contains(machine, error):
                raise
            self.failures.add(machine.name, f"alarm {name}", error)

    def _contains(self, machine: Replicated, error: Exception) -> bool:
        if isinstance(error, Nondeterministic | Unsaveable):
            return True  # even with `stop_on_error`, or an upgrade to this level could stop a cluster that worked
        return not (self.is_first or machine._stops_on_error or stops_member(error, self.level))

    def change_schema(self, machine: Replicated, payload: bytes) -> bool:
        """Apply a `SCHEMA` entry; return whether to compact the log, which later classes may not replay."""
        before = self.schema
        try:
            after = before.changed(payload, self.version)
        except ValueError:
            return False
        if after is before:
            return False
        is_first_schema = before.schema is None and after.schema is not None
        if isinstance(before, Level6Schema):
            before.convert(self, machine, after)
        elif after.shape != before.shape and not self.keeps_dropped_data:
            self._reshape(machine, after)
        self.schema = after
        for method, index in self._foreign_calls.items():  # an adoption protects the earlier writes too
            self._check_writes(method, index)
        if not (is_first_schema or after.has_removed_from(before)):
            return after.shape != before.shape  # a class that starts from the last snapshot would find discarded data
        self.checksums.results.clear()  # classes that lacked a part could not compute them
        return self.has_history

    def reload(self, machine: Replicated, after: SchemaInForce) -> None:
        """Restore the fields from a snapshot of them, which is read under the next schema."""
        contents, _, _ = self._read(machine, self.snapshot(machine, is_local=True), after)
        self._set_fields(machine, self._carried, contents.values)

    # Switching code

    def switch(self, machine: Replicated, offer: bytes) -> None:
        """Give the state the shape that the next code in force has offered."""
        self.digested = None
        before = self.schema
        if before.schema is None:
            raise ValueError("a switch needs a schema")
        old = before.shape or StateShape(before.schema)
        try:
            plain, users, defaults = next(unpacker([offer]), [])
            offered = Schema.of(plain)
            offered.unlabelled()  # follows every reference
            # Before the first switch, a class that lacks a field may not have kept its data.
            new = old.switched(offered) if before.shape else StateShape(offered)
            new = new.with_code(users, defaults)
            after = before.with_shape(new, self.version)
            found = state_difference(old.schema, new.schema)
            live = state_difference(old.live, offered)
        except (AttributeError, LookupError, TypeError, ValueError) as error:
            raise ValueError("the offer is malformed") from error
        replaced = [] if before.accepts_any else found.changed
        fresh = found.added | {key for _, key in replaced}
        fresh |= {key for key in live.added if key[1] not in self._carried.fields}  # set aside by a replay without it
        if replaced:  # the new field must not read the data of the old one
            self._reshape(machine, before.with_shape(old.without(key for key, _ in replaced), self.version))
        adds_inside = any(owner != FIELDS for owner, _ in live.added)
        if adds_inside or live.missing or live.changed or live.retyped or old.aside != new.aside or before.filled:
            self._reshape(machine, after)
        self.schema = after
        assert after.state_fit is not None
        if after.is_lacking and after.state_fit.restriction.carried and (live.added or live.changed or live.retyped):
            self._note_foreign_code()  # holders have made or converted data that this class can only carry
        self._foreign_calls.clear()  # the next code's methods may use other fields
        names = [name for owner, name in fresh if owner == FIELDS]
        self.assign(machine, after.state_fit.initials(machine._typed, names))
        self._warn(machine)

    def objection(self, machine: Replicated) -> str:
        """Return why this class must not become the code in force, or ""."""
        schema = self.schema
        if problems := _losses(schema, self._unfit_alarms):
            return "; ".join(problems)
        if schema.schema is None or schema.shape is None or schema.state_fit is None:
            return ""
        if returning := {old for old, _ in schema.state_fit.whole.same} & schema.shape.aside:
            shape = schema.shape.switched(machine._typed.extraction.schema)
            replaced = [new for _, new in schema.state_fit.whole.changed]
            try:
                dispose([self._converted(machine, schema.with_shape(shape.without(replaced), self.version))])
            except WrongState, ValueError:
                names = ", ".join(sorted(name for _, name in returning))
                return (
                    f"this release brings back {names}, but cannot read the data that an earlier release has left "
                    "there; restore the earlier type, or use another name"
                )
        return ""

    def _reshape(self, machine: Replicated, after: SchemaInForce) -> None:
        assert after.state_fit is not None
        before = self.schema.state_fit
        if before and before.restriction == after.state_fit.restriction == after.state_fit.reading(before):
            after.filled = after.state_fit.filled(self._carried)  # it already carries what is now set aside
            self.schema = after
            return
        try:
            self._install(machine, self._converted(machine, after))
        except WrongState as error:
            # It is safe to continue. A certain state has been saved at the fence, so either this state is provisional,
            # or the conversion would only have discarded dropped data.
            logger.warning(
                "could not convert the state to the fields of the release in force, so it stays as it is until this "
                "member restores a snapshot: {}",
                error,
            )
        except ValueError as error:
            # The caller would treat a `ValueError` as a malformed entry, and ignore what the other replicas apply.
            problem = "this release cannot read the state that the release in force has stored; start that one instead"
            raise SchemaDiffers(machine.name, [problem]) from error

    def _converted(self, machine: Replicated, after: SchemaInForce) -> _State:
        """Return the state in another shape, by taking a snapshot and reading it under the schema `after`.

        That resets new fields, sets aside the ones that are gone, and brings back those that return.
        """
        assert after.state_fit is not None
        before = self.schema.state_fit
        view = machine._typed.restricted(after.state_fit.reading(before)) if before else after.stored
        return self._load(machine, self.snapshot(machine, is_local=True), after, view)

    def _warn(self, machine: Replicated) -> None:
        for warning in self.schema.warnings():
            self._warn_once(machine, warning)

    def _warn_once(self, machine: Replicated, warning: str) -> None:
        if warning not in self._warned and not self.failures.is_silent:
            self._warned.add(warning)
            logger.warning("{}: {}", machine.name, warning)

    # Snapshots

    @contextmanager
    def one_capture(self) -> Iterator[None]:
        """Let the snapshots that begin in this context share a capture. The state must not change after the first."""
        self._shares_capture = True
        try:
            yield
        finally:
            garbage = [self._capture]
            self._capture = None
            self._shares_capture = False
        dispose(garbage, Capture.SMALL)

    @contextmanager
    def replacing(self, machine: Replicated) -> Iterator[None]:
        """Free, in slices, the parts of the state that are replaced in this context.

        That happens on exit, because other work runs between slices, and must not see a half-replaced state.
        """
        before = [self.alarms, self._carried, *map(vars(machine).get, machine._typed.attributes)]
        yield
        records = machine._typed.records.items()
        dispose(before, small=[cls for cls, kind in records if all(each.is_immutable for each in kind.inner)])

    def snapshot(
        self, machine: Replicated, is_exact: bool = True, is_trial: bool = False, is_local: bool = False
    ) -> Iterator[bytes]:
        """Serialize the state. If `is_exact` is false, use the form that members compare to detect divergence.

        That form has no time zones and, outside recursive classes, no shared references. Correct replicas may differ in
        both respects, after restoring an encoding 1 snapshot, or if commands store a module constant.

        A conversion passes `is_local`, so that the old state and the new share their strings. CPython would not return
        the memory of a second copy.
        """
        capture = self._capture or Capture(machine, self.schema.stored, self.alarms, self._carried)
        if self._shares_capture:
            self._capture = capture
        if is_trial and self.schema.schema is None:
            check_calls(self.schema, capture.alarms)
        heading = self._heading(capture, is_exact)
        encoding = replace(VALUE_2, has_zones=is_exact, is_exact=is_exact, version=self.version, is_local=is_local)
        if self.is_first and not is_trial:
            encoding = VALUE_1
        elif is_exact:
            encoding = replace(encoding, has_tables=self.has_tables and not is_trial)
            heading |= {"encoding": 3 if encoding.has_tables else 2, "since": self.schema.stored.since(self.version)}
            if self.transactions.are_on and not is_trial:
                heading["transactions"] = True
            _check_attributes(machine)
        chunks = capture.chunks(heading, encoding)
        garbage = [capture]
        del capture
        dispose(garbage, Capture.SMALL)
        return chunks

    def _heading(self, capture: Capture, is_exact: bool) -> dict[str, Any]:
        heading: dict[str, Any] = {"version": self.version, "now_ms": self.wall.now_ms}
        if is_exact and self.release.code:
            heading["release"] = self.release.saved()
        if is_exact and self.quota.limit_bytes:
            heading["quota"] = self.quota.saved()
        if is_exact and self.wall.saved():
            heading["wall"] = self.wall.saved()
        if is_exact and self.schema.generation:
            heading["schema"] = self.schema.saved()
            if self.schema.schema is not None:  # until then, they begin wherever this replica last restored a snapshot
                heading["checksums"] = self.checksums.saved()
            if methods := {method for _, method, _ in paced(capture.alarms)}:
                unfit = {alarm.method: each.signature for alarm, each in self._unfit_alarms.items()}
                found = signatures(self.schema, methods - unfit.keys(), self.level) | unfit
                heading["signatures"] = {method: found[method] for method in sorted(methods)}
        return heading

    def restore(self, machine: Replicated, chunks: Iterable[bytes]) -> None:
        """Restore the state from a snapshot. If this raises, the state is unchanged; but see `_make_room`."""
        self.digested = None
        state, unreadable = self._load_readable(machine, chunks)
        with self.replacing(machine):
            self._restore(machine, state, unreadable)

    def _make_room(self, machine: Replicated) -> None:
        """Free the fields before a member restores them in slices, since CPython would keep the memory of both states.

        Such a member serves no reads until it has finished, and stops if it fails.
        """
        if can_pause() and self.has_history:
            with self.replacing(machine):
                self._carried = Carried()
                self._set_fields(machine, self._carried, {})

    def _restore(self, machine: Replicated, state: _State, unreadable: list[str]) -> None:
        found = state.contents
        heading = state.heading
        # A running replica objects to a switch instead: if it stopped, the code in force might lose its quorum.
        is_starting = not (self.schema.generation or self.release.was_ready)
        if (is_starting or state.schema.shape is None) and (problems := _losses(state.schema, state.unfit_alarms)):
            raise _SnapshotDiffers(machine.name, problems)
        self.transactions.turn("transactions" in heading)
        self._install(machine, state)
        self.version = self.made_by = found.version
        self.is_first = found.is_first
        self.has_tables = heading.get("encoding") == 3
        self.wall.now_ms = found.now_ms
        self.has_history = True
        self.wall.restore(heading.get("wall"))
        self.quota.restore(heading.get("quota"))
        self.release.restore(heading.get("release"))
        self.checksums.restore(heading.get("checksums"))
        self._warn(machine)
        name = type(machine).__name__
        if unreadable:
            self._give_up_on(machine, ", ".join(unreadable))
        elif found.dropped:
            logger.warning("{} drops the data of fields that it no longer has: {}", name, ", ".join(found.dropped))

    def _load_readable(self, machine: Replicated, chunks: Iterable[bytes]) -> tuple[_State, list[str]]:
        """Read a snapshot; return it with the names of the fields that this class cannot read.

        The code in force may have stored a value that this class lacks, such as a new enum member. A starting member
        then fails. A member that has been ready keeps its current values for those fields instead, because the deploy
        needs its vote until it is replaced.
        """
        unreadable: list[str] = []
        if not self.release.was_ready:
            return self._load(machine, chunks), unreadable
        fields = machine._typed.fields
        chunks = snapshots.Rereadable(chunks)
        while True:
            try:
                state = self._load(machine, chunks, skipped=unreadable)
            except _ValueIsUnknown as error:
                if error.field in unreadable or error.field not in fields:
                    raise
                unreadable.append(error.field)
            else:
                state.contents.values.update({name: getattr(machine, fields[name].attribute) for name in unreadable})
                return state, unreadable

    def _give_up_on(self, machine: Replicated, fields: str) -> None:
        """Keep a state with outdated fields from being served, saved or adopted."""
        entry = self.checksums.entry
        self.release.diverge(1 if entry is None else entry.index, fields)
        self._warn_once(
            machine,
            f"this release cannot read what the code in force has stored in {fields}, so its local reads of that are "
            "out of date; finish the deploy",
        )

    def discard(self, machine: Replicated) -> None:
        """Free the state in slices. The machine cannot be used afterwards."""
        with self.replacing(machine):
            self.alarms = Alarms([])
            self._carried = Carried()
            for name in machine._typed.attributes:
                vars(machine).pop(name, None)

    def _install(self, machine: Replicated, state: _State) -> None:
        self._set_fields(machine, state.contents.carried, state.contents.values)  # first, since it may pause
        self.schema = state.schema
        self.alarms = state.alarms
        self._unfit_alarms = state.unfit_alarms
        self._carried = state.contents.carried

    def _set_fields(self, machine: Replicated, carried: Carried, values: dict[str, Any]) -> None:
        """Set all fields. This empties `values`, so that what gets replaced is freed in slices."""
        fields = machine._typed.fields.items()
        whole = {field.attribute: values.pop(name) if name in values else initial(field) for name, field in fields}
        self.transactions.assign(vars(machine), whole, carried)

    def assign(self, machine: Replicated, values: dict[str, Any]) -> None:
        """Set some attributes of the machine, outside a command."""
        self.transactions.assign(vars(machine), values, self._carried)

    def _load(
        self,
        machine: Replicated,
        chunks: Iterable[bytes],
        schema: SchemaInForce | None = None,
        view: Specification | None = None,
        skipped: Iterable[str] = (),
    ) -> _State:
        """Read a snapshot with its alarms; see `_read`."""
        found, schema, heading = self._read(machine, chunks, schema, view, skipped)
        pending = []
        unfit = {}
        for due_ms, *call in paced(drained(found.values.pop(snapshots.ALARMS, []))):
            alarm = Alarm(*call)
            signature = heading.get("signatures", {}).get(alarm.method)
            restored = restored_alarm(schema, view, alarm, signature, found.carried)
            if isinstance(restored, Alarm):
                pending.append((due_ms, restored))
            elif not schema.accepts_any:
                pending.append((due_ms, alarm))
                unfit[alarm] = _UnfitAlarm(restored, signature)
        schema.filled = schema.state_fit.filled(found.carried) if schema.state_fit else set()
        return _State(found, schema, heading, Alarms(pending), unfit)

    def _read(
        self,
        machine: Replicated,
        chunks: Iterable[bytes],
        schema: SchemaInForce | None,
        view: Specification | None = None,
        skipped: Iterable[str] = (),
    ) -> tuple[snapshots.Contents, SchemaInForce, dict[str, Any]]:
        """Read a snapshot under a schema, or else under its own; return the contents, that schema and the header.

        Pass a `view` if the snapshot was written with other types than the schema has. `skipped` fields are not read.
        """
        heading: dict[str, Any] = {}
        unreadable = set(skipped)
        is_restore = schema is None

        def fields_for(version: int, more: dict[str, Any]) -> snapshots.Wanted:
            nonlocal schema
            heading.update(more)
            try:
                schema = schema or restored_schema(self.schema, more.get("schema"), version)
            except (AttributeError, LookupError, TypeError) as error:
                raise ValueError("the snapshot's schema is malformed") from error
            if isinstance(chunks, snapshots.Rereadable) and not schema.is_lacking:
                chunks.stop_keeping()  # only `_ValueIsUnknown` leads to another attempt
            if is_restore and not schema.is_lacking:  # else it may need present values; see `_load_readable`
                self._make_room(machine)
            stored = view or schema.stored
            fields = {snapshots.ALARMS: stored.alarms, **stored.fields}
            readable = {name: field for name, field in fields.items() if name not in unreadable}
            return snapshots.Wanted(readable, None if stored is schema.own else stored.carried, stored.shown)

        chunks = list(chunks) if self.schema.accepts_any else chunks
        while True:
            try:
                found = snapshots.read(chunks, fields_for, machine.oldest)
            except snapshots.UnreadableField as error:
                if not self.schema.accepts_any or error.field in unreadable:
                    if schema is not None and schema.shape is not None and schema.is_lacking:
                        raise _ValueIsUnknown(machine.name, error) from None
                    raise
                logger.warning("{}; its data is dropped", error)
                unreadable.add(error.field)
            else:
                assert schema is not None
                return found, schema, heading


def name_in(request: bytes) -> str:
    """Return the name of the command or query in an untrusted request."""
    return request[:256].partition(b"(")[0].partition(b" ")[2].decode(errors="replace")


def _check_attributes(machine: Replicated) -> None:
    if extra := min(vars(machine).keys() - machine._typed.attributes.keys() - {"_inside", *HELPERS}, default=""):
        raise WrongState(
            f"{type(machine).__name__}: {extra} is not a field, so a restore would lose it; annotate it in the class"
        )


def _losses(schema: SchemaInForce, unfit_alarms: dict[Alarm, _UnfitAlarm]) -> list[str]:
    return schema.losses() + sorted({each.problem for each in unfit_alarms.values()})


class _SnapshotDiffers(SchemaDiffers, ValueError):
    """Also a `ValueError`, like every other failure of `restore`."""


class _ValueIsUnknown(_SnapshotDiffers):
    """The code in force has stored a value that the class's type of a field lacks."""

    def __init__(self, machine: str, error: snapshots.UnreadableField) -> None:
        super().__init__(machine, [f"{error}; {_KEEP_TYPE}"])
        self.field = error.field


@cache
def _canonical(version: int) -> Encoding:
    return replace(VALUE_2, version=version)
