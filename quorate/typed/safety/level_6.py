"""The rules for the entries before the first switch of code, which are those of feature level 6 (contract T4).

No code is in force, so each member runs its own class, and the schema of the calls governs the state too. Two more
rules than in `in_force.py` apply:

- `AMEND` removes from the schema whatever any member lacks.
- A class may lack a part that was added, but only until an entry uses that part. All members must agree on when that
  happens, even those that lack it. So `ADOPT` lists which methods refer to which fields, and a field counts as used as
  soon as one of those methods runs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Any, Protocol

from quorate.actors.errors import SAVE_FIRST, SchemaDiffers
from quorate.actors.log import logger

from ..alarms import Alarm, Alarms, call_of, encode_again
from ..containers import OneOf
from ..errors import WrongState
from ..packing import pack_state
from ..records import Named, initial
from ..runs import drained, paced
from ..specification import Specification
from .compatibility import RAISE_OLDEST, Compatibility
from .in_force import ADOPT, SchemaInForce, unpacked
from .schema import COMMANDS, FIELDS, Difference, Key, Schema, difference, label
from .state_shape import StateFit, StateShape

_ROLL_BACK = f"start the previous release, {SAVE_FIRST}"
_SAVED_ITEMS = 5  # a switch adds more


class State(Protocol):
    """What these rules need of a `Replica`."""

    alarms: Alarms
    has_history: bool

    def assign(self, machine: Any, values: dict[str, Any]) -> None: ...

    def reload(self, machine: Any, after: SchemaInForce) -> None: ...


def restored_schema(before: SchemaInForce, saved: list[Any] | None, version: int) -> SchemaInForce:
    """Return the schema that a snapshot has saved, with the rules that held when it was taken."""
    rules = SchemaInForce if saved is not None and len(saved) > _SAVED_ITEMS else Level6Schema
    return rules.succeeding(before, saved, version)


class Level6Schema(SchemaInForce):
    """The schema in force until the first switch. It has no `shape`, and no `schema` until the log has one."""

    def __init__(self, own: Specification) -> None:
        super().__init__(own)
        self._more_used: list[Key] = []  # unused parts that this class refers to in more methods than the log says
        self._unforeseen: tuple[Specification, dict[str, Any]] | None = None  # what `foresee` has replaced

    # Snapshots

    def _saved_since_switch(self) -> list[Any]:
        return []

    def _fit(self, schema: Schema, version: int) -> Compatibility:
        fit = Level6Compatibility(schema, self.own.extraction, self.unused, version)
        if fit.problems and self.expects_switch:  # a later release may have to replay the first schema
            return super()._fit(schema, version)
        return fit

    def _derive(self, schema: Schema, fit: Compatibility) -> None:
        own = self.own
        if self.expects_switch and (fit.missing or not isinstance(fit, Level6Compatibility)) and not fit.problems:
            self.state_fit = StateFit(StateShape(schema), own.extraction.schema)  # carries the data up to the switch
        self.watched = {method for methods in self.unused.values() for method in methods}
        self.watched |= {name for key in fit.missing for name in self._commands_with(key)}
        self.watched |= {owner[:-2] for owner, _ in self.unused if owner.endswith("()")}
        self._more_used = sorted(
            key for key, methods in self.unused.items() if not set(_users(schema, key, own.field_users)) <= set(methods)
        )

    # The entries before the first schema

    def assume(self, plain: Any) -> Schema | None:
        """Restrict the class to an earlier class's schema, for as long as the log has no schema in force.

        Return that schema. Return None, and change nothing, if the class does not fit it or a schema is in force.
        """
        earlier = Schema.of(plain)
        fit = self._fit(earlier, 1)
        if self.schema is not None or fit.problems:
            return None
        self.view = self.own.restricted(fit.restriction())
        return earlier

    def foresee(self, state: State, machine: Any, payloads: Iterable[bytes]) -> None:
        """Prepare for a replay, by acting like the class that wrote the first `ADOPT` among these `SCHEMA` entries.

        That class wrote the entries that precede it, so a replay must read them as it did. This may be called again
        after the log was truncated, and first undoes the previous call.
        """
        fields = vars(machine)
        if self._unforeseen is not None:
            self.view, own_defaults = self._unforeseen
            if not state.has_history:
                state.assign(machine, own_defaults)
        view = self.view
        before = dict(fields)
        if first := self._assume_first(payloads):
            self._start_from(state, machine, first)
        self._unforeseen = view, {name: value for name, value in before.items() if fields[name] is not value}

    def _assume_first(self, payloads: Iterable[bytes]) -> Schema | None:
        with suppress(AttributeError, ValueError, TypeError, LookupError):  # every member ignores a malformed entry
            for _, _, plain, *_ in (each for each in map(unpacked, payloads) if each[0] == ADOPT):
                return self.assume(plain)
        return None

    def _start_from(self, state: State, machine: Any, first: Schema) -> None:
        """Give an unused state the defaults of the first schema, from which a later release must replay the log."""
        if self.expects_switch and not state.has_history:
            fit = StateFit(StateShape(first), self.own.extraction.schema)
            state.assign(machine, fit.initials(self.own, fit.other_initials()))

    # Commands and alarms

    def _admits(self, name: str, arguments: Collection[Key]) -> bool:
        self._use(arguments, name)
        return True

    def use(self, method: str) -> None:
        """Record that a command or an alarm is about to run; raise `SchemaDiffers` if it needs a missing part."""
        self._use([key for key, methods in self.unused.items() if method in methods], method)

    def admit(self, name: str, request: bytes) -> bytes:
        """Record what a call uses, too; raise `SchemaDiffers` if that is something which the class lacks."""
        self.use(name)
        self._use([(COMMANDS, name)], name)
        return super().admit(name, request)

    def _use(self, keys: Collection[Key], method: str) -> None:
        self._refuse(keys, method)
        if any([self.unused.pop(key, None) is not None for key in keys]):  # noqa: C419 (pop all of them)
            assert self.schema is not None
            self.generation += 1
            self._compare(self.schema.version)

    def rejected(self, name: str) -> None:
        """Check a command that this class has just rejected as unknown.

        If the class lacks a part of that command, a member that has the part may have accepted the same entry.
        Continuing would then make the replicas diverge, so this member must stop.

        Raises:
            SchemaDiffers: the class lacks a part of the command.
        """
        if self.fit is not None:
            self._refuse([key for key in self.fit.missing if name in self._commands_with(key)], name)

    def lacks_result_of(self, name: str) -> bool:
        """Whether a command's result may have a part that the class lacks, so that it cannot be checked."""
        return bool(self._missing_from(name))

    def _refuse(self, keys: Iterable[Key], method: str) -> None:
        assert self.fit is not None
        if (lacked := sorted(self.fit.missing.intersection(keys))) and not self.accepts_any:
            remedy = "keep it in the class" if lacked[0] in self.unused else _ROLL_BACK
            problem = f"{label(lacked[0])} is missing, but a call of {method} in the log has used it; {remedy}"
            raise SchemaDiffers(self.own.machine.name, [problem])

    # Changing the schema

    @property
    def is_settled(self) -> bool:
        """Whether, in addition, the log knows all the methods that would use an unused part."""
        return super().is_settled and not self._more_used

    @property
    def is_lacking(self) -> bool:
        """Whether the class lacks any part that is in force."""
        return self.fit is not None and bool(self.fit.missing)

    @property
    def is_known(self) -> bool:
        """Whether, in addition, no `AMEND` entry is still due for this class."""
        return super().is_known and not (self.is_lacking or self._more_used)

    def _amendments(self) -> tuple[list[Key], list[Key]]:
        return [] if self.fit is None else sorted(self.fit.missing), self._more_used

    def _agreed_entry(self, marked: list[Any]) -> bytes | None:
        return self.adoption(marked)

    def adoption(self, keys: list[Any]) -> bytes:
        """Return the `ADOPT` entry that puts this class's schema in force, and marks the parts in `keys` as used."""
        return pack_state([ADOPT, self.generation, self.own.extraction.schema.plain(), self.own.field_users, keys])

    def _adopted(self, version: int, plain: Any, users: dict[str, list[str]], keys: list[Any]) -> list[Any]:
        unused: dict[Key, list[str]] = {}
        if self.schema is not None:
            schema = Schema.of(plain)
            found = difference(self.schema, schema, version)
            kept = [new for old, new in found.same + found.changed if old in self.unused and list(old) not in keys]
            unused = {key: _users(schema, key, users) for key in (*found.added, *kept)}
        return [plain, [[*key, methods] for key, methods in unused.items()], [], []]

    def _marked(self, gone: list[Any], marked: list[Any], *rest: Any) -> list[Any]:
        return [[[*key, each] for key, each in self.unused.items() if list(key) not in gone + marked], *rest]

    # Changing the state with the schema

    def convert(self, state: State, machine: Any, after: SchemaInForce) -> None:
        """Give the state the shape of the next schema."""
        first = after.schema if self.schema is None else None
        alarms = state.alarms
        if (first or after.view is not self.view) and alarms.has_typed():
            # The fields in force identify typed alarms. This may pause, so it comes before any change.
            saved = ((due_ms, Alarm(method, args)) for due_ms, method, args in paced(drained(alarms.saved())))
            alarms = Alarms([(due_ms, encode_again(after, alarm, *call_of(self, alarm))) for due_ms, alarm in saved])
        if self.fit and after.fit:
            self._activate(state, machine, self.fit.pending - after.fit.pending, after)
        if first:
            self._start_from(state, machine, first)
        state.alarms = alarms

    def _activate(self, state: State, machine: Any, activated: set[Key], after: SchemaInForce) -> None:
        """Reset the fields that come into force: only members that had them early have written them."""
        kinds = self.own.extraction.kinds
        if any(isinstance(kinds.get(owner, [None])[0], Named | OneOf) for owner, _ in activated):
            try:  # that resets the new fields of records, and gives values the types of the old alternatives
                state.reload(machine, after)
            except WrongState as error:
                logger.error(
                    "could not reset the new fields that this member has written before they came into force, so "
                    "replicas may diverge: {}",
                    error,
                )
        fields = [self.own.fields[name] for owner, name in activated if owner == FIELDS]
        state.assign(machine, {field.attribute: initial(field) for field in fields})


class Level6Compatibility(Compatibility):
    """The stricter rules for feature level 6, where no code is in force and each member runs its own class."""

    def _difference(self) -> Difference:
        return difference(self._schema, self._own.schema, self._version)

    def _replaceable(self) -> list[tuple[Key, Key]]:
        return self._found.changed + self._found.defaults

    def _may_remove(self, key: Key) -> bool:
        return self._is_declared(key)

    def _may_remove_required(self, key: Key) -> bool:
        return False

    def _how_to_remove(self, key: Key) -> str:
        if self._found.is_named(key, self._own.drops):
            return "first run the previous release until the cluster is at feature level 7; drops needs that level"
        return RAISE_OLDEST

    def _may_change_default(self, old: Key, new: Key) -> bool:
        return self._is_declared(old)

    def _warnings(self) -> Iterator[str]:
        return iter(())


def _users(schema: Schema, key: Key, field_users: dict[str, list[str]]) -> list[str]:
    """Return the methods whose running uses a part. An argument is used only by a value other than its default."""
    if key[0].endswith("()"):
        return []
    found = [field_users.get(name, []) if owner == FIELDS else [name] for owner, name in schema.roots(key)]
    return sorted({method for methods in found for method in methods})
