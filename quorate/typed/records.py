"""Kinds for dataclasses, named tuples, pydantic models and typed dicts.

Each instance is encoded as a dict of its fields, so that later versions may add, drop and reorder fields.
"""

from __future__ import annotations

import gc
from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import MISSING, is_dataclass
from functools import cached_property, partial
from inspect import getattr_static, isdatadescriptor, isfunction, ismemberdescriptor
from itertools import repeat
from operator import attrgetter
from typing import Any, NamedTuple

from . import tables
from .encoding import Encoding, Misfit, Unacceptable
from .kinds import Composite, Kind, at_path, column_at, each
from .packing import pack_state
from .runs import Column
from .tables import ABSENT, UNSET, Table, Written, are_all
from .transactions.barriers import getter
from .transactions.classes import class_of

MAX_SEEN = 256  # cached combinations of valid field types
MIN_BULK = 24  # fewer records are faster one by one

_new = object.__new__
_set = object.__setattr__  # works for frozen classes, too


class Field(NamedTuple):
    """A field of a record or of a machine.

    Attributes:
        default: the default factory, or None.
        since: the version that added the field. The field may be omitted while it equals its default.
        is_marked_directly: whether `Since` is outermost in the field's annotation; encoding 1 ignores a nested `Since`.
        is_optional: whether a request may omit the field. A default factory such as `uuid4` would give each member a
            different value.
        attribute: the field's name in Python; `name` is the one under which it is stored.
    """

    name: str
    kind: Kind
    default: Callable[[], Any] | None
    since: int = 1
    is_marked_directly: bool = True
    is_optional: bool = True
    attribute: str = ""

    def since_in(self, encoding: Encoding) -> int:
        """Return the machine version that added the field, according to the given serialization format."""
        return self.since if self.is_marked_directly or not encoding.is_first else 1

    def may_be_omitted(self, encoding: Encoding) -> bool:
        """Whether to omit the field while it equals its default, to match the output of older machine versions."""
        if encoding.version:
            return self.since > encoding.version
        return self.since_in(encoding) > 1


class Blank(NamedTuple):
    """What a new record stores in a field that its class lacks, from the version that added the field on."""

    name: str
    plain: Any
    since: int


class _Layout:
    """One ordering of a record's fields."""

    def __init__(self, fields: Sequence[Field]) -> None:
        self.fields = fields
        self.names = tuple(field.name for field in fields)
        self.values = getter([field.attribute for field in fields])
        self.changing = [(at, field.kind) for at, field in enumerate(fields) if not field.kind.is_immutable]
        self.converted = [(field.name, field.kind) for field in fields if not field.kind.types]
        self.seen: set[tuple[type, ...]] = set()  # combinations of types already validated

    def check(self, types: tuple[type, ...], taken: Sequence[Any], encoding: Encoding) -> Sequence[Any]:
        """Check the fields of plain types. Return all values, with instances of subclasses converted."""
        checked = []
        for field, value in zip(self.fields, taken, strict=True):
            try:
                checked.append(field.kind.write(value, encoding) if field.kind.types else value)
            except Misfit as misfit:
                raise misfit.within(f".{field.name}") from None
        if len(self.seen) < MAX_SEEN and types == tuple(map(type, checked)):
            self.seen.add(types)
        return checked


class Named(Composite):
    """Base class of the serializers for values with named fields.

    `define` is separate from the constructor because a field may refer to this kind.

    Attributes:
        is_mutable: whether object identity matters, so that sharing must be preserved.
        is_recursive: whether values may contain other values of this kind.
        carried: the fields whose data passes through snapshots unread; see `carried.py`.
        shown, blanks: see `Restriction`.
        owner: the kind's name in the schema, if it has such fields.
    """

    is_versioned = True  # assumed until `define` is called
    is_recursive = False
    owner = ""

    def __init__(self, cls: type, empty: Callable[[], Any] | None, is_mutable: bool) -> None:
        super().__init__(cls.__name__, empty)
        self.classes = (cls,)
        self.is_mutable = is_mutable
        self.fields: Sequence[Field] = ()
        self.all_fields: Sequence[Field] = ()  # also those that are not in force
        self.carried: Sequence[str] = ()
        self.shown: dict[str, Field] = {}
        self.blanks: Sequence[Blank] = ()
        self.ignored: dict[str, bytes | None] = {}  # the fields in force that the class lacks, with their defaults

    def restrict(self, pending: Collection[str]) -> None:
        """Act like a class without the fields that are not in force, but give them their defaults."""
        self.pending = pending
        self.define(self.all_fields)

    def define(self, fields: Sequence[Field]) -> None:
        self.all_fields = fields
        self._required = {field.name for field in fields if field.default is None}
        self.fields = fields = [field for field in fields if field.name not in self.pending]
        self.inner = tuple(field.kind for field in fields)
        self._by_name = {field.name: field for field in fields}
        self._versioned_fields = [field for field in fields if field.since > 1]
        self._nested = [field for field in fields if field.kind.is_versioned]
        self.is_versioned = bool(self._versioned_fields or self._nested)

    def needs(self, plain: Any, encoding: Encoding) -> int:
        own = [field.since_in(encoding) for field in self._versioned_fields if field.name in plain]
        return max(
            [1, *own, *[field.kind.needs(plain[field.name], encoding) for field in self._nested if field.name in plain]]
        )

    def inner_at(self, version: int | None) -> Iterable[Kind]:
        return [field.kind for field in self.fields if version is None or field.since <= version]

    def _inside(self, value: Any, encoding: Encoding) -> Encoding:
        """Count two nesting levels, because a record uses twice as much stack as a list."""
        return encoding.inside(value).inside(value)

    def _keep(self, value: Any, plain: dict[str, Any], encoding: Encoding) -> None:
        if self.carried and encoding.carried is not None:
            encoding.carried.keep(value, self.owner, self.carried, plain)

    def _kept(self, value: Any, encoding: Encoding) -> dict[str, Any]:
        if encoding.carried is None:
            return {}
        return self._with_blanks(encoding.carried.of(value, encoding), encoding.version)

    def _with_blanks(self, kept: dict[str, Any], version: int) -> dict[str, Any]:
        return {name: plain for name, plain, since in self.blanks if since <= version} | kept

    def _can_take_together(self, values: Sequence[Any], encoding: Encoding) -> bool:
        return (
            bool(self.fields)
            and not (self.is_recursive or self.carried)
            and super()._can_take_together(values, encoding)
        )

    def read_column(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        table = tables.of_records(plain)
        return super().read_column(plain, encoding) if table is None else self.read_table(table, encoding)

    def read_table(self, table: Table, encoding: Encoding) -> list[Any]:
        if self.is_recursive or self.carried or not self._matches(table):
            return [self.read(plain, encoding) for plain in table]
        columns = {
            name: at_path(f".{name}", self._by_name[name].kind.read_column, column, encoding)
            for name, column in table.columns.items()
        }
        return self._build(Table(columns, table.unset))

    def _matches(self, table: Table) -> bool:
        """Whether a table has every required field, and only fields in force."""
        return not table.unset and self._required <= table.columns.keys() <= self._by_name.keys()

    def _build(self, table: Table) -> list[Any]:
        """Return the values, given their decoded fields."""
        raise NotImplementedError

    def _read_shown(self, plain: dict[str, Any], encoding: Encoding) -> dict[str, Any]:
        """Decode the set-aside fields that this class has, for its queries.

        A value that the class cannot read is skipped, so that the restore succeeds. `Replica.objection` reports it
        before the class can take over.
        """
        values = {}
        for name, field in self.shown.items():
            if name in plain:
                with suppress(Misfit):
                    values[name] = field.kind.read(plain[name], encoding)
        return values

    def _check_unknown(self, plain: dict[str, Any], missing: Sequence[Field], encoding: Encoding) -> None:
        unknown = plain.keys() - self._by_name.keys()
        if encoding.is_request and any(self.ignored.get(name) != pack_state(plain[name]) for name in unknown):
            raise Misfit(self.text, plain)
        if encoding.removed is not None:
            for name in sorted(unknown - {*self.pending, *self.ignored}):  # the schema accounts for those
                encoding.removed.check(f".{name}", plain[name], {field.name: field.since for field in missing})


class Record(Named):
    """The serializer for a dataclass. Restoring sets each field directly, bypassing `__init__`, for an exact copy.

    Attributes:
        has_accessors: whether properties, other descriptors or `__getattribute__` keep the fields in the instance's
            dict, perhaps under other names.
    """

    def define(self, fields: Sequence[Field]) -> None:
        super().define(fields)
        self._class: Any = self.classes[0]
        self.has_accessors = _has_accessors(self._class, [field.attribute for field in fields])
        self._declared = _Layout(self.fields)
        self._sorted = _Layout(sorted(self.fields, key=attrgetter("name")))
        self._readers = [
            (None if field.name in self.pending else field.name, field.attribute, field.kind.types, field)
            for field in fields
        ]
        self._attributes = {field.attribute: field.name for field in fields}
        self._omitted: dict[tuple[object, ...], list[tuple[str, Any]]] = {}

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        if type(value) is not self._class:
            raise Misfit(self.text, value)
        layout = self._sorted if encoding.version else self._declared
        values = layout.values(value)
        if self.carried:
            values = (*values, self._kept(value, encoding))
        if not layout.changing:
            return values
        if self.is_recursive:
            encoding = self._inside(value, encoding)
        taken = list(values)
        for at, kind in layout.changing:
            try:
                taken[at] = kind.take(taken[at], encoding)
            except Misfit as misfit:
                raise misfit.within(f".{layout.names[at]}") from None
        return taken

    def take_all(self, values: Collection[Any], encoding: Encoding) -> list[Any]:
        layout = self._sorted if encoding.version else self._declared
        is_shared = encoding.rows is not None and not encoding.rows.shared.keys().isdisjoint(map(id, values))
        if layout.changing or self.carried or is_shared or not {self._class}.issuperset(map(type, values)):
            return each(self.take, values, encoding)
        return list(map(layout.values, values))

    def write_all(self, taken: list[Any], encoding: Encoding) -> list[Any]:
        if len(taken) >= MIN_BULK and self._is_flat() and are_all(tuple, taken) and not self._may_omit(encoding):
            layout = self._sorted if encoding.version else self._declared
            with suppress(Exception):  # the first wrong record decides the error
                columns = zip(layout.fields, zip(*taken, strict=True), strict=True)
                rows = zip(*[field.kind.write_column(column, encoding) for field, column in columns], strict=True)
                return list(map(dict, map(zip, repeat(layout.names), rows)))
        return each(self.write, taken, encoding)

    def read_all(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        if len(plain) >= MIN_BULK and self._is_flat() and encoding.on_record is None:
            table = tables.of_records(plain)
            if table is not None and table.unset is None and table.columns.keys() == self._by_name.keys():
                with suppress(Exception):  # the first wrong record decides the error
                    return self.read_table(table, encoding)
        return each(self.read, plain, encoding)

    def _is_flat(self) -> bool:
        """Whether the class has exactly the stored fields, and they hold no records or collections."""
        return bool(self.fields) and not (self.carried or self.pending) and all(map(_is_scalar, self.inner))

    def _may_omit(self, encoding: Encoding) -> bool:
        return bool(self._versioned_fields and not encoding.is_complete) or encoding.is_lean

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        if self._can_take_together(values, encoding):
            return self._take_fields(values, encoding)
        return super().take_column(values, encoding)

    def _take_fields(self, values: Sequence[Any], encoding: Encoding) -> Column:
        layout = self._sorted if encoding.version else self._declared
        columns = {
            field.name: column_at(
                f".{field.name}", field.kind, tuple(map(attrgetter(field.attribute), values)), encoding
            )
            for field in layout.fields
        }
        return partial(self._write_fields, columns)

    def _write_fields(self, columns: dict[str, Column], encoding: Encoding) -> Written:
        table = _write_table(columns, encoding)
        if not (defaults := self._defaults(encoding)):
            return table
        written = list(table)
        for name, default in defaults:
            for record in written:
                if record[name] == default:
                    del record[name]
        return written

    def _by_attribute(self, table: Table) -> dict[str, list[Any]]:
        """Return a column for every field. Missing fields get their defaults."""
        return {
            field.attribute: table.columns.get(field.name) or [initial(field) for _ in range(table.count)]
            for field in self.all_fields
        }

    def _build(self, table: Table) -> list[Any]:
        columns = self._by_attribute(table)
        # Instances share their attribute names only if the class has seen them all before many instances exist.
        first = _new(self._class)
        for attribute, column in columns.items():
            _set(first, attribute, column[0])
        values = [first, *map(_new, repeat(self._class, table.count - 1))]
        assign = setattr if self._class.__setattr__ is _set else _set  # the same, but faster
        for attribute, column in columns.items():
            deque(map(assign, values, repeat(attribute), column), maxlen=0)
        return values

    def check_attributes(self, values: Collection[Any]) -> None:
        """Reject instances with attributes other than their fields, which a restore would lose."""
        # Avoid `vars`, which materializes a permanent dict. Without that dict, an instance refers only to its field
        # values and its class.
        count = len(self.all_fields)
        if count > 1 and {count + 1}.issuperset(map(len, map(gc.get_referents, values))):
            return
        if self.has_accessors:
            values = [value for value in values if len(vars(value)) > count]
        names = set().union(*map(getattr, values, repeat("__dict__"), repeat(())))
        for name in sorted(names - self._attributes.keys() - {"__orig_class__"}):
            if self.is_mutable or not isinstance(getattr(self._class, name, None), cached_property):
                raise Unacceptable(f"has a {self.text} with the attribute {name}, which is not a field of it")

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        layout = self._sorted if encoding.version else self._declared
        kept = None
        if self.carried:
            *taken, kept = taken
        types = tuple(map(type, taken))
        if types not in layout.seen:
            taken = layout.check(types, taken, encoding)
        written = dict(zip(layout.names, taken, strict=True))
        for name, kind in layout.converted:
            try:
                written[name] = kind.write(written[name], encoding)
            except Misfit as misfit:
                raise misfit.within(f".{name}") from None
        if self._may_omit(encoding):
            for name, default in self._defaults(encoding):
                if written[name] == default:
                    del written[name]
        return written | kept if kept else written

    def _defaults(self, encoding: Encoding) -> list[tuple[str, Any]]:
        """Return the encoded default of each field that is omitted while it equals its default."""
        style = (
            encoding.max_depth,
            encoding.is_first,
            encoding.is_request,
            encoding.has_zones,
            False,
            encoding.version,
            encoding.is_strict,
            encoding.is_lean,
            encoding.has_unset,
        )
        if style not in self._omitted:
            omitted = self._omitted[style] = []  # set first: a default may be an instance of this class
            for field in self.fields:
                is_lean = encoding.is_lean and (field.is_optional or not encoding.is_request)
                if field.default is not None and (is_lean or (field.since > 1 and field.may_be_omitted(encoding))):
                    with suppress(Exception):  # nothing checks a record's defaults, and a factory may raise
                        omitted.append((field.name, field.kind.encode(field.default(), Encoding(*style))))
        return self._omitted[style]

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        value = _new(self._class)
        self.fill(value, plain, encoding)
        return value

    def fill(self, value: Any, plain: Any, encoding: Encoding) -> None:
        """Set the fields of a blank instance. Missing fields get their defaults."""
        if type(plain) is not dict:
            raise Misfit(self.text, plain)
        if self.is_recursive:
            encoding = self._inside(plain, encoding)
        if encoding.on_record is not None:
            encoding.on_record(self.text, self._by_name.keys(), plain)
        missing: tuple[Field, ...] = ()
        for name, attribute, types, field in self._readers:
            item = plain.get(name, MISSING)
            if type(item) in types:
                _set(value, attribute, item)
            elif item is not MISSING:
                try:
                    _set(value, attribute, field.kind.read(item, encoding))
                except Misfit as misfit:
                    raise misfit.within(f".{name}") from None
            elif field.default is None or (encoding.is_bounded and not field.is_optional and name is not None):
                raise Misfit(f"{self.text} with a value for {name}, which has no default", plain)
            else:
                missing += (field,)
                _set(value, attribute, field.default())
        if len(plain) + len(missing) != len(self._readers):
            self._check_unknown(plain, missing, encoding)
            for name, item in self._read_shown(plain, encoding).items():
                _set(value, self.shown[name].attribute, item)
            if type(value) is not _Draft:
                self._keep(value, plain, encoding)


def _is_scalar(kind: Kind) -> bool:
    """A kind with `pending` alternatives is not, because only its `read` rejects those, and `read_column` does not."""
    return not (isinstance(kind, Composite) or kind.pending) and all(map(_is_scalar, kind.inner))


def _has_accessors(cls: type, names: list[str]) -> bool:
    attributes = [getattr_static(cls, name, None) for name in names]
    if not (is_dataclass(cls) and cls.__dictoffset__) or any(map(ismemberdescriptor, attributes)):
        return False
    return isfunction(cls.__getattribute__) or any(map(isdatadescriptor, attributes))


class _Draft:
    """Collects the fields of an instance that cannot be built one field at a time."""


class Tuples(Record):
    """The serializer for a `NamedTuple` class."""

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        draft = _Draft()
        self.fill(draft, plain, encoding)
        value = tuple.__new__(self._class, vars(draft).values())
        self._keep(value, plain, encoding)
        return value

    def _build(self, table: Table) -> list[Any]:
        rows = zip(*self._by_attribute(table).values(), strict=True)
        return list(map(tuple.__new__, repeat(self._class), rows))


class Models(Record):
    """The serializer for a pydantic model. Validators run when an instance is created, not when it is restored."""

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        """Capture the field values, and the names of the fields that were set explicitly."""
        return super().take_inline(value, encoding), frozenset(value.__pydantic_fields_set__)

    def take_all(self, values: Collection[Any], encoding: Encoding) -> list[Any]:
        return each(self.take, values, encoding)

    def write_all(self, taken: list[Any], encoding: Encoding) -> list[Any]:
        return each(self.write, taken, encoding)

    def check_attributes(self, values: Collection[Any]) -> None:
        """Reject instances with attributes other than their fields."""
        if self.is_mutable and not {len(self.all_fields)}.issuperset(map(len, map(vars, values))):
            raise Unacceptable(f"has a {self.text} with an attribute that is not a field of it")

    def _with_blanks(self, kept: dict[str, Any], version: int) -> dict[str, Any]:
        whole = super()._with_blanks(kept, version)
        whole[UNSET] = [*kept.get(UNSET, ()), *(whole.keys() - kept.keys())]
        return whole

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        written = super().write_inline(taken[0], encoding)
        given: Iterable[str | None] = map(self._attributes.get, taken[1])
        if self.carried:
            given = {*given, *self.carried}.difference(written.pop(UNSET, ()))
        if encoding.has_unset and (unset := sorted(written.keys() - given)):
            written[UNSET] = unset
        return written

    def fill(self, value: Any, plain: Any, encoding: Encoding) -> None:
        """Set the state of a blank instance, as unpickling would."""
        if type(plain) is not dict:
            raise Misfit(self.text, plain)
        draft, given = _Draft(), dict(plain)
        unset = given.pop(UNSET, [])
        if type(unset) is not list or not {str}.issuperset(map(type, unset)):
            raise Misfit(self.text, plain)
        super().fill(draft, given, encoding)
        if self.carried and encoding.carried is not None:
            kept = given | {UNSET: [name for name in unset if name in self.carried]}
            encoding.carried.keep(value, self.owner, [*self.carried, UNSET], kept)
        value.__setstate__(
            {
                "__dict__": dict(vars(draft)),
                "__pydantic_fields_set__": {
                    field.attribute
                    for field in (*self.fields, *self.shown.values())
                    if field.name in given and field.name not in unset
                },
                "__pydantic_extra__": None,
                "__pydantic_private__": None,
            }
        )

    def _take_fields(self, values: Sequence[Any], encoding: Encoding) -> Column:
        given = list(map(tuple, map(attrgetter("__pydantic_fields_set__"), values)))
        distinct: dict[tuple[str, ...], tuple[str, ...]] = {}  # usually a few, so keep only those
        return partial(
            self._write_unset, super()._take_fields(values, encoding), tuple(map(distinct.setdefault, given, given))
        )

    def _write_unset(self, column: Column, given: Sequence[tuple[str, ...]], encoding: Encoding) -> Written:
        written = column(encoding)
        others = {names: sorted(self._by_name.keys() - map(self._attributes.get, names)) for names in set(given)}
        if isinstance(written, Table):
            return Table(written.columns, [others[names] or None for names in given])
        for record, names in zip(written, given, strict=True):
            if unset := [name for name in others[names] if name in record]:
                record[UNSET] = unset
        return written

    def _matches(self, table: Table) -> bool:
        return super()._matches(Table(table.columns))

    def _build(self, table: Table) -> list[Any]:
        unset = [tuple(names or ()) for names in table.unset] if table.unset else [()] * table.count
        present = [self._by_name[name] for name in table.columns]
        given = {names: {field.attribute for field in present if field.name not in names} for names in set(unset)}
        values = list(map(_new, repeat(self._class, table.count)))
        for value, attributes, names in zip(values, Table(self._by_attribute(table)), unset, strict=True):
            value.__setstate__(
                {
                    "__dict__": attributes,
                    "__pydantic_fields_set__": given[names].copy(),
                    "__pydantic_extra__": None,
                    "__pydantic_private__": None,
                }
            )
        return values


class TypedDicts(Named):
    """The serializer for a `TypedDict`. Key order is part of the value; a key with a default may be absent."""

    def define(self, fields: Sequence[Field]) -> None:
        super().define(fields)
        self.classes = (dict,)

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        kept = self._kept(value, encoding) if self.carried else None
        if self.pending and class_of(value) is dict:
            value = {name: item for name, item in value.items() if name not in self.pending}
        if class_of(value) is dict:
            self.check_keys(value)
        return self._converted(value, "take", encoding), kept

    def check_keys(self, value: dict[str, Any]) -> None:
        """Raise `Misfit` if a dict has an unknown key, or lacks a required one."""
        if not value.keys() <= self._by_name.keys():
            raise Unacceptable(f"has a key that {self.text} lacks")
        self._check_required(value)

    def _check_required(self, value: dict[str, Any]) -> None:
        if not self._required <= value.keys():
            raise Misfit(f"{self.text} with a value for {min(self._required - value.keys())}", value)

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        items, kept = taken
        written = self._converted(items, "write", encoding)
        if encoding.is_complete and (absent := self._by_name.keys() - written.keys()):
            written[ABSENT] = sorted(absent)
        return written | kept if kept else written

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is dict and encoding.on_record is not None:
            encoding.on_record(self.text, self._by_name.keys(), plain)
        if type(plain) is dict and not plain.keys() <= self._by_name.keys():
            self._check_unknown(plain, (), encoding)
            known = {name: item for name, item in plain.items() if name in self._by_name}
            value = self._converted(known, "read", encoding) | self._read_shown(plain, encoding)
            self._keep(value, plain, encoding)
            return value
        return self._converted(plain, "read", encoding)

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        table = tables.of_records(values) if self._can_take_together(values, encoding) else None
        if table is None or not self._matches(table):
            return super().take_column(values, encoding)
        columns = {
            name: column_at(f".{name}", self._by_name[name].kind, column, encoding)
            for name, column in table.columns.items()
        }
        return partial(_write_table, columns)

    def _build(self, table: Table) -> list[Any]:
        return list(table)

    def _converted(self, value: Any, method: str, encoding: Encoding) -> dict[str, Any]:
        if class_of(value) is not dict:
            raise Misfit(self.text, value)
        self._check_required(value)
        if self.is_recursive:
            encoding = self._inside(value, encoding)
        converted = {}
        for name, item in list(value.items()):  # a `Long` inside it may pause
            try:
                converted[name] = getattr(self._by_name[name].kind, method)(item, encoding)
            except Misfit as misfit:
                raise misfit.within(f".{name}") from None
        return converted


def _write_table(columns: dict[str, Column], encoding: Encoding) -> Table:
    return Table({name: list(column(encoding)) for name, column in columns.items()})


def initial(field: Field) -> Any:
    """Return the default of a field that has one, as every field of a machine does."""
    assert field.default is not None
    return field.default()
