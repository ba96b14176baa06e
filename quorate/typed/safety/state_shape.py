"""The shape of the state, which follows the code in force, and how a class fits it (ADR 0027, "Two schemas").

When the code in force lacks a field that the state has, the field is *set aside*: it stays in the shape, and every
replica carries its data along, so that a rollback can bring it back. That lasts until a release has the field again, or
all replicas name it in `drops`.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import count
from typing import Any, NamedTuple

from .. import records
from ..carried import Carried
from ..encoding import VALUE_2, Misfit
from ..packing import pack_state, unpack_state, unpacker
from ..runs import paced
from ..specification import Specification
from ..tables import UNSET
from .parts import COLLECTIONS, UNKNOWN, empty_of, type_of
from .schema import FIELDS, OPTIONAL, VARYING, Difference, Key, Part, Restriction, Schema, difference

_RECORDS = ("{}", "model {}")


def state_difference(earlier: Schema, later: Schema) -> Difference:
    """Compare what two schemas store. `Since` marks do not matter to that."""
    return difference(earlier.of_state(), later.of_state(), sys.maxsize, relates=True)


class StateShape(NamedTuple):
    """What snapshots hold. It is replicated, so nothing here depends on a replica's own class.

    Attributes:
        schema: that of the code in force, plus the fields that are set aside.
        aside: those fields.
        users: for each of the machine's fields, the methods of the code in force that refer to it.
        defaults: the `Extraction.stored_defaults` of the code in force.
    """

    schema: Schema
    aside: frozenset[Key] = frozenset()
    users: Mapping[str, list[str]] = {}
    defaults: Mapping[str, Mapping[str, bytes]] = {}

    @classmethod
    def of(cls, plain: Any) -> StateShape:
        """Rebuild a shape from `plain`."""
        schema, aside, _, users, defaults = plain
        return cls(Schema.of(schema), frozenset(map(tuple, aside)), users, defaults)

    def plain(self) -> list[Any]:
        """Return the shape as msgpack types. The third item lists the fields that a member of 0.4.0 must keep."""
        aside = sorted(map(list, self.aside))
        return [self.schema.plain(), aside, aside, self.users, self.defaults]

    def with_code(self, users: Any, defaults: Any) -> StateShape:
        """Return the shape with the `users` and `defaults` from the next code's offer.

        They are validated here, so that a malformed offer raises at the same entry on every replica.
        """
        for of_owner in defaults.values():
            for packed in of_owner.values():
                unpack_state(packed)
        users = {field: list(map(str, methods)) for field, methods in sorted(users.items())}
        return self._replace(users=users, defaults=defaults)

    @property
    def live(self) -> Schema:
        """The schema of the code in force."""
        return self.schema.without(self.aside)

    def adopted(self, shared: Schema) -> set[Key]:
        """Return the parts that all replicas have had, given the schema that they share."""
        return {key for _, key in state_difference(shared, self.schema).same}

    def may_roll_back_to(self, own: Schema) -> bool:
        """Whether a class may be that of an earlier release: it stores no field that this shape lacks."""
        found = state_difference(self.schema, own)
        return not (found.changed or any(map(own.is_field, found.added)))

    def without(self, keys: Iterable[Key]) -> StateShape:
        """Return the shape after the data of some fields is discarded."""
        gone = set(keys)
        return self._replace(schema=self.schema.without(gone), aside=self.aside - gone)

    def switched(self, offer: Schema) -> StateShape:
        """Return the shape under the next code, without its `users` and `defaults`."""
        found = state_difference(self.schema, offer)
        parts = {owner: dict(own) for owner, own in offer.parts.items()}
        labels: dict[str, str] = {}

        def copied(part: Part) -> Part:
            for owner in part.owners:
                if owner not in labels:
                    names = (f"{owner.partition('#')[0]}#{number}" for number in count(2))
                    label = labels[owner] = next(name for name in names if name not in parts)
                    parts[label] = {}  # reserves the label
                    parts[label] = {name: copied(each) for name, each in self.schema.parts[owner].items()}
            return part._replace(owners=[labels[owner] for owner in part.owners])

        aside = set()
        for key in sorted(filter(self.schema.is_field, found.missing)):
            for owner, name in found.counterparts(key):
                parts[owner][name] = copied(self.schema.part(key))
                aside.add((owner, name))
        return StateShape(offer._replace(parts=parts), frozenset(aside))


class StateFit:
    """How a class fits the shape of the state.

    Args:
        reads_any: whether to try reading a field whose type has changed to an unrelated one.

    Attributes:
        lacked: the parts of the code in force that the class lacks, or has with fewer values.
        has_extra: whether the class can store something that the code in force cannot.
        restriction: makes the class read and write snapshots as the code in force does.
        of_results: likewise for the results of commands.
        whole: the comparison with all that is stored, including what is set aside.
    """

    def __init__(self, shape: StateShape, own: Schema, reads_any: bool = False) -> None:
        self._schema = shape.schema
        self._own = own
        self._found = found = state_difference(shape.live, own)
        self.whole = state_difference(shape.schema, own)
        self.lacked = found.lacked()
        self.has_extra = bool(found.added or found.changed or any(each.widens for each in found.retyped.values()))
        changed = [] if reads_any else found.changed
        unread = filter(shape.schema.is_field, found.missing | shape.aside | {old for old, _ in changed})
        self._carried = [(key, place) for key in unread for place in found.counterparts(key)]
        shown = frozenset(new for old, new in self.whole.same if old in shape.aside)
        # Records that are created while a required field is set aside have no value for it.
        self._stand_ins = _empties({key: own.part(key) for key in shown})
        live = {new for _, new in found.same}
        types_aside = {key: each for key, each in self.whole.earlier_types().items() if key not in live}
        self.restriction = Restriction(
            pending=frozenset(found.only_added() | {new for _, new in changed}),
            defaults=self._stand_ins.union((new, shape.schema.part(old).default) for old, new in found.defaults),
            types=frozenset((types_aside | found.earlier_types()).items()),
            carried=frozenset(place for _, place in self._carried),
            shown=shown,
            blanks=frozenset(_blanks(shape, self._carried)),
        )
        self.of_results = Restriction(frozenset(difference(shape.live, own, sys.maxsize, relates=True).only_added()))

    def reading(self, before: StateFit) -> Restriction:
        """Return the restriction with which to read a state that was written under an earlier shape."""
        types = before.whole.earlier_types() | dict(before.restriction.types)
        defaults = dict(before._stand_ins) | {key: each for key, each in self.restriction.defaults if each is not None}
        return self.restriction._replace(types=frozenset(types.items()), defaults=frozenset(defaults.items()))

    def filled(self, carried: Carried) -> set[Key]:
        """Return the carried fields that hold anything but their initial value."""
        return {key for key, place in self._carried if self._holds_data(key, place, carried)}

    def _holds_data(self, key: Key, place: Key, carried: Carried) -> bool:
        values: Collection[Any] = carried.values.get(place, ())
        if key[0] == FIELDS and key[1] in carried.fields:
            parts = carried.fields[key[1]]
            stored = type_of(self._schema.part(key))
            is_split = stored.head in COLLECTIONS and not stored.is_nullable
            values = [parts] if is_split or type(parts) is not list else parts
        initial = _initial(self._schema, key)
        return any(_without_unset(value) != initial for value in paced(values))

    def other_initials(self) -> dict[str, Any]:
        """Return the encoded initial value of each of the machine's fields that may start otherwise in this class."""
        edited = [new for _, new in (*self._found.defaults, *self._found.retyped)]
        roots = {root for key in edited for root in self._own.roots(key)}
        initials = {old[1]: _initial(self._schema, old) for old, new in self._found.same if new in roots}
        return {name: plain for name, plain in initials.items() if plain is not UNKNOWN}

    def initials(self, own: Specification, names: Iterable[str]) -> dict[str, Any]:
        """Return the values with which the code in force starts some of the machine's fields, by attribute."""
        stored = own.restricted(self.restriction)
        others = self.other_initials()
        values = {}
        for name in stored.fields.keys() & names:
            field = own.fields[name]
            values[field.attribute] = records.initial(field)
            if name in others:
                with suppress(Misfit):  # the class lacks that value, so it cannot hold this state anyway
                    values[field.attribute] = stored.fields[name].kind.read(others[name], VALUE_2)
        return values


def _empties(fields: Mapping[Key, Part]) -> frozenset[tuple[Key, bytes]]:
    """Return the packed empty value of each required field that has one."""
    empties = {key: empty_of(part) for key, part in fields.items() if part.default is None}
    return frozenset((key, pack_state(each)) for key, each in empties.items() if each is not UNKNOWN)


def _blanks(shape: StateShape, carried: Iterable[tuple[Key, Key]]) -> Iterator[tuple[Key, bytes, int]]:
    """Yield the items of `Restriction.blanks`: the values that new records get for the fields that this class lacks.

    A field with a default cannot simply be left out. A class that has the field would fill the default in, so the two
    replicas would hold different data if the field were later set aside.
    """
    for key, place in carried:
        if key in shape.aside:
            continue
        owner, name = key
        part = shape.schema.part(key)
        if name in shape.defaults.get(owner, ()):
            yield place, shape.defaults[owner][name], part.since
        elif part.default is None and (empty := empty_of(part)) is not UNKNOWN:
            yield place, pack_state(empty), part.since


def _initial(schema: Schema, key: Key) -> Any:
    """Return the encoded value that a field starts with, or `UNKNOWN`."""
    part = schema.part(key)
    stored = type_of(part)
    if part.default and part.default != VARYING:
        plain = next(unpacker([part.default]))
    elif part.default != OPTIONAL or key[0] != FIELDS:
        return UNKNOWN
    elif stored.is_nullable:
        return None
    elif stored.head == "union {}":  # only `Sequence` and `Mapping` have an empty value
        return ["list" if "list" in schema.parts[stored.owner] else "dict", []]
    else:
        plain = {} if stored.head in (*_RECORDS, "dict {}") else empty_of(part)
    if stored.head not in _RECORDS or type(plain) is not dict:
        return plain
    omitted = {name: _initial(schema, (stored.owner, name)) for name in schema.parts[stored.owner] if name not in plain}
    return {name: each for name, each in omitted.items() if each is not UNKNOWN} | plain


def _without_unset(plain: Any) -> Any:
    is_model = type(plain) is dict and type(plain.get(UNSET)) is list and len(plain) > 1
    return {name: _without_unset(each) for name, each in plain.items() if name != UNSET} if is_model else plain
