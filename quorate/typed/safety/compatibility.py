"""Decides whether a class may run under the schema in force (contract T4)."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from ..packing import unpacker
from ..records import Record, TypedDicts
from .parts import UNKNOWN, empty_of
from .schema import (
    ALARM,
    COMMANDS,
    FIELDS,
    OPTIONAL,
    RESULT,
    VARYING,
    Difference,
    Extraction,
    Key,
    Part,
    Restriction,
    Schema,
    difference,
    drop_name,
    label,
)
from .unions import Unions

RAISE_OLDEST = (
    "first deploy a release with a higher version, then make this edit in one that sets oldest to that version"
)


class Compatibility:
    """How a class fits a schema.

    Args:
        unused: the parts that were added to the schema. A class may lack them, unless the state has data in them.
        version: the active machine version.
        widened: the parts whose type has widened. A class may narrow it again, if it can read the state.

    Attributes:
        pending: the class's parts that are not in force, by their keys in the class's schema.
        missing: the parts in force that the class lacks, by their keys in the schema.
        defaults: the default in force for each of the class's parts that has another one.
        ignored: the default of each part that the class lacks, by the key that it would have in the class.
        same: the keys, in the schema and in the class, of each part that they share.
        problems: why the class must not run, each with its remedy.
        warnings: what the user should know although the class may run.
        is_exact: whether the class's own schema equals this one, so that no `ADOPT` entry is needed.
    """

    def __init__(
        self, schema: Schema, own: Extraction, unused: Collection[Key], version: int, widened: Collection[Key] = ()
    ) -> None:
        self._schema = schema
        self._own = own
        self._unused = unused
        self._widened = widened
        self._version = version
        self._found = found = self._difference()
        self._replaced = replaced = [(old, new) for old, new in self._replaceable() if old in unused]
        self.pending = found.added | {new for _, new in replaced}
        self.missing = found.missing | {old for old, _ in replaced}
        self.same = [pair for pair in found.same if pair not in replaced]
        self.defaults = {new: self._old(old).default for old, new in found.defaults if (old, new) not in replaced}
        self.ignored = {
            (after, name): self._old((owner, name)).default
            for owner, name in found.missing
            for before, after in found.owners
            if before == owner
        }
        self.problems = [*self._removals(), *self._changes(), *self._defaults(), *self._additions()]
        self.problems += self._ambiguities()
        self.warnings = list(self._warnings())
        whole = difference(schema, own.schema, version)
        alarms_differ = schema.parts[FIELDS].keys() != own.schema.parts[FIELDS].keys()
        self.is_exact = (schema.version, schema.oldest) == (own.schema.version, own.schema.oldest) and not (
            whole.added or whole.missing or whole.defaults or whole.changed or alarms_differ
        )

    def _difference(self) -> Difference:
        """Compare the schemas, ignoring the types of results: only the code in force answers commands."""
        own = self._own.schema.without_results()
        return difference(self._schema.without_results(), own, self._version, relates=True)

    def _replaceable(self) -> list[tuple[Key, Key]]:
        """Return the edits that count as a removal and an addition, if the part is unused."""
        return self._found.changed

    def restriction(self, contested: Collection[Key] = ()) -> Restriction:
        """Return the restriction under which the class accepts exactly the calls that the schema allows.

        The `contested` parts lose their defaults, so a call must give a value for them.
        """
        defaults = self.defaults | {new: None for old, new in self.same if old in contested}
        types = {new: each.earlier for (old, new), each in self._found.retyped.items() if self._callers(old)}
        return Restriction(
            pending=frozenset(self.pending),
            defaults=frozenset(defaults.items()),
            types=frozenset(types.items()),
            ignored=frozenset(self.ignored.items()),
            narrows=bool(types),
        )

    def _callers(self, key: Key) -> set[str]:
        """Return the commands whose arguments can contain a part of the schema."""
        return {name for owner, name in self._schema.without_results().roots(key) if owner == COMMANDS}

    def _old(self, key: Key) -> Part:
        return self._schema.parts[key[0]][key[1]]

    def _new(self, key: Key) -> Part:
        return self._own.schema.parts[key[0]][key[1]]

    def _owners(self, key: Key) -> list[object]:
        """Return the class's kinds that have, or would have, a part of the schema."""
        return [self._own.kinds.get(owner, [None])[0] for owner, _ in self._found.counterparts(key)]

    def _is_declared(self, key: Key) -> bool:
        """Whether this release gives a part up by raising `oldest` above the version that added it.

        Only the release that raises `oldest` counts. Otherwise every later release could lose a field to a typo.
        """
        return self._own.schema.oldest > max(self._schema.oldest, self._old(key).since)

    def _may_remove(self, key: Key) -> bool:
        return self._found.is_named(key, self._own.drops) or self._is_declared(key)

    def _may_remove_required(self, key: Key) -> bool:
        """Whether a field can be removed although it has no default.

        It must belong to a record that no command takes as an argument. Its type must also have an empty value, so that
        after a rollback there is something to put in the records that were created without the field.
        """
        is_attribute = all(isinstance(each, Record) for each in self._owners(key))
        return is_attribute and not self._callers(key) and empty_of(self._old(key)) is not UNKNOWN

    def _how_to_remove(self, key: Key) -> str:
        return how_to_drop(key)

    def _may_change_default(self, old: Key, new: Key) -> bool:
        """Whether a part's default may change.

        A `Since` part is omitted from calls, and from the snapshots of earlier versions, while it equals its default. A
        new default would change the meaning of those, so that edit needs a raised `oldest`, as does removing a default.
        """
        since = self._old(old).since
        is_omitted = since > self._version or (since > 1 and bool(self._callers(old)))
        return self._is_declared(old) or not (is_omitted or self._new(new).default is None)

    def _warnings(self) -> Iterator[str]:
        for key in sorted(self._found.missing):
            is_stored = self._schema.is_field(key) and any(self._schema.of_state().roots(key))
            if is_stored and self._is_declared(key) and not self._found.is_named(key, self._own.drops):
                yield kept_warning(key)

    def _edited_alternative(self, key: Key) -> str:
        """Return the new alternative, if any, that differs from a missing one only inside its brackets."""
        head = key[1].partition("[")[0] + "["
        added = [name for owner, name in self._found.added if (key[0], owner) in self._found.owners]
        return min([name for name in added if name.startswith(head)], default="")

    def _ambiguities(self) -> Iterator[str]:
        # A removal counts too: once it takes effect, the part is pending on the members that still have it.
        gone = self._found.missing.difference(self._unused)
        removed = {(after, name) for owner, name in gone for before, after in self._found.owners if before == owner}
        for key, one, other in sorted(set(Unions(self._own, self.pending | removed).ambiguous())):
            yield (
                f"{label(key)} cannot be added or removed, because a value may fit both {one} and {other} in a union; "
                f"keep {one} as it was, and add a new alternative beside it, such as a dataclass"
            )

    def _removals(self) -> Iterator[str]:
        kept = {old for old, _ in self.same}
        for key in sorted(self._found.missing):
            owner, name = key
            if key in kept:
                yield (
                    f"{label(key)} is missing in only some of the places that had it, because they now use different "
                    "types; remove it everywhere at once"
                )
            elif key in self._unused:
                continue
            elif not self._may_remove(key) and (edited := self._edited_alternative(key)):
                # Stored values would move to an overlapping alternative, which rules out a rollback.
                addition = "another Literal with only the new values" if name.startswith("Literal[") else "the new one"
                yield (
                    f"{name} in the union {owner} is now {edited}, but an alternative is stored by name; "
                    f"keep the old one, and add {addition} beside it"
                )
            elif not self._may_remove(key):
                was = f'@command(was="{name}")' if owner == COMMANDS else f'Annotated[..., Was("{name}")]'
                rename = f", declare a new name with {was}" if self._schema.is_field(key) else ""
                yield f"{label(key)} is missing; put it back{rename}, or to remove it, {self._how_to_remove(key)}"
            elif self._old(key).default is None and not self._may_remove_required(key):
                is_key = any(isinstance(each, TypedDicts) for each in self._owners(key))
                remedy = "mark it NotRequired" if is_key else "give it a default"
                yield (
                    f"{label(key)} is required, so it cannot be removed; put it back and {remedy}, deploy that, and "
                    "remove it in the next release"
                )

    def _changes(self) -> Iterator[str]:
        for old, new in self._found.changed:
            was, now = self._old(old), self._new(new)
            if old in self._unused:
                continue
            if was.type == now.type:
                yield (
                    f"{label(new)} was added in version {was.since}, but the class now says version {now.since}; "
                    "restore its earlier Since(...) or since= mark"
                )
            elif new[1] != RESULT:
                yield (
                    f"{label(new)} was {was.text} and is now {now.text}; keep its type, and add a field or an argument "
                    "with the new type under another name"
                )
            elif self._own.schema.version <= self._schema.version:
                yield (
                    f"{label(new)} was {was.text} and is now {now.text}; that changes behaviour, so raise the class's "
                    "version"
                )
        for (old, new), retyping in self._found.retyped.items():
            edit = f"{label(new)} was {self._old(old).text} and is now {self._new(new).text}"
            if retyping.narrows and old not in self._widened and old not in self._unused:
                yield (
                    f"{edit}, which rejects values that were valid; keep its type, and add a field or an argument with "
                    "the new type under another name"
                )
            elif retyping.retags and (self._callers(old) or old[1].startswith(ALARM)):
                yield (
                    f"{edit}, which is encoded differently in calls and alarms; keep its type, and add a field or an "
                    "argument with the new type under another name"
                )

    def _defaults(self) -> Iterator[str]:
        for old, new in self._found.defaults:
            was, now = self._old(old), self._new(new)
            computed = {VARYING} if old[0] == FIELDS else {VARYING, OPTIONAL}  # no entry relies on such a default
            if now.default is not None and computed & {was.default, now.default}:
                continue
            if was.default is not None and (old, new) not in self._replaced and not self._may_change_default(old, new):
                yield (
                    f"the default of {label(new)} was {_shown(was.default)} and is now {_shown(now.default)}; "
                    f"restore it, or to change it, {RAISE_OLDEST}"
                )

    def _additions(self) -> Iterator[str]:
        kept = {new for _, new in self.same}
        for key in sorted(self.pending):
            if key in kept:
                yield (
                    f"{label(key)} is new in only some of the places that use {key[0]}, because they had different "
                    "types before; first deploy a release that adds it to all of those types"
                )
            elif self._new(key).default is None:
                yield f"{label(key)} is new, so it needs a default for the stored data and the calls that lack it"
            elif self._new(key).default == VARYING:
                yield f"{label(key)} is new, so its default must be the same on every member, such as None"

    def affected_commands(self) -> list[str]:
        """Return the commands whose calls may need something that is not in force."""
        optional = {key for key, default in self.defaults.items() if default is None}
        wider = {new for (_, new), retyping in self._found.retyped.items() if retyping.widens}
        roots = {root for key in self.pending | optional | wider for root in self._own.schema.roots(key)}
        return sorted(name for owner, name in roots if owner != FIELDS)

    def contested(self) -> list[Key]:
        """Return the parts whose default has changed, in commands that have other edits too.

        When such a command is rejected because of its other edits, the client sends it again without the values that
        equal the client's own defaults. The members would then fill in a different default, and silently change the
        call. So calls must give these parts explicitly.
        """
        edited = set(self.affected_commands()).union(*map(self._callers, self.missing))
        return sorted(old for old, _ in self._found.defaults if self._callers(old) & edited)


def how_to_drop(key: Key) -> str:
    """Return the remedy, for an error message, that tells the user how to remove a part with `drops`."""
    return f'name it in the class statement: (Machine, drops=["{drop_name(key)}"])'


def kept_warning(key: Key) -> str:
    """Return the warning about a field that a class neither has nor drops."""
    return (
        f"{label(key)} is missing, so its data is kept but not used; if it was renamed, declare that with "
        f'Annotated[..., Was("{key[1]}")], or to discard the data, {how_to_drop(key)}'
    )


def _shown(default: bytes | None) -> str:
    if default is None or default in (OPTIONAL, VARYING):
        return "absent" if default is None else "empty or computed"
    return repr(next(unpacker([default]), None))[:100]
