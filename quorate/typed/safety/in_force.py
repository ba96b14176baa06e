"""The schema in force: replicated state that decides what each entry means, whichever class applies it (contract T4).

Members send the leader a *wish*: how their class differs from the schema. If all have the same class, the leader logs
an `ADOPT` entry with its schema. Otherwise it logs an `AMEND` entry, which removes what any member lacks, and announces
what only some have. Both take effect only if nothing has changed since the wishes were made.

A class may lack a part that was added but never used, which is what allows a rollback. All members must agree on when a
part is first used, even those that lack it. So the `ADOPT` entry says which methods refer to which fields, and running
such a method counts as use.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from quorate.actors.errors import SchemaDiffers
from quorate.actors.runtime.forks import lockless_property

from ..encoding import Unacceptable
from ..packing import pack, pack_state, unpack_request, unpacker
from ..requests import MAX_COMMAND_VALUES, MAX_NAMES
from ..specification import Specification
from .compatibility import Compatibility
from .schema import COMMANDS, FIELDS, Key, Schema, difference, label

ADOPT, AMEND = "adopt", "amend"

_ROLL_BACK = "start the previous release, which applies it and takes a snapshot when it stops"


class SchemaInForce:
    """One replica's copy of the schema in force, and how its own class relates to it.

    Attributes:
        schema: None until the log has one; the class then decides.
        generation: counts the changes to the schema and to `unused`.
        unused: the parts that no entry has used since they were added, each with the methods that would use it.
        announced: the commands whose calls may need something that only some members have.
        seen: the digests of the classes that the last `AMEND` entry accounts for.
        own: the whole class.
        view: the class as far as it is in force.
        fit: how the class fits the schema; None without a schema.
        watched: the methods that must be passed to `admit` or `use` before they run.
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
        self._widened: list[Key] = []  # unused parts that this class refers to in more methods than the log says

    # Snapshots

    def saved(self) -> list[Any] | None:
        """Return the replicated state as msgpack types; None if there is none."""
        if not self.generation:
            return None
        unused = [[*key, methods] for key, methods in sorted(self.unused.items())]
        return [self.generation, self.schema and self.schema.plain(), unused, self.announced, self.seen]

    def restored(self, saved: list[Any] | None, version: int) -> SchemaInForce:
        """Return the state that `saved` describes; raise `SchemaDiffers` if the class does not fit it."""
        other = SchemaInForce(self.own)
        other.accepts_any = self.accepts_any
        if self.schema is None:
            other.view = self.view  # see `assume`
        if saved is not None:
            other.generation, schema, unused, other.announced, other.seen = saved
            other.schema = schema and Schema.of(schema)
            other.unused = {(owner, name): methods for owner, name, methods in unused}
            other._compare(version)
        return other

    def _compare(self, version: int) -> None:
        schema, own = self.schema, self.own
        if schema is None:
            return
        self.fit = fit = Compatibility(schema, own.extraction, self.unused, version)
        if fit.problems and not self.accepts_any:
            raise SchemaDiffers(own.machine.name, fit.problems)
        self.view = own.restricted(fit) if not fit.problems else own
        self.watched = {method for methods in self.unused.values() for method in methods}
        self.watched |= {name for key in fit.missing for name in self._commands_with(key)}
        self.watched |= {owner[:-2] for owner, _ in self.unused if owner.endswith("()")}
        self._widened = sorted(
            key for key, methods in self.unused.items() if not set(_users(schema, key, own.field_users)) <= set(methods)
        )

    def _commands_with(self, key: Key) -> list[str]:
        return [name for owner, name in self.schema.roots(key) if owner == COMMANDS] if self.schema else []

    def assume(self, plain: Any) -> None:
        """Act like an earlier class, if this one only adds to it, until the log has a schema."""
        fit = Compatibility(Schema.of(plain), self.own.extraction, (), 1)
        if self.schema is None and not fit.problems:
            self.view = self.own.restricted(fit)

    def foresee(self, payloads: Iterable[bytes]) -> None:
        """Assume the first schema in the stored log: the class that had it wrote the entries before it."""
        with suppress(AttributeError, ValueError, TypeError, LookupError):  # every member ignores a malformed entry
            for _, _, plain, *_ in (each for each in map(_unpacked, payloads) if each[0] == ADOPT):
                self.assume(plain)
                return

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
        if self.fit.missing.isdisjoint(special) or len(values) < len(keys):
            return request
        kept = {key[1]: value for key, value in values.items() if key not in self.fit.missing}
        return b"%b(%b)%b" % (call, ",".join(kept).encode(), pack(list(kept.values())))

    def use(self, method: str) -> None:
        """Record that a command or an alarm is about to run; raise `SchemaDiffers` if it needs a missing part."""
        self._use([key for key, methods in self.unused.items() if method in methods], method)

    def _use(self, keys: Sequence[Key], method: str) -> None:
        self._refuse(keys, method)
        if any([self.unused.pop(key, None) is not None for key in keys]):  # noqa: C419 (pop all of them)
            assert self.schema is not None
            self.generation += 1
            self._compare(self.schema.version)

    def rejected(self, name: str) -> None:
        """Raise `SchemaDiffers` if a member with the missing parts might have accepted this rejected command."""
        if self.fit is not None:
            self._refuse([key for key in self.fit.missing if name in self._commands_with(key)], name)

    def lacks_result_of(self, name: str) -> bool:
        """Whether a command's result may have a part that the class lacks, so that it cannot be checked."""
        missing = self.fit.missing if self.fit else ()
        return any(name in self._commands_with(key) for key in missing if not key[0].endswith("()"))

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

    # Changing the schema

    @property
    def is_settled(self) -> bool:
        """Whether the schema is exactly that of this class, and no other class is announced."""
        return self.fit is not None and self.fit.is_exact and not (self.seen or self._widened)

    @property
    def is_lacking(self) -> bool:
        """Whether the class lacks a part that is in force."""
        return self.fit is not None and bool(self.fit.missing)

    @property
    def is_known(self) -> bool:
        """Whether the log accounts for this class: each of its parts is in force or announced, and it lacks none."""
        is_exact = self.fit is not None and self.fit.is_exact
        return (is_exact or self._digest in self.seen) and not (self.is_lacking or self._widened)

    @property
    def max_version(self) -> int:
        """The highest machine version that may take effect: `migrate` must find the new fields in force."""
        return 0 if self.schema is None else self.schema.version

    @lockless_property
    def _digest(self) -> bytes:
        own = self.own
        return hashlib.blake2b(own.machine.name.encode() + own.extraction.schema.unlabelled(), digest_size=16).digest()

    def wish(self) -> bytes:
        """Return what the leader must know about this class."""
        missing, affected = ([], []) if self.fit is None else (sorted(self.fit.missing), self.fit.affected_commands())
        return pack([self.generation, self._digest, self.own.machine.version, missing, self._widened, affected])

    def decide(self, wishes: Sequence[bytes], is_complete: bool, may_wait: bool) -> tuple[bytes, bool] | None:
        """Return the entry that the other members' wishes call for, if any, and whether it adopts this class.

        Args:
            is_complete: whether all members have responded.
            may_wait: whether the others may still respond with the same class.
        """
        try:
            current = [each for each in map(_unpacked, [self.wish(), *wishes]) if each[0] == self.generation]
            _, digests, versions, missing, widened, affected = zip(*current, strict=True)
            seen, announced = sorted(set(digests)), sorted({name for names in affected for name in names})
            gone, used = ([list(key) for keys in each for key in keys] for each in (missing, widened))
            version = min(self.max_version, *versions)
        except (ValueError, TypeError, LookupError):
            return None
        is_complete = is_complete and len(current) > len(wishes)
        if len(seen) == 1 and is_complete:
            if self.is_settled and not used:
                return None
            return self.adoption(used), True
        announced = sorted({*announced, *[name for key in gone for name in self._commands_with(tuple(key))]})
        is_news = gone or used or version < self.max_version or not set(seen) <= set(self.seen)
        if not is_news or (len(seen) == 1 and may_wait):
            return None
        return pack_state([AMEND, self.generation, gone, used, version, announced, seen]), False

    def adoption(self, used: list[Any]) -> bytes:
        """Return the entry that adopts this class."""
        return pack_state([ADOPT, self.generation, self.own.extraction.schema.plain(), self.own.field_users, used])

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
        unused: dict[Key, list[str]] = {}
        if self.schema is not None:
            schema = Schema.of(plain)
            found = difference(self.schema, schema, version)
            kept = [new for old, new in found.same + found.changed if old in self.unused and list(old) not in used]
            unused = {key: _users(schema, key, users) for key in (*found.added, *kept)}
        return [plain, [[*key, methods] for key, methods in unused.items()], [], []]

    def _amended(self, active: int, gone: list[Any], used: list[Any], version: int, *rest: Any) -> list[Any]:
        schema = self.schema and self.schema.without(map(tuple, gone))._replace(version=max(active, version)).plain()
        return [schema, [[*key, each] for key, each in self.unused.items() if list(key) not in gone + used], *rest]


def _users(schema: Schema, key: Key, field_users: dict[str, list[str]]) -> list[str]:
    """Return the methods whose running uses a part. An argument is used only by a value other than its default."""
    if key[0].endswith("()"):
        return []
    found = [field_users.get(name, []) if owner == FIELDS else [name] for owner, name in schema.roots(key)]
    return sorted({method for methods in found for method in methods})


def _unpacked(data: bytes) -> Any:
    return next(unpacker([data]), None)
