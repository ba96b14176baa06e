"""Describes a machine's commands, queries and types as plain data, for callers that do not have its class.

A description covers one version of the machine. Members describe the active version, so they agree during a rolling
upgrade. Each type is a dict, whose "type" is one of:

    None, bool, int, float, str, bytes, Any, datetime, date, time, timedelta, UUID, Decimal
    Path, PurePath, PurePosixPath, and IPv4, IPv6 or IPvAny followed by Address, Interface or Network
    Url        with the `name` of pydantic's class
    int        with `bits` if it is a `Flag`: those of all its members
    choice     an enum or a `Literal`, with its encoded `values`
    list       a collection `of` one type; `is_set` if it has no order
    tuple      `of` a list of types
    dict       with a `key` type, `of` a value type
    optional   None, or a value `of` another type
    union      `of` a dict of types by name; `is_tagged` if encoded values carry that name
    record     refers to one of the description's records by `name`, which allows recursion

A record's field and a call's argument have a `name` and a `type`. They may be omitted unless `is_required`, and may
have an encoded `default`. If they declare bounds, `bounded` repeats the type with `bounds` on the parts that have them.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import Flag
from functools import partial, reduce
from itertools import count
from operator import or_
from typing import Any

from .checks.bounds import Bounds, applicable
from .containers import Items, Mapping, Natural, OneOf, OrNone, Row
from .encoding import REQUEST_2, Misfit
from .kinds import Kind, reachable
from .packing import pack_state
from .records import Field, Models, Named, TypedDicts
from .requests import Declared
from .scalars import Address, Choice, Converted, Member, Plain, Urls
from .type_names import written

DESCRIBE = b"describe"
"""The query that a typed machine answers with its description."""

DESCRIBE_STATE = b"describe state"
"""The query for the types of the machine's fields and alarms, which a snapshot does not record."""

FORMAT = 1

Type = dict[str, Any]


def description_of(machine: Any, declared: Iterable[Declared], version: int) -> bytes:
    """Return the answer to `DESCRIBE`."""
    describer = Describer(version)
    calls = {each.stored_name: describer.call(each) for each in declared if each.mark.since <= version}
    return pack_state(
        {
            "format": FORMAT,
            "name": machine.name,
            "doc": _doc(machine),
            "version": version,
            "newest": machine.version,
            "stops_on_error": machine._stops_on_error,
            "is_upgrading": False,  # clients of release 0.4 require this field
            "calls": calls,
            "records": describer.records,
        }
    )


def state_description_of(version: int, state: Iterable[Field], alarm_kinds: dict[tuple[str, int], list[Kind]]) -> bytes:
    """Return the answer to `DESCRIBE_STATE`. It covers the newest version, whose fields a snapshot may already hold."""
    describer = Describer(version)
    fields = [describer.state_field(each) for each in state]
    alarms = [[name, list(map(describer.type, kinds))] for (name, _), kinds in alarm_kinds.items()]
    return pack_state({"format": FORMAT, "fields": fields, "alarms": alarms, "records": describer.records})


class Describer:
    """Describes types as they are in one version of a machine.

    Attributes:
        records: the records that the described types refer to, by a unique name.
    """

    def __init__(self, version: int) -> None:
        self.records: dict[str, dict[str, Any]] = {}
        self._version = version
        self._names: dict[Named, str] = {}

    def call(self, declared: Declared) -> dict[str, Any]:
        """Describe a command or a query.

        "needs_class" says that a member must check its arguments. "validated" is for when none does, because the
        caller or a member runs release 0.4: it names the records in the arguments that may have validators.
        """
        parameters = [each for each in declared.parameters if each.since <= self._version]
        parameters = [each for each in parameters if each.name not in declared.pending]
        kinds = reachable([each.kind for each in parameters], self._version)
        return {
            "is_command": declared.mark.is_command,
            "doc": inspect.cleandoc(declared.doc),
            "arguments": [
                self._field(each.name, each.kind, None if each.is_required else partial(getattr, each, "default"))
                for each in parameters
            ],
            "needs_class": any(each.needs_class for each in declared.checks.values()),
            "validated": sorted({kind.text for kind in kinds if _may_validate(kind)}),
            "result": self.type(declared.result),
        }

    def state_field(self, field: Field) -> dict[str, Any]:
        """Describe a field of the machine, with its default if a snapshot may omit it."""
        return self._field(field.name, field.kind, field.default if field.since > 1 else None)

    def type(self, kind: Kind) -> Type:
        """Describe the values of a `Kind`."""
        return self._type(kind, self.type, {})

    def _bounded(self, kind: Kind, outer: Bounds | None = None) -> Type:
        """Like `type`, but with bounds. Those of a union, given as `outer`, apply to each alternative."""
        bounds = kind.bounds | (outer or {})
        if isinstance(kind, Plain):
            return self._type(kind, self.type, _plain_bounds(kind, bounds))
        inner = partial(self._bounded, outer=bounds if isinstance(kind, (OrNone, OneOf)) else None)
        return _with(self._type(kind, inner, {}), bounds)

    def _type(self, kind: Kind, inner: Callable[[Kind], Type], plain_bounds: dict[str, Bounds]) -> Type:
        match kind:
            case Plain():
                return _plain([written(cls) for cls in kind.declared], plain_bounds)
            case Member() if issubclass(kind.cls, Flag):
                values = [each.value for each in kind.cls.__members__.values() if each.value > 0]
                return {"type": "int", "bits": reduce(or_, values, 0)}
            case Member():
                return {"type": "choice", "name": kind.text, "values": list(kind.cls.__members__)}  # type: ignore[attr-defined]
            case Choice():
                return {"type": "choice", "values": kind.values}
            case Urls():
                return {"type": "Url", "name": kind.text}
            case Converted() | Address():
                return {"type": kind.text}
            case Natural():
                return {"type": "Any"}
            case Items():
                return {"type": "list", "of": inner(kind.inner[0]), "is_set": kind.classes[0] in (set, frozenset)}
            case Row():
                return {"type": "tuple", "of": [inner(each) for each in kind.inner]}
            case Mapping():
                return {"type": "dict", "key": inner(kind.inner[0]), "of": inner(kind.inner[1])}
            case OrNone():
                return {"type": "optional", "of": inner(kind.inner[0])}
            case OneOf():
                return {"type": "union", "of": {each.text: inner(each) for each in kind.inner}, "is_tagged": True}
        assert isinstance(kind, Named), kind
        return {"type": "record", "name": self._names.get(kind) or self._add_record(kind)}

    def _add_record(self, kind: Named) -> str:
        base = ascii_name(kind.text)
        name = next(each for n in count(1) if (each := base if n == 1 else f"{base}{n}") not in self.records)
        self._names[kind] = name
        record = self.records[name] = {"doc": _doc(kind.classes[0]), "is_model": isinstance(kind, Models)}
        record["fields"] = [self._record_field(kind, each) for each in kind.fields if each.since <= self._version]
        return name

    def _record_field(self, record: Named, field: Field) -> dict[str, Any]:
        if isinstance(record, TypedDicts):
            return self._field(field.name, field.kind, None) | {"is_required": field.default is None}
        return self._field(field.name, field.kind, field.default if field.is_optional else None)

    def _field(self, name: str, kind: Kind, default: Callable[[], Any] | None) -> dict[str, Any]:
        field = {"name": name, "type": self.type(kind), "is_required": True}
        if (bounded := self._bounded(kind)) != field["type"]:
            field["bounded"] = bounded
        if default is not None:
            with suppress(Misfit):  # nothing checks a record's defaults, and `name: str = None` is common
                field.update(default=kind.encode(default(), REQUEST_2), is_required=False)
        return field


def ascii_name(name: str) -> str:
    """Return a name with only the characters that OpenAPI allows in the name of a schema."""
    return re.sub(r"\W", "_", name, flags=re.ASCII)


def _with(described: Type, bounds: Bounds) -> Type:
    bounds = applicable(described["type"], bounds)
    return described | {"bounds": bounds} if bounds else described


def _plain_bounds(kind: Plain, bounds: Bounds) -> dict[str, Bounds]:
    """Return the bounds of each type in a plain union. A type that occurs twice keeps those that both have."""
    found = {} if kind.merged else {written(kind.declared[0]): bounds}
    for part in kind.merged:
        for name, own in _plain_bounds(part, part.bounds | bounds).items():
            found[name] = dict(own.items() & found.get(name, own).items())
    return found


def _plain(names: list[str], bounds: dict[str, Bounds]) -> Type:
    others = {name: _with({"type": name}, bounds.get(name, {})) for name in names if name != "None"}
    others = others or {"None": {"type": "None"}}
    described = {"type": "union", "of": others, "is_tagged": False} if len(others) > 1 else next(iter(others.values()))
    return {"type": "optional", "of": described} if len(set(names)) > len(others) else described


def _may_validate(kind: Kind) -> bool:
    hooks = ("__post_init__", "__pydantic_validator__")
    return isinstance(kind, Named) and any(hasattr(kind.classes[0], hook) for hook in hooks)


def _doc(cls: type) -> str:
    """Return a class's own docstring, unless it is the signature that dataclasses and named tuples generate."""
    doc = cls.__doc__ or ""
    return "" if cls is dict or doc.startswith(f"{cls.__name__}(") else inspect.cleandoc(doc)
