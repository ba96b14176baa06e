"""The schema in force: replicated state that decides what each entry means, whichever class applies it (contract T4).

Members send the leader a *wish*: how their class differs from the schema. If all have the same class, the leader logs
an `ADOPT` entry with its schema, which also discards the data that the class drops. Otherwise it logs an `AMEND` entry,
which announces what only some have. Both take effect only if nothing has changed since the wishes were made.

This schema governs calls. The state follows the code in force; see `state_shape.py`. Until the first switch of code,
the subclass in `level_6.py` applies instead.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence
from functools import cached_property
from typing import Any, Self

from quorate.actors.errors import SchemaDiffers

from ..encoding import Unacceptable
from ..kinds import Kind
from ..packing import pack, pack_state, unpack_request, unpacker
from ..requests import MAX_COMMAND_VALUES, MAX_NAMES
from ..specification import Specification
from .compatibility import Compatibility, how_to_drop, kept_warning
from .gaps import Gaps
from .schema import COMMANDS, Key, Schema, difference, label
from .state_shape import StateFit, StateShape

ADOPT, AMEND = "adopt", "amend"


class SchemaInForce:
    """One replica's copy of the schema in force, and how its own class relates to it.

    Attributes:
        schema: None until the log has one; the class then decides.
        generation: counts the changes to the schema and to `unused`.
        unused: the parts that were added. A class may lack them, unless they hold data. Only level 6 uses the values.
        announced: the commands whose calls may need something that only some members have.
        seen: the digests of the classes that the last `AMEND` entry accounts for.
        shape: the shape of the state; None until the first switch.
        widened: the parts whose type an `ADOPT` entry has widened.
        contested: see `Compatibility.contested`.
        own: the specification of this replica's class, with all its parts.
        view: `own` without the parts that calls may not use yet, because they are not in force.
        state_fit: how the class fits `shape`.
        results: maps each result kind of `view` to one that encodes values as the code in force does.
        filled: the fields in `shape` for which this replica carries data.
        expects_switch: whether the cluster is known to have feature level 7, even if the replay is not there yet.
        fit: how the class fits the schema; None without a schema.
        watched: the commands that must be passed to `admit` before they run.
        accepts_any: whether to run the class although it does not fit, at the cost of the data that it cannot read.
    """

    def __init__(self, own: Specification) -> None:
        self.schema: Schema | None = None
        self.generation = 0
        self.unused: dict[Key, list[str]] = {}
        self.announced: list[str] = []
        self.seen: list[bytes] = []
        self.view = self.own = own
        self.fit: Compatibility | None = None
        self.watched: set[str] = set()
        self.accepts_any = False
        self.shape: StateShape | None = None
        self.widened: list[Key] = []
        self.contested: list[Key] = []
        self.state_fit: StateFit | None = None
        self.filled: set[Key] = set()
        self.results: dict[Kind, Kind] = {}
        self.expects_switch = False

    @property
    def stored(self) -> Specification:
        """The class's specification, restricted to what snapshots hold under the code in force."""
        return self.view if self.state_fit is None else self.own.restricted(self.state_fit.restriction)

    @property
    def described(self) -> Specification:
        """Like `view`, but with the contested defaults, which JSON callers fill in for themselves."""
        return self.own.restricted(self.fit.restriction()) if self.contested and self.fit else self.view

    @cached_property
    def gaps(self) -> Gaps | None:
        """The calls that this class cannot replay; None until the first switch, or if the user accepts that."""
        if self.schema is None or self.shape is None or self.accepts_any:
            return None
        return Gaps(self.schema, self.shape, self.own.extraction)

    # Snapshots

    def saved(self) -> list[Any] | None:
        """Return the replicated state as msgpack types; None if there is none."""
        if not self.generation:
            return None
        unused = [[*key, methods] for key, methods in sorted(self.unused.items())]
        schema = self.schema and self.schema.plain()
        return [self.generation, schema, unused, self.announced, self.seen, *self._saved_since_switch()]

    def _saved_since_switch(self) -> list[Any]:
        assert self.shape is not None
        return [self.shape.plain(), self.widened, self.contested]

    @classmethod
    def succeeding(cls, before: SchemaInForce, saved: list[Any] | None, version: int) -> Self:
        """Return the state that `saved` describes, to replace `before`; raise `SchemaDiffers` if it does not fit."""
        other = cls(before.own)
        other.accepts_any = before.accepts_any
        other.expects_switch = before.expects_switch
        other.filled = before.filled
        if before.schema is None:
            other.view = before.view  # see `Level6Schema.assume`
        if saved is not None:
            other.generation, schema, unused, other.announced, other.seen, *since_switch = saved
            if since_switch:
                shape, widened, contested = since_switch
                other.shape = StateShape.of(shape)
                other.widened = sorted(set(map(tuple, widened)))
                other.contested = sorted(set(map(tuple, contested)))
            other.schema = schema and Schema.of(schema)
            other.unused = {(owner, name): methods for owner, name, methods in unused}
            other._compare(version)
        return other

    def _compare(self, version: int) -> None:
        schema, own = self.schema, self.own
        if schema is None:
            return
        self.fit = fit = self._fit(schema, version)
        if fit.problems and not self.accepts_any:
            raise SchemaDiffers(own.machine.name, fit.problems)
        self.view = own.restricted(fit.restriction(self.contested)) if not fit.problems else own
        self._derive(schema, fit)

    def _fit(self, schema: Schema, version: int) -> Compatibility:
        return Compatibility(schema, self.own.extraction, self.unused, version, self.widened)

    def _derive(self, schema: Schema, fit: Compatibility) -> None:
        assert self.shape is not None
        self.state_fit = StateFit(self.shape, self.own.extraction.schema, reads_any=self.accepts_any)
        self.watched = {owner[:-2] for owner, _ in fit.missing if owner.endswith("()")}
        self.results = self._results(self.state_fit)

    def _results(self, state_fit: StateFit) -> dict[Kind, Kind]:
        answering = self.own.restricted(state_fit.of_results)
        calls = self.view.commands.declared.values()
        return {each.result: answering.calls.get(each.name, each).result for each in calls}

    def _commands_with(self, key: Key) -> list[str]:
        return [name for owner, name in self.schema.roots(key) if owner == COMMANDS] if self.schema else []

    # Commands and alarms

    def admit(self, name: str, request: bytes) -> bytes:
        """Return a call of a watched command without the arguments that the class lacks, if it leaves them unset."""
        assert self.schema is not None
        assert self.fit is not None
        owner = f"{name}()"
        head, _, body = request.partition(b")")
        call, _, listed = head.partition(b"(")
        keys = [(owner, each.decode(errors="replace")) for each in listed.split(b",", MAX_NAMES)]
        special = {key for key in keys if key in self.unused or key in self.fit.missing}
        try:
            values = dict(zip(keys, unpack_request(body, MAX_COMMAND_VALUES), strict=True)) if special else {}
            used = [key for key in special if pack_state(values[key]) != self.schema.parts[owner][key[1]].default]
        except ValueError, TypeError, RecursionError, Unacceptable:
            return request  # every member rejects it
        if not self._admits(name, used):
            return request  # rejected, as it will be once the removal is adopted
        if self.fit.missing.isdisjoint(special) or len(values) < len(keys):
            return request
        kept = {key[1]: value for key, value in values.items() if key not in self.fit.missing}
        return b"%b(%b)%b" % (call, ",".join(kept).encode(), pack(list(kept.values())))

    def _admits(self, name: str, arguments: Collection[Key]) -> bool:
        """Whether a call may set these arguments, which are recent additions or missing from the class."""
        assert self.fit is not None
        return self.fit.missing.isdisjoint(arguments)

    def lacked_by(self, name: str) -> str:
        """Name the parts of a command's types that are in force, but that the class lacks."""
        return ", ".join(label(key) for key in sorted(self._missing_from(name)) if key[0] != COMMANDS)

    def _missing_from(self, name: str) -> list[Key]:
        missing = self.fit.missing if self.fit else ()
        return [key for key in missing if not key[0].endswith("()") and name in self._commands_with(key)]

    def has_removed_from(self, before: SchemaInForce) -> bool:
        """Whether an earlier schema has a part that this one lacks, or has in another form."""
        if before.schema is None or self.schema is None:
            return False
        found = difference(before.schema, self.schema, self.schema.version)
        return bool(found.missing or found.changed or found.defaults)

    # Changing the shape of the state

    def with_shape(self, shape: StateShape, version: int) -> SchemaInForce:
        """Return the next generation, in which the state has another shape."""
        _, schema, unused, announced, seen, *_ = self.saved() or []
        saved = [self.generation + 1, schema, unused, announced, seen, shape.plain(), self.widened, self.contested]
        return SchemaInForce.succeeding(self, saved, version)

    def losses(self) -> list[str]:
        """Describe the data that this class would abandon without having declared it, each with the remedy."""
        if self.schema is None or self.shape is None or self.state_fit is None or self.accepts_any:
            return []
        shape = self.shape
        retyped = [
            f"{label(old)} holds data of type {shape.schema.part(old).text}, which this release would lose because it "
            "has another type there; keep that type, and add a new field"
            for old, _ in self.state_fit.whole.changed
            if old in self.filled
        ]
        return retyped + self._abandoned(shape.adopted(self.schema))

    def undeclared_rename(self) -> str:
        """Describe the data that this class would abandon, if it has a field of its own and so is no rollback.

        Unlike `losses`, this covers a field that not all replicas have had. So it is valid only for the latest state:
        after an earlier one, a rollback may have set that field aside.
        """
        if not self.filled or self.shape is None or self.accepts_any:
            return ""
        problems = self._abandoned(self.filled)
        return "" if not problems or self.shape.may_roll_back_to(self.own.extraction.schema) else "; ".join(problems)

    def _abandoned(self, keys: set[Key]) -> list[str]:
        """Describe those of some fields in force that hold data, and that this class neither has nor gives up."""
        assert self.schema is not None
        assert self.shape is not None
        assert self.state_fit is not None
        found = self.state_fit.whole
        own = self.own.extraction
        return [
            f"{label(key)} is missing, but holds data that this release would lose (in a rollback, the newer release "
            f'has written it); put it back, declare a new name with Annotated[..., Was("{key[1]}")], or to discard the '
            f"data, {how_to_drop(key)}"
            for key in sorted((found.missing & self.filled & keys) - self.shape.aside)
            if not found.is_named(key, own.drops)
            and own.schema.oldest <= max(self.schema.oldest, self.shape.schema.part(key).since)
        ]

    def warnings(self) -> list[str]:
        """Describe the data that is kept, or will be, although this class has no use for it."""
        kept = self._unwanted().difference(self._discards())
        return [*(self.fit.warnings if self.fit else ()), *map(kept_warning, sorted(kept))]

    def _unwanted(self) -> frozenset[Key]:
        return self.shape.aside & self.state_fit.whole.missing if self.shape and self.state_fit else frozenset()

    def _dropped(self) -> list[Key]:
        """Return the set-aside fields that this class names in `drops`."""
        fit = self.state_fit
        return [key for key in self._unwanted() if fit and fit.whole.is_named(key, self.own.extraction.drops)]

    def _discards(self) -> list[Key]:
        return sorted({*self._dropped(), *(self._unwanted() - self.filled)})

    # Changing the schema

    @property
    def is_settled(self) -> bool:
        """Whether the schema is exactly that of this class, and no other class is announced."""
        return self.fit is not None and self.fit.is_exact and not (self.seen or self._dropped())

    @property
    def is_lacking(self) -> bool:
        """Whether the class lacks a part of the state."""
        return self.state_fit is not None and bool(self.state_fit.lacked)

    @property
    def is_known(self) -> bool:
        """Whether each of the class's parts is in force or announced, which a member waits for before it is ready."""
        is_exact = self.fit is not None and self.fit.is_exact
        return is_exact or self._digest in self.seen

    @property
    def max_version(self) -> int:
        """The highest machine version that may take effect: `migrate` must find the new fields in force."""
        return 0 if self.schema is None else self.schema.version

    @cached_property
    def _digest(self) -> bytes:
        own = self.own
        names = " ".join([own.machine.name, *sorted(own.extraction.drops)])
        return hashlib.blake2b(names.encode() + own.extraction.schema.unlabelled(), digest_size=16).digest()

    def wish(self) -> bytes:
        """Return what the leader must know about this class."""
        affected = [] if self.fit is None else self.fit.affected_commands()
        return pack([self.generation, self._digest, self.own.machine.version, *self._amendments(), affected])

    def _amendments(self) -> tuple[list[Key], list[Key]]:
        """Return the parts that an `AMEND` entry should remove, and those that it should mark as contested."""
        assert self.fit is not None
        return [], self.fit.contested()  # one member's class removes nothing

    def decide(self, wishes: Sequence[bytes], is_complete: bool, may_wait: bool) -> tuple[bytes, bool] | None:
        """Return the entry that the other members' wishes call for, if any, and whether it adopts this class.

        Args:
            is_complete: whether all members have responded.
            may_wait: whether the others may still respond with the same class.
        """
        try:
            current = [each for each in map(unpacked, [self.wish(), *wishes]) if each[0] == self.generation]
            _, digests, versions, missing, marked, affected = zip(*current, strict=True)
            seen, announced = sorted(set(digests)), sorted({name for names in affected for name in names})
            gone, used = ([list(key) for keys in each for key in keys] for each in (missing, marked))
            version = min(self.max_version, *versions)
        except ValueError, TypeError, LookupError:
            return None
        is_complete = is_complete and len(current) > len(wishes)
        if len(seen) == 1 and is_complete:
            if self.is_settled and not used:
                return None
            entry = self._agreed_entry(used)
            return None if entry is None else (entry, True)
        used = [key for key in used if tuple(key) not in self.contested]
        announced = sorted({*announced, *[name for key in gone for name in self._commands_with(tuple(key))]})
        is_news = gone or used or version < self.max_version or not set(seen) <= set(self.seen)
        if not is_news or (len(seen) == 1 and may_wait):
            return None
        return pack_state([AMEND, self.generation, gone, used, version, announced, seen]), False

    def _agreed_entry(self, marked: list[Any]) -> bytes | None:
        """Return the entry to log when all members have this class."""
        assert self.state_fit is not None
        if self.state_fit.lacked or self.state_fit.has_extra:
            return None  # the switch comes first, since it may yet be refused
        return self.adoption(self._discards())

    def adoption(self, keys: list[Any]) -> bytes:
        """Return the `ADOPT` entry that puts this class's schema in force, and discards the data of some fields."""
        return pack_state([ADOPT, self.generation, self.own.extraction.schema.plain(), {}, keys])

    def changed(self, payload: bytes, version: int) -> SchemaInForce:
        """Return the state after an entry that `decide` returned; this object if the entry is outdated.

        Raises:
            ValueError: the entry is malformed.
            SchemaDiffers: the class does not fit the new schema.
        """
        try:
            kind, generation, *details = unpacked(payload)
            if generation != self.generation:
                return self
            saved = self._adopted(version, *details) if kind == ADOPT else self._amended(version, *details)
            return self.succeeding(self, [generation + 1, *saved], version)
        except (AttributeError, TypeError, LookupError) as error:
            raise ValueError("the schema entry is malformed") from error

    def _adopted(self, version: int, plain: Any, users: dict[str, list[str]], keys: list[Any]) -> list[Any]:
        assert self.schema is not None
        assert self.shape is not None
        shape = self.shape.without(self.shape.aside & set(map(tuple, keys)))
        found = difference(self.schema.without_results(), Schema.of(plain).without_results(), version, relates=True)
        added = found.added | {new for old, new in found.same + found.changed if old in self.unused}
        widened = [new for old, new in found.same if old in self.widened or (old, new) in found.retyped]
        return [plain, [[*key, []] for key in added], [], [], shape.plain(), widened, []]

    def _amended(self, active: int, gone: list[Any], used: list[Any], version: int, *rest: Any) -> list[Any]:
        schema = self.schema and self.schema.without(map(tuple, gone))._replace(version=max(active, version)).plain()
        return [schema, *self._marked(gone, used, *rest)]

    def _marked(self, gone: list[Any], marked: list[Any], *rest: Any) -> list[Any]:
        """Return what is saved after the schema, once an `AMEND` entry has removed some parts and marked others."""
        assert self.shape is not None
        return [[[*key, []] for key in self.unused], *rest, self.shape.plain(), self.widened, self.contested + marked]


def unpacked(data: bytes) -> Any:
    """Return the contents of a wish or of a `SCHEMA` entry."""
    return next(unpacker([data]), None)
