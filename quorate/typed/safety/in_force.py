"""The schema in force: replicated state that decides what each entry means, whichever class applies it (contract T4).

Members send the leader a *wish*: how their class differs from the schema. If all have the same class, the leader logs
an `ADOPT` entry with its schema, which also discards the data that the class drops. Otherwise it logs an `AMEND` entry,
which announces what only some have. Both take effect only if nothing has changed since the wishes were made.

This schema governs calls. The state follows the code in force; see `state_shape.py`.

Until the first switch of code, as at feature level 6, the schema governs the state too, and two more rules apply:

- `AMEND` removes from the schema whatever any member lacks.
- A class may lack a part that was added, but only until an entry uses that part. All members must agree on when that
  happens, even those that lack it. So `ADOPT` lists which methods refer to which fields, and a field counts as used as
  soon as one of those methods runs.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from quorate.actors.errors import SAVE_FIRST, SchemaDiffers
from quorate.actors.runtime.forks import lockless_property
from quorate.actors.runtime.native_threads import prepare_for_threads

from ..encoding import Unacceptable
from ..kinds import Kind
from ..packing import pack, pack_state, unpack_request, unpacker
from ..requests import MAX_COMMAND_VALUES, MAX_NAMES
from ..specification import Specification
from .compatibility import Compatibility, Level6Compatibility, how_to_drop, kept_warning
from .gaps import Gaps
from .schema import COMMANDS, FIELDS, Key, Schema, difference, label
from .state_shape import StateFit, StateShape

ADOPT, AMEND = "adopt", "amend"

_ROLL_BACK = f"start the previous release, {SAVE_FIRST}"


class SchemaInForce:
    """One replica's copy of the schema in force, and how its own class relates to it.

    Attributes:
        schema: None until the log has one; the class then decides.
        generation: counts the changes to the schema and to `unused`.
        unused: the parts that no entry has used since they were added, each with the methods that would use it.
            From the first switch on, all additions stay here, and the data says whether they are used.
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
        watched: the methods that must be passed to `admit` or `use` before they run.
        accepts_any: whether to run the class although it does not fit, at the cost of the data that it cannot read.
    """

    def __init__(self, own: Specification) -> None:
        prepare_for_threads(self)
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
        self._more_used: list[Key] = []  # unused parts that this class refers to in more methods than the log says

    @property
    def stored(self) -> Specification:
        """The class's specification, restricted to what snapshots hold under the code in force."""
        return self.view if self.state_fit is None else self.own.restricted(self.state_fit.restriction)

    @property
    def described(self) -> Specification:
        """Like `view`, but with the contested defaults, which JSON callers fill in for themselves."""
        return self.own.restricted(self.fit.restriction()) if self.contested and self.fit else self.view

    @lockless_property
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
        saved = [self.generation, self.schema and self.schema.plain(), unused, self.announced, self.seen]
        return saved if self.shape is None else [*saved, self.shape.plain(), self.widened, self.contested]

    def restored(self, saved: list[Any] | None, version: int) -> SchemaInForce:
        """Return the state that `saved` describes; raise `SchemaDiffers` if the class does not fit it."""
        other = SchemaInForce(self.own)
        other.accepts_any = self.accepts_any
        other.expects_switch = self.expects_switch
        other.filled = self.filled
        if self.schema is None:
            other.view = self.view  # see `assume`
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
        if self.shape is not None:
            self.state_fit = StateFit(self.shape, own.extraction.schema, reads_any=self.accepts_any)
            self.watched = {owner[:-2] for owner, _ in fit.missing if owner.endswith("()")}
            self.results = self._results(self.state_fit)
            return
        if self.expects_switch and (fit.missing or not isinstance(fit, Level6Compatibility)) and not fit.problems:
            self.state_fit = StateFit(StateShape(schema), own.extraction.schema)  # carries the data up to the switch
        self.watched = {method for methods in self.unused.values() for method in methods}
        self.watched |= {name for key in fit.missing for name in self._commands_with(key)}
        self.watched |= {owner[:-2] for owner, _ in self.unused if owner.endswith("()")}
        self._more_used = sorted(
            key for key, methods in self.unused.items() if not set(_users(schema, key, own.field_users)) <= set(methods)
        )

    def _fit(self, schema: Schema, version: int) -> Compatibility:
        if self.shape is None:
            fit = Level6Compatibility(schema, self.own.extraction, self.unused, version)
            if not (fit.problems and self.expects_switch):  # a later release may have to replay the first schema
                return fit
        return Compatibility(schema, self.own.extraction, self.unused, version, self.widened)

    def _results(self, state_fit: StateFit) -> dict[Kind, Kind]:
        answering = self.own.restricted(state_fit.of_results)
        calls = self.view.commands.declared.values()
        return {each.result: answering.calls.get(each.name, each).result for each in calls}

    def _commands_with(self, key: Key) -> list[str]:
        return [name for owner, name in self.schema.roots(key) if owner == COMMANDS] if self.schema else []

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

    def foresee(self, payloads: Iterable[bytes]) -> Schema | None:
        """Find the first `ADOPT` among the payloads of the stored `SCHEMA` entries, and `assume` its schema.

        The class with that schema wrote the entries that precede it, so a replay must read them as that class did.
        """
        with suppress(AttributeError, ValueError, TypeError, LookupError):  # every member ignores a malformed entry
            for _, _, plain, *_ in (each for each in map(_unpacked, payloads) if each[0] == ADOPT):
                return self.assume(plain)
        return None

    # Commands and alarms

    def admit(self, name: str, request: bytes) -> bytes:
        """Record what a call of a watched command uses, and return it without the arguments that the class lacks.

        Raises:
            SchemaDiffers: the call uses something that the class lacks.
        """
        assert self.schema is not None
        assert self.fit is not None
        self.use(name)
        self._use([(COMMANDS, name)], name)
        owner = f"{name}()"
        head, _, body = request.partition(b")")
        call, _, listed = head.partition(b"(")
        keys = [(owner, each.decode(errors="replace")) for each in listed.split(b",", MAX_NAMES)]
        special = {key for key in keys if key in self.unused or key in self.fit.missing}
        try:
            values = dict(zip(keys, unpack_request(body, MAX_COMMAND_VALUES), strict=True)) if special else {}
            used = [key for key in special if pack_state(values[key]) != self.schema.parts[owner][key[1]].default]
        except (ValueError, TypeError, RecursionError, Unacceptable):
            return request  # every member rejects it
        self._use(used, name)
        if self.shape is not None and not self.fit.missing.isdisjoint(used):
            return request  # rejected, as it will be once the removal is adopted
        if self.fit.missing.isdisjoint(special) or len(values) < len(keys):
            return request
        kept = {key[1]: value for key, value in values.items() if key not in self.fit.missing}
        return b"%b(%b)%b" % (call, ",".join(kept).encode(), pack(list(kept.values())))

    def use(self, method: str) -> None:
        """Record that a command or an alarm is about to run; raise `SchemaDiffers` if it needs a missing part."""
        self._use([key for key, methods in self.unused.items() if method in methods], method)

    def _use(self, keys: Sequence[Key], method: str) -> None:
        if self.shape is not None:
            return
        self._refuse(keys, method)
        if any([self.unused.pop(key, None) is not None for key in keys]):  # noqa: C419 (pop all of them)
            assert self.schema is not None
            self.generation += 1
            self._compare(self.schema.version)

    def rejected(self, name: str) -> None:
        """Check a command that this class has just rejected as unknown.

        If the class lacks a part of that command, a member that has the part may have accepted the same entry.
        Continuing would then make the replicas diverge, so this member must stop. After the first switch, `Gaps`
        handles this case instead.

        Raises:
            SchemaDiffers: the class lacks a part of the command.
        """
        if self.fit is not None and self.shape is None:
            self._refuse([key for key in self.fit.missing if name in self._commands_with(key)], name)

    def lacks_result_of(self, name: str) -> bool:
        """Whether a command's result may have a part that the class lacks, so that it cannot be checked."""
        return self.shape is None and bool(self._missing_from(name))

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

    def _refuse(self, keys: Iterable[Key], method: str) -> None:
        assert self.fit is not None
        if (lacked := sorted(self.fit.missing.intersection(keys))) and not self.accepts_any:
            remedy = "keep it in the class" if lacked[0] in self.unused else _ROLL_BACK
            problem = f"{label(lacked[0])} is missing, but a call of {method} in the log has used it; {remedy}"
            raise SchemaDiffers(self.own.machine.name, [problem])

    # Changing the shape of the state

    def with_shape(self, shape: StateShape, version: int) -> SchemaInForce:
        """Return the next generation, in which the state has another shape."""
        _, schema, unused, announced, seen, *_ = self.saved() or []
        saved = [self.generation + 1, schema, unused, announced, seen, shape.plain(), self.widened, self.contested]
        return self.restored(saved, version)

    def losses(self) -> list[str]:
        """Describe the data that this class would abandon without having declared it, each with the remedy."""
        if self.schema is None or self.shape is None or self.state_fit is None or self.accepts_any:
            return []
        found = self.state_fit.whole
        own = self.own.extraction
        shape = self.shape
        adopted = shape.adopted(self.schema)
        retyped = [
            f"{label(old)} holds data of type {shape.schema.part(old).text}, which this release would lose because it "
            "has another type there; keep that type, and add a new field"
            for old, _ in found.changed
            if old in self.filled and old in adopted | shape.kept
        ]
        return retyped + [
            f"{label(key)} is missing, but holds data that this release would lose (in a rollback, the newer release "
            f"has written it); put it back, or to discard the data, {how_to_drop(key)}"
            for key in sorted((found.missing & self.filled & adopted) - shape.aside)
            if not found.is_named(key, own.drops)
            and own.schema.oldest <= max(self.schema.oldest, shape.schema.part(key).since)
        ]

    def warnings(self) -> list[str]:
        """Describe the data that is kept, or will be, although this class has no use for it."""
        kept = self._unwanted().difference(self._discards())
        return [*(self.fit.warnings if self.fit else ()), *map(kept_warning, sorted(kept))]

    def _unwanted(self) -> frozenset[Key]:
        return self.shape.aside & self.state_fit.whole.missing if self.shape and self.state_fit else frozenset()

    def _dropped(self) -> list[Key]:
        """Return the set-aside fields whose data this class may discard.

        Those are the ones that it names in `drops`, and those from a release that never reached all replicas.
        """
        if self.state_fit is None or self.shape is None or not self.shape.aside:
            return []
        found = self.state_fit.whole
        drops = self.own.extraction.drops
        return [key for key in self._unwanted() if key not in self.shape.kept or found.is_named(key, drops)]

    def _discards(self) -> list[Key]:
        return sorted({*self._dropped(), *(self._unwanted() - self.filled)})

    # Changing the schema

    @property
    def is_settled(self) -> bool:
        """Whether the schema is exactly that of this class, and no other class is announced."""
        return self.fit is not None and self.fit.is_exact and not (self.seen or self._more_used or self._dropped())

    @property
    def is_lacking(self) -> bool:
        """Whether the class lacks a part of the state; before the first switch, any part that is in force."""
        if self.shape is not None and self.state_fit is not None:
            return bool(self.state_fit.lacked)
        return self.fit is not None and bool(self.fit.missing)

    @property
    def is_known(self) -> bool:
        """Whether the log has taken this class into account, which a member waits for before it is ready.

        Each of the class's parts must be in force or announced, and no `AMEND` entry may still be due for it.
        """
        is_exact = self.fit is not None and self.fit.is_exact
        awaits_amendment = self.shape is None and (self.is_lacking or self._more_used)
        return (is_exact or self._digest in self.seen) and not awaits_amendment

    @property
    def max_version(self) -> int:
        """The highest machine version that may take effect: `migrate` must find the new fields in force."""
        return 0 if self.schema is None else self.schema.version

    @lockless_property
    def _digest(self) -> bytes:
        own = self.own
        names = " ".join([own.machine.name, *sorted(own.extraction.drops)])
        return hashlib.blake2b(names.encode() + own.extraction.schema.unlabelled(), digest_size=16).digest()

    def wish(self) -> bytes:
        """Return what the leader must know about this class."""
        missing, affected = ([], []) if self.fit is None else (sorted(self.fit.missing), self.fit.affected_commands())
        marked = self._more_used
        if self.shape is not None and self.fit is not None:
            missing = []  # one member's class removes nothing
            marked = self.fit.contested()
        return pack([self.generation, self._digest, self.own.machine.version, missing, marked, affected])

    def decide(self, wishes: Sequence[bytes], is_complete: bool, may_wait: bool) -> tuple[bytes, bool] | None:
        """Return the entry that the other members' wishes call for, if any, and whether it adopts this class.

        Args:
            is_complete: whether all members have responded.
            may_wait: whether the others may still respond with the same class.
        """
        try:
            current = [each for each in map(_unpacked, [self.wish(), *wishes]) if each[0] == self.generation]
            _, digests, versions, missing, marked, affected = zip(*current, strict=True)
            seen, announced = sorted(set(digests)), sorted({name for names in affected for name in names})
            gone, used = ([list(key) for keys in each for key in keys] for each in (missing, marked))
            version = min(self.max_version, *versions)
        except (ValueError, TypeError, LookupError):
            return None
        is_complete = is_complete and len(current) > len(wishes)
        if len(seen) == 1 and is_complete:
            if self.is_settled and not used:
                return None
            if self.shape is None or self.state_fit is None:
                return self.adoption(used), True
            if self.state_fit.lacked or self.state_fit.has_extra:
                return None  # the switch comes first, since it may yet be refused
            return self.adoption(self._discards()), True
        used = [key for key in used if tuple(key) not in self.contested]
        announced = sorted({*announced, *[name for key in gone for name in self._commands_with(tuple(key))]})
        is_news = gone or used or version < self.max_version or not set(seen) <= set(self.seen)
        if not is_news or (len(seen) == 1 and may_wait):
            return None
        return pack_state([AMEND, self.generation, gone, used, version, announced, seen]), False

    def adoption(self, keys: list[Any]) -> bytes:
        """Return the `ADOPT` entry that puts this class's schema in force.

        The entry discards the data of the fields in `keys`. Before the first switch, it marks them as used instead.
        """
        users = self.own.field_users if self.shape is None else {}
        return pack_state([ADOPT, self.generation, self.own.extraction.schema.plain(), users, keys])

    def changed(self, payload: bytes, version: int) -> SchemaInForce:
        """Return the state after an entry that `decide` returned; this object if the entry is outdated.

        Raises:
            ValueError: the entry is malformed.
            SchemaDiffers: the class does not fit the new schema.
        """
        try:
            kind, generation, *details = _unpacked(payload)
            if generation != self.generation:
                return self
            saved = self._adopted(version, *details) if kind == ADOPT else self._amended(version, *details)
            return self.restored([generation + 1, *saved], version)
        except (AttributeError, TypeError, LookupError) as error:
            raise ValueError("the schema entry is malformed") from error

    def _adopted(self, version: int, plain: Any, users: dict[str, list[str]], used: list[Any]) -> list[Any]:
        if self.shape is not None:
            return self._adopted_with(self.shape.without(self.shape.aside & set(map(tuple, used))), version, plain)
        unused: dict[Key, list[str]] = {}
        if self.schema is not None:
            schema = Schema.of(plain)
            found = difference(self.schema, schema, version)
            kept = [new for old, new in found.same + found.changed if old in self.unused and list(old) not in used]
            unused = {key: _users(schema, key, users) for key in (*found.added, *kept)}
        return [plain, [[*key, methods] for key, methods in unused.items()], [], []]

    def _adopted_with(self, shape: StateShape, version: int, plain: Any) -> list[Any]:
        assert self.schema is not None
        found = difference(self.schema.without_results(), Schema.of(plain).without_results(), version, relates=True)
        added = found.added | {new for old, new in found.same + found.changed if old in self.unused}
        widened = [new for old, new in found.same if old in self.widened or (old, new) in found.retyped]
        return [plain, [[*key, []] for key in added], [], [], shape.plain(), widened, []]

    def _amended(self, active: int, gone: list[Any], used: list[Any], version: int, *rest: Any) -> list[Any]:
        schema = self.schema and self.schema.without(map(tuple, gone))._replace(version=max(active, version)).plain()
        if self.shape is not None:
            unused = [[*key, []] for key in self.unused]
            return [schema, unused, *rest, self.shape.plain(), self.widened, self.contested + used]
        return [schema, [[*key, each] for key, each in self.unused.items() if list(key) not in gone + used], *rest]


def _users(schema: Schema, key: Key, field_users: dict[str, list[str]]) -> list[str]:
    """Return the methods whose running uses a part. An argument is used only by a value other than its default."""
    if key[0].endswith("()"):
        return []
    found = [field_users.get(name, []) if owner == FIELDS else [name] for owner, name in schema.roots(key)]
    return sorted({method for methods in found for method in methods})


def _unpacked(data: bytes) -> Any:
    return next(unpacker([data]), None)
