"""Introspection of a machine class."""

from __future__ import annotations

import binascii
from collections.abc import Iterable
from contextlib import suppress
from functools import cache, cached_property, lru_cache, partial
from typing import Any, ClassVar, Final, get_origin

from quorate.actors.arguments import signature_of
from quorate.raft.features import FEATURE_LEVEL

from .annotations import Kinds, annotations_of, check_constants, check_unique
from .containers import Mapping
from .declarations import mark_of
from .defaultdicts import DefaultDicts
from .description import description_of
from .encoding import VALUE_2, Misfit
from .errors import InvalidMachine
from .failures import UnknownCommandLog
from .kinds import Kind, reachable
from .packing import unpack_state, unpacker
from .records import Blank, Field, Named, Record
from .requests import Declared, Requests
from .safety.bytecode import ANYTHING, alarm_methods, names_by_method
from .safety.schema import ALARM, COMMANDS, FIELDS, OPTIONAL, VARYING, Extraction, Key, Restriction
from .safety.widening import adapted
from .snapshots import ALARMS
from .type_names import written

_ALARMS = list[tuple[int, str, tuple[None | bool | int | float | str | bytes, ...]]]  # due time, method, args
_WITHOUT_FIELDS = frozenset(("quorate.typed.machine", "builtins", "abc", "typing"))


class Specification:
    """The fields, commands and queries of a machine class.

    Args:
        reserved: names that fields and commands may not have.
        settings: names that are not fields, even if annotated.
        annotations: those of the class, if they are known.

    Raises:
        InvalidMachine: the class is not a valid machine.

    Attributes:
        alarms: the extra snapshot field that stores pending alarms.
        records: the kinds of the record classes that the state may hold.
        has_composite_keys: whether dict keys in the state may be non-scalar.
        has_links: whether one of the records is mutable and recursive.
        carried: the machine's fields whose data passes through snapshots unread.
        shown: those of them that the class has.
        calls: commands and queries, by name.
        commands, queries: the request parsers.
        unknown_commands: logs received commands that the class does not know.
    """

    def __init__(
        self, cls: type, version: int, reserved: frozenset[str], settings: frozenset[str], annotations: Any = None
    ) -> None:
        self.machine: Any = cls
        if annotations is None:
            annotations = _annotations(cls)
            check_constants(cls, annotations)
        self._arguments = version, reserved, settings, annotations
        self._views: dict[object, Specification] = {}
        self.carried: list[str] = []
        self.shown: dict[str, Field] = {}
        self.alarm_kinds: dict[tuple[str, int], list[Kind]] = {}
        self.calls: dict[str, Declared] = {}
        self.unknown_commands = UnknownCommandLog(cls.__name__)
        self.kinds = kinds = Kinds()
        self.alarms = Field(ALARMS, kinds.of(_ALARMS), list)
        fields = []
        for name, annotation in annotations.items():
            if name in settings or ClassVar in (annotation, get_origin(annotation)):
                continue
            _check_name(cls, name, reserved)
            fields.append(kinds.field(cls.__name__, name, annotation, None))
        for name in dir(cls):
            mark = mark_of(cls, name)
            if mark is not None:
                _check_name(cls, name, reserved)
                if name.startswith("_"):
                    raise InvalidMachine(
                        f"{cls.__name__}.{name}: clients cannot call a method whose name begins with _"
                    )
                self.calls[name] = Declared(cls, getattr(cls, name), mark, kinds)
        kinds.finish()
        self.fields = {field.name: _with_default(cls, field, annotations[field.attribute]) for field in fields}
        self.attributes = {field.attribute: self.fields[field.name] for field in fields}
        check_unique(cls.__name__, [field.name for field in fields])
        check_unique(cls.__name__, [each.stored_name for each in self.calls.values()])
        self.defaultdicts = DefaultDicts(fields)
        self._index()
        declared = self.calls.values()
        for each in declared:
            each.check_defaults()
        latest = max(
            [kinds.latest]
            + [since for each in declared for since in (each.mark.since, *[one.since for one in each.parameters])]
        )
        if latest > version:
            raise InvalidMachine(
                f"{cls.__name__} uses since={latest} or Since({latest}) but declares version {version}; write "
                f"version = {latest}"
            )

    def _index(self) -> None:
        kinds = list(reachable(field.kind for field in self.fields.values()))
        self.records = {kind.classes[0]: kind for kind in kinds if isinstance(kind, Record)}
        self.has_composite_keys = any(not kind.inner[0].is_immutable for kind in kinds if isinstance(kind, Mapping))
        self.has_links = any(kind.is_linked for kind in self.records.values())
        self.commands = Requests((each for each in self.calls.values() if each.mark.is_command), are_commands=True)
        self.queries = Requests((each for each in self.calls.values() if not each.mark.is_command), are_commands=False)

    @cached_property
    def extraction(self) -> Extraction:
        """The class's schema."""
        return self._extract()

    def _extract(self) -> Extraction:
        return Extraction(self.machine, self.fields.values(), self.commands.declared.values(), self.alarm_arguments)

    @lru_cache(maxsize=16)  # noqa: B019
    def description(self, version: int) -> bytes:
        return description_of(self.machine, self.calls.values(), version)

    @cached_property
    def field_users(self) -> dict[str, list[str]]:
        """For each field, the commands and other methods that may refer to it."""
        methods = {
            self.stored_name(name): names
            for name, names in names_by_method(self.machine).items()
            if name not in self.calls or self.calls[name].mark.is_command
        }
        attributes = {name: field.attribute for name, field in self.fields.items()}
        attributes |= {name: method for name, (method, _) in self.alarm_arguments.items()}
        return {
            name: sorted(method for method, names in methods.items() if names & {attribute, ANYTHING})
            for name, attribute in attributes.items()
        }

    def stored_name(self, method: str) -> str:
        """Return the name that the log and snapshots use for a method."""
        return self.calls[method].stored_name if method in self.calls else method

    @cached_property
    def alarm_arguments(self) -> dict[str, tuple[str, Kind]]:
        """The method and kind of each alarm argument that can hold a record, by its name in the schema."""
        found = {}
        for method in alarm_methods(self.machine):
            with suppress(InvalidMachine, AttributeError, TypeError):  # plain arguments need no usable annotation
                for at, annotation in enumerate(self._parameters(method), 1):
                    trial = Kinds()  # a failure must leave no incomplete kind behind
                    if _records_in([trial.of(annotation)]):
                        trial.finish()
                        found[f"{ALARM}{self.stored_name(method)}, argument {at}"] = method, self.kinds.of(annotation)
                        self.kinds.finish()
        return found

    def kinds_of_alarm(self, method: str, count: int) -> list[Kind]:
        """Return the kinds of a method's first arguments."""
        if (key := (self.stored_name(method), count)) in self.alarm_kinds:
            return self.alarm_kinds[key]
        kinds = [self.kinds.of(each) for each in [*self._parameters(method), *[Any] * count][:count]]
        self.kinds.finish()
        return self.alarm_kinds.setdefault(key, kinds)

    @cache  # noqa: B019
    def check_records(self, method: str, count: int) -> None:
        """Raise `TypeError` if the schema lacks a record in a method's first arguments."""
        if _records_in(self.kinds_of_alarm(method, count)).difference(*self.extraction.kinds.values()):
            raise TypeError(
                f"the schema lacks a class that the alarm {method} takes; set it in a method of the machine, as "
                f"self.alarm(…, self.{method}, …)"
            )

    @cache  # noqa: B019
    def check_types(self, method: str, count: int, level: int) -> None:
        """Raise `InvalidMachine` unless releases of a feature level can resolve a method's first parameters."""
        for annotation in self._parameters(method)[:count]:
            Kinds(level).of(annotation)

    @cache  # noqa: B019
    def signature(self, method: str, level: int = FEATURE_LEVEL) -> dict[str, tuple[str, Kind]]:
        """Return the canonical type and the kind of a method's named parameters. `Any` replaces an unusable type."""
        found, extraction = {}, self._extract()  # a copy, because `part` adds to it
        for at, each in enumerate(list(signature_of(getattr(self.machine, method)).parameters.values())[1:]):
            if each.kind >= each.VAR_POSITIONAL:
                break
            try:
                kind = (kinds := Kinds(level)).of(self._parameters(method)[at])
                kinds.finish()
            except InvalidMachine, AttributeError, SyntaxError, TypeError:
                kind = Kinds().of(Any)
            found[each.name] = extraction.part(kind).type.removesuffix(" | None"), kind
        return found

    def _parameters(self, method: str) -> list[Any]:
        function = getattr(self.machine, method)
        annotations = annotations_of(function, function.__module__)
        return [annotations.get(each, Any) for each in signature_of(function).parameters][1:]

    @cache  # noqa: B019 (classes live as long as the process)
    def check_call(self, method: str, count: int) -> None:
        """Raise `TypeError` unless a method takes this many positional arguments."""
        try:
            signature_of(getattr(self.machine, method), follow_wrapped=False).bind(None, *range(count))
        except TypeError as error:
            raise TypeError(f"the alarm {method} does not match its method: {error}") from None

    def restricted(self, restriction: Restriction) -> Specification:
        """Return a view of the class that acts like another release, as `restriction` describes. Views are cached."""
        if not any(restriction):
            return self
        if restriction not in self._views:
            view = Specification(self.machine, *self._arguments)
            view._restrict(restriction)
            self._views[restriction] = view
        return self._views[restriction]

    def _restrict(self, restriction: Restriction) -> None:
        defaults = dict(restriction.defaults)
        types = dict(restriction.types)

        def pending(owner: str) -> set[str]:
            return {name for each, name in restriction.pending if each == owner}

        def carried(owner: str) -> list[str]:
            return sorted(name for each, name in restriction.carried if each == owner)

        def blanks(owner: str) -> list[Blank]:
            found = sorted(restriction.blanks)
            return [Blank(name, unpack_state(packed), since) for (each, name), packed, since in found if each == owner]

        def shown(owner: str, fields: Iterable[Field]) -> dict[str, Field]:
            return {each.name: retyped(owner, each) for each in fields if (owner, each.name) in restriction.shown}

        def retyped(owner: str, field: Field) -> Field:
            if (in_force := types.get((owner, field.name))) is None:
                return field
            kind = adapted(field.kind, in_force, narrows=restriction.narrows, is_root=owner == FIELDS)
            return field._replace(kind=kind)

        for owner, kinds in self.extraction.kinds.items():
            for kind in dict.fromkeys(kinds):
                if isinstance(kind, Named):
                    kind.owner = owner
                    kind.carried = carried(owner)
                    kind.shown = shown(owner, kind.all_fields)
                    kind.blanks = blanks(owner)
                    kind.ignored = {name: default for (each, name), default in restriction.ignored if each == owner}
                    kind.all_fields = [_as_in_force(retyped(owner, each), defaults, owner) for each in kind.all_fields]
                kind.restrict(pending(owner))
        for declared in self.commands.declared.values():
            owner = f"{declared.stored_name}()"
            declared.pending = pending(owner)
            for at, each in enumerate(declared.parameters):
                field = retyped(owner, Field(each.name, each.kind, partial(getattr, each, "default")))
                parameter = each._replace(kind=field.kind)
                if defaults.get((owner, each.name), VARYING) not in (OPTIONAL, VARYING):
                    default = _as_in_force(field, defaults, owner).default
                    parameter = parameter._replace(is_required=default is None, default=default and default())
                declared.parameters[at] = parameter
        self.carried = carried(FIELDS)
        self.shown = shown(FIELDS, self.fields.values())
        self.fields = {name: retyped(FIELDS, each) for name, each in self.fields.items() if name not in pending(FIELDS)}
        self.calls = {name: each for name, each in self.calls.items() if each.stored_name not in pending(COMMANDS)}
        self.kinds.finish()
        self._index()

    def since(self, version: int) -> dict[str, int]:
        """Map each field of `version` to the version that added it, omitting fields from version 1."""
        return {name: since for name, since in self._names(version) if since > 1}

    def layout(self, version: int) -> int:
        """Return a checksum of this version's field names."""
        return binascii.crc32(" ".join(sorted({name for name, _ in self._names(version)})).encode())

    def _names(self, version: int) -> list[tuple[str, int]]:
        """Return each field's name and first version, sorted. Record fields begin with a dot."""
        own = [field for field in self.fields.values() if field.since <= version]
        inside = [kind for kind in reachable((field.kind for field in own), version) if isinstance(kind, Named)]
        names = [(f".{field.name}", field.since) for kind in inside for field in kind.fields if field.since <= version]
        return sorted(names + [(field.name, field.since) for field in own])


def _records_in(kinds: list[Kind]) -> set[Kind]:
    return {kind for kind in reachable(kinds) if isinstance(kind, Named)}


def _as_in_force(field: Field, defaults: dict[Key, bytes | None], owner: str) -> Field:
    if (owner, field.name) not in defaults:
        return field
    packed = defaults[owner, field.name]
    if packed in (OPTIONAL, VARYING):  # a factory, whose value requests must carry
        return field._replace(is_optional=False)
    if packed is None:
        return field._replace(default=None)

    def default() -> Any:
        try:
            return field.kind.read(next(unpacker([packed])), VALUE_2)
        except Misfit:  # such as an enum member that this class has dropped
            if field.default is None:
                raise
            return field.default()

    return field._replace(default=default, is_optional=True)


def _annotations(cls: type) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for base in reversed(cls.__mro__):
        if base.__module__ not in _WITHOUT_FIELDS:
            found |= annotations_of(base, base.__module__)
    # Treat a `Final` constant as unannotated: it must not be mutable either.
    return {
        name: annotation
        for name, annotation in found.items()
        if Final not in (annotation, get_origin(annotation)) or not hasattr(cls, name)
    }


def _check_name(cls: type, name: str, reserved: frozenset[str]) -> None:
    if name in reserved:
        raise InvalidMachine(f"{cls.__name__}.{name}: this name is reserved by Machine; choose another one")


def _with_default(cls: type, field: Field, annotation: Any) -> Field:
    """Return the field with its default: the class attribute, or else its type's empty value."""
    if hasattr(cls, field.attribute):
        default = getattr(cls, field.attribute)
        try:
            field.kind.encode(default, VALUE_2)
        except Misfit as misfit:
            raise InvalidMachine(f"{cls.__name__}: {misfit.describe(field.name)}") from None
        return field._replace(default=partial(field.kind.copy, default))
    if field.kind.empty is None:
        raise InvalidMachine(
            f"{cls.__name__}.{field.name}: {written(annotation)} has no empty value; give the field a default, "
            "or allow None"
        )
    return field._replace(default=field.kind.empty)
