"""Introspection of a machine class."""

from __future__ import annotations

import binascii
from functools import partial
from typing import Any, ClassVar, Final, get_origin

from .annotations import Kinds, annotations_of
from .constants import check_constants
from .containers import Mapping
from .declarations import mark_of
from .defaultdicts import DefaultDicts
from .encoding import VALUE_2, Misfit
from .errors import InvalidMachine
from .kinds import reachable
from .records import Field, Named, Record
from .requests import Declared, Requests
from .snapshots import ALARMS
from .strangers import UnknownCommandLog
from .type_names import written

_ALARMS = list[tuple[int, str, tuple[None | bool | int | float | str | bytes, ...]]]  # due time, method, args
_WITHOUT_FIELDS = frozenset(("quorate.typed.machine", "builtins", "abc", "typing"))


class Specification:
    """The fields, commands and queries of a machine class.

    Args:
        reserved: names that fields and commands may not have.
        settings: names that are not fields, even if annotated.

    Raises:
        InvalidMachine: the class is not a valid machine.

    Attributes:
        alarms: the extra snapshot field that stores pending alarms.
        records: the kinds of the record classes that the state may hold.
        has_composite_keys: whether dict keys in the state may be non-scalar.
        has_links: whether one of the records is mutable and recursive.
        calls: commands and queries, by name.
        commands, queries: the request parsers.
        unknown_commands: logs received commands that the class does not know.
    """

    def __init__(self, cls: type, version: int, reserved: frozenset[str], settings: frozenset[str]) -> None:
        self.calls: dict[str, Declared] = {}
        self.unknown_commands = UnknownCommandLog(cls.__name__)
        kinds = Kinds()
        self.alarms = Field(ALARMS, kinds.of(_ALARMS), list)
        fields = []
        annotations = _annotations(cls)
        check_constants(cls, annotations)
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
        self.fields = {field.name: _with_default(cls, field, annotations[field.name]) for field in fields}
        self.defaultdicts = DefaultDicts(fields)
        records = [kind for kind in reachable(field.kind for field in fields) if isinstance(kind, Record)]
        self.records = {kind.classes[0]: kind for kind in records}
        mappings = [kind for kind in reachable(field.kind for field in fields) if isinstance(kind, Mapping)]
        self.has_composite_keys = any(not kind.inner[0].is_immutable for kind in mappings)
        self.has_links = any(kind.is_linked for kind in records)
        declared = self.calls.values()
        for each in declared:
            each.check_defaults()
        self.commands = Requests((each for each in declared if each.mark.is_command), are_commands=True)
        self.queries = Requests((each for each in declared if not each.mark.is_command), are_commands=False)
        latest = max(
            [kinds.latest]
            + [since for each in declared for since in (each.mark.since, *[one.since for one in each.parameters])]
        )
        if latest > version:
            raise InvalidMachine(
                f"{cls.__name__} uses since={latest} or Since({latest}) but declares version {version}; write "
                f"version = {latest}"
            )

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
    if hasattr(cls, field.name):
        default = getattr(cls, field.name)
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
