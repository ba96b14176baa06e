"""Decides whether a class may run under the schema in force (contract T4)."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from ..packing import unpacker
from .schema import COMMANDS, FIELDS, OPTIONAL, RESULT, VARYING, Extraction, Key, Part, Schema, difference, label
from .unions import Unions

_OLDEST = "first deploy a higher version, and then do that in a release whose oldest is that version"


class Compatibility:
    """How a class fits a schema.

    Args:
        unused: the parts that were added to the schema and have not been used since. A class may lack them.
        version: the active machine version.

    Attributes:
        pending: the class's parts that are not in force, by their keys in the class's schema.
        missing: the parts in force that the class lacks, by their keys in the schema.
        defaults: the default in force for each of the class's parts that has another one.
        ignored: the default of each part that the class lacks, by the key that it would have in the class.
        same: the keys, in the schema and in the class, of each part that they share.
        problems: why the class must not run, each with its remedy.
        is_exact: whether there is nothing to adopt.
    """

    def __init__(self, schema: Schema, own: Extraction, unused: Collection[Key], version: int) -> None:
        self._schema, self._own, self._unused = schema, own, unused
        self._found = found = difference(schema, own.schema, version)
        replaced = [(old, new) for old, new in found.changed + found.defaults if old in unused]
        self.pending = found.added | {new for _, new in replaced}
        self.missing = found.missing | {old for old, _ in replaced}
        self.same = [pair for pair in found.same if pair not in replaced]
        self.defaults = {new: self._old(old).default for old, new in found.defaults if old not in unused}
        self.ignored = {
            (after, name): self._old((owner, name)).default
            for owner, name in found.missing
            for before, after in found.owners
            if before == owner
        }
        self.problems = [*self._removals(), *self._changes(), *self._additions(), *self._ambiguities()]
        alarms_differ = schema.parts[FIELDS].keys() != own.schema.parts[FIELDS].keys()
        self.is_exact = (schema.version, schema.oldest) == (own.schema.version, own.schema.oldest) and not (
            self.pending or self.missing or self.defaults or found.changed or alarms_differ
        )

    def _old(self, key: Key) -> Part:
        return self._schema.parts[key[0]][key[1]]

    def _new(self, key: Key) -> Part:
        return self._own.schema.parts[key[0]][key[1]]

    def _is_declared(self, key: Key) -> bool:
        """Whether this release has raised `oldest` beyond a part. A raise counts once, so a later typo is refused."""
        return self._own.schema.oldest > max(self._schema.oldest, self._old(key).since)

    def _can_rename(self, key: Key) -> bool:
        """Whether `Was` applies to a part. The alternatives of an enum, a `Literal` or a union are stored by name."""
        return not key[0].startswith("(") and (self._old(key).type[:1].isalpha() or self._old(key).type[:1] == "{")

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
                yield f"{label(key)} is missing in only some of the places that had it; remove it everywhere at once"
            elif key in self._unused:
                continue
            elif not self._is_declared(key) and (edited := self._edited_alternative(key)):
                yield (
                    f"{name} in the union {owner} is now {edited}, but an alternative is stored by name; "
                    "keep the old one, and add the new one beside it"
                )
            elif not self._is_declared(key):
                was = f'@command(was="{name}")' if owner == COMMANDS else f'Annotated[..., Was("{name}")]'
                rename = f", declare a new name with {was}" if self._can_rename(key) else ""
                yield f"{label(key)} is missing; put it back{rename}, or to remove it, {_OLDEST}"
            elif self._old(key).default is None:
                yield f"{label(key)} is required, so it cannot be removed; give it a default in one release first"

    def _changes(self) -> Iterator[str]:
        for old, new in self._found.changed:
            was, now = self._old(old), self._new(new)
            if old in self._unused:
                continue
            if was.type == now.type:
                yield f"{label(new)} came with version {was.since}, not {now.since}; restore its mark"
            elif new[1] != RESULT:
                yield f"{label(new)} was {was.text} and is now {now.text}; keep its type, and add a new one beside it"
            elif self._own.schema.version <= self._schema.version:
                yield f"{label(new)} was {was.text} and is now {now.text}; that changes behaviour, so raise version"
        for old, new in self._found.defaults:
            was, now = self._old(old), self._new(new)
            computed = {VARYING} if old[0] == FIELDS else {VARYING, OPTIONAL}  # no entry relies on such a default
            if now.default is not None and computed & {was.default, now.default}:
                continue
            if was.default is not None and old not in self._unused and not self._is_declared(old):
                yield (
                    f"the default of {label(new)} was {_shown(was.default)} and is now {_shown(now.default)}; "
                    f"restore it, or to change it, {_OLDEST}"
                )

    def _additions(self) -> Iterator[str]:
        kept = {new for _, new in self.same}
        for key in sorted(self.pending):
            if key in kept:
                yield f"{label(key)} is new in only some of the places that use {key[0]}; add it everywhere first"
            elif self._new(key).default is None:
                yield f"{label(key)} is new, so it needs a default"
            elif self._new(key).default == VARYING:
                yield f"{label(key)} is new, so its default must be the same on every member, such as None"

    def affected_commands(self) -> list[str]:
        """Return the commands whose calls may need something that is not in force."""
        optional = {key for key, default in self.defaults.items() if default is None}
        roots = {root for key in self.pending | optional for root in self._own.schema.roots(key)}
        return sorted(name for owner, name in roots if owner != FIELDS)


def _shown(default: bytes | None) -> str:
    if default is None or default in (OPTIONAL, VARYING):
        return "absent" if default is None else "empty or computed"
    return repr(next(unpacker([default]), None))[:100]
