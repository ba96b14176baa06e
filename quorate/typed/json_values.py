"""Translates between JSON and encoded values, and gives the JSON Schema of each type.

The translation follows the types in a description, so it needs none of the user's classes and runs none of their code.
An encoded value is what `Kind.encode` returns. docs/machine-reference.md has the table of JSON forms.
"""

from __future__ import annotations

import base64
import math
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any, NamedTuple
from uuid import UUID

from .checks.bounds import bounds_schema, check_json
from .description import Type
from .encoding import REQUEST_2, VALUE_2, Misfit, Unacceptable, UnknownValue
from .kinds import Kind
from .scalars import ADDRESSES, CONVERTED, Address
from .tables import UNSET
from .type_names import canonical

Schema = dict[str, Any]

MAX_INTEGER_BITS = 14_000  # Python refuses to print an int of more than 4,300 digits

_MAX_EXACT = 2**53  # a larger float may have been rounded, so it does not count as an integer
_NOT_FINITE = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}
_INTEGER_KEY = "^(0|-?[1-9][0-9]{0,3999})$"
_DATE = "[0-9]{4}-[0-9]{2}-[0-9]{2}"
_TIME = "[0-9]{2}:[0-9]{2}(:[0-9]{2}([.][0-9]+)?)?(Z|[+-][0-9]{2}:[0-9:.]+)?"
_BASE64 = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$"
_SHAPES = {
    type(None): "null",
    bool: "boolean",
    int: "number",
    float: "number",
    str: "string",
    bytes: "string",
    list: "array",
    dict: "object",
}
_WIDER = {"bool": ("bool", "int", "float"), "int": ("int", "float")}  # as in Python, True is an int and 1 is a float


class _Scalar(NamedTuple):
    """The JSON form of a scalar type. `read` gets JSON that has the schema's shape, and returns the encoded value."""

    expected: str
    shape: str
    schema: Schema
    read: Callable[[Any], Any] = lambda value: value
    write: Callable[[Any], Any] = lambda plain: plain


class _Union(NamedTuple):
    """What is worked out once for a union, rather than for each value."""

    described: Type  # keeps its `id` in use
    alternatives: dict[str, Type]
    names: dict[str, str]  # by their tags in JSON; empty if values need no tag
    verbatim: dict[type, str]  # the alternatives that need no translation, by their class


def _read_int(number: float) -> int:
    if type(number) is float and not (number.is_integer() and abs(number) <= _MAX_EXACT):
        raise ValueError
    return int(number)


def _write_int(number: int) -> int:
    if number.bit_length() > MAX_INTEGER_BITS:
        raise Unacceptable("is an integer that is too long for JSON")
    return int(number)


def _write_float(number: float) -> float | str:
    if isinstance(number, int):
        return _write_int(number)
    return number if math.isfinite(number) else "NaN" if math.isnan(number) else f"{'-' * (number < 0)}Infinity"


def _read_bytes(text: str) -> bytes:
    if len(text) % 4 or not re.fullmatch("[A-Za-z0-9+/]*={0,2}", text):  # `_BASE64` takes memory for each repetition
        raise ValueError
    return base64.b64decode(text)


def _write_bytes(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _converted(
    cls: type | Kind, expected: str, schema: Schema, parse: Callable[[Any], Any], show: Callable[[Any], Any]
) -> _Scalar:
    kind = cls if isinstance(cls, Kind) else CONVERTED[cls]

    def read(value: Any) -> Any:
        plain = kind.encode(parse(value), REQUEST_2)
        kind.read(plain, REQUEST_2)  # applies the members' limits
        return plain

    return _Scalar(expected, schema["type"], schema, read, lambda plain: show(kind.read(plain, VALUE_2)))


def _text(pattern: str, **keywords: str) -> Schema:
    return {"type": "string", "pattern": pattern, **keywords}


def _address(kind: Address) -> _Scalar:
    format_ = {"IPv4Address": "ipv4", "IPv6Address": "ipv6"}.get(kind.text, kind.text.lower())
    return _converted(kind, f"a valid {kind.text}", {"type": "string", "format": format_}, kind.parse, str)


@lru_cache(maxsize=64)
def _url(name: str) -> _Scalar:
    """Members accept a URL only in its normal form. Without pydantic, the caller must supply that form."""
    scalar = _Scalar(f"a valid {name}", "string", {"type": "string", "format": "uri"})
    with suppress(ImportError):
        from pydantic import TypeAdapter, networks

        if name.endswith(("Url", "Dsn")) and hasattr(networks, name):
            adapter = TypeAdapter(getattr(networks, name))
            return scalar._replace(read=lambda text: str(adapter.validate_python(text)))
    return scalar


_SCALARS = {
    **{name: _address(kind) for name, kind in ADDRESSES.items()},
    "None": _Scalar("null", "null", {"type": "null"}),
    "bool": _Scalar("true or false", "boolean", {"type": "boolean"}),
    "int": _Scalar("an integer", "number", {"type": "integer"}, _read_int, _write_int),
    "float": _Scalar(
        "a number", "number", {"anyOf": [{"type": "number"}, {"enum": [*_NOT_FINITE]}]}, float, _write_float
    ),
    "str": _Scalar("a string", "string", {"type": "string"}),
    "bytes": _Scalar(
        "a base64 string",
        "string",
        {"type": "string", "contentEncoding": "base64", "pattern": _BASE64},
        _read_bytes,
        _write_bytes,
    ),
    # Not the format "date-time", which requires a UTC offset.
    "datetime": _converted(
        datetime,
        'a date and time such as "2030-01-31T09:00:00Z"',
        _text(f"^{_DATE}[T ]{_TIME}$"),
        datetime.fromisoformat,
        datetime.isoformat,
    ),
    "date": _converted(
        date, 'a date such as "2030-01-31"', _text(f"^{_DATE}$", format="date"), date.fromisoformat, date.isoformat
    ),
    "time": _converted(time, 'a time such as "09:30:00"', _text(f"^{_TIME}$"), time.fromisoformat, time.isoformat),
    "timedelta": _converted(
        timedelta,
        "a number of seconds",
        {"type": "number"},
        lambda seconds: timedelta(seconds=seconds),
        timedelta.total_seconds,
    ),
    "UUID": _converted(
        UUID, "a UUID", _text("^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$", format="uuid"), UUID, str
    ),
    "Decimal": _converted(
        Decimal,
        'a decimal number in a string, such as "1.50"',
        _text("^[+-]?([0-9]+([.][0-9]+)?([eE][+-]?[0-9]+)?|Infinity|NaN[0-9]*)$"),
        Decimal,
        str,
    ),
}


class JsonTypes:
    """The JSON forms of a description's types.

    Args:
        records: the description's records.
    """

    def __init__(self, records: dict[str, dict[str, Any]]) -> None:
        self.records = records
        self._unions: dict[int, _Union] = {}  # by the `id` of the type

    def _union(self, type_: Type) -> _Union:
        if id(type_) not in self._unions:
            alternatives = _alternatives(type_)
            names = {canonical(name): name for name in alternatives} if _needs_names(alternatives) else {}
            verbatim = {cls: name for name, each in alternatives.items() for cls in _verbatim(each)}
            self._unions[id(type_)] = _Union(type_, alternatives, names, verbatim)
        return self._unions[id(type_)]

    # From JSON

    def read(self, type_: Type, value: Any) -> Any:
        """Convert parsed JSON to an encoded value.

        Raises:
            Misfit: the JSON does not match the type, or is out of its bounds.
        """
        plain = self._read(type_, value)
        if "bounds" in type_:
            check_json(type_, value, plain)
        return plain

    def _read(self, type_: Type, value: Any) -> Any:
        match type_["type"]:
            case "Any":
                return value
            case "optional":
                return None if value is None else self.read(type_["of"], value)
            case "choice":
                for choice in type_["values"]:
                    if _SHAPES[type(choice)] == _SHAPES[type(value)] and _write_any(choice) == value:
                        return choice
                raise Unacceptable(f"must be one of {', '.join(map(repr, map(_write_any, type_['values'])))}")
            case "int" if "bits" in type_:
                # Depending on its boundary, a `Flag` turns other bits into a plain int, which no snapshot accepts.
                number = _read_scalar(_scalar(type_), value)
                if number & ~type_["bits"]:
                    raise Unacceptable(f"must be a combination of the bits in {type_['bits']}")
                return number
            case "list":
                if set(map(type, _shaped(value, list))) <= _verbatim(type_["of"]):
                    return value
                items = enumerate(value)
                return [_at(f"[{index}]", self.read, type_["of"], item) for index, item in items]
            case "tuple":
                if len(_shaped(value, list)) != len(type_["of"]):
                    raise Unacceptable(f"must have {len(type_['of'])} items")
                return [_at(f"[{index}]", self.read, each, value[index]) for index, each in enumerate(type_["of"])]
            case "dict":
                return self._read_dict(type_, value)
            case "union":
                name, plain = self._read_union(type_, value)
                return [name, plain] if type_["is_tagged"] else plain
            case "record":
                record = self.records[type_["name"]]
                plain = self.read_fields(record["fields"], value)
                if record["is_model"] and (unset := sorted(plain.keys() - value.keys())):
                    plain[UNSET] = unset
                return plain
        return _read_scalar(_scalar(type_), value)

    def read_fields(self, fields: list[dict[str, Any]], value: Any) -> dict[str, Any]:
        """Convert a JSON object to a record's encoded fields, or to a call's arguments.

        The caller fills in defaults, as a Python client does. During an upgrade, members might disagree about them.
        """
        types = {field["name"]: _bounded(field) for field in fields}
        plain = {}
        for name, item in _shaped(value, dict).items():
            if name not in types:
                raise Unacceptable(f"has no {name[:100]!r}; it takes {', '.join(types) or 'nothing'}")
            is_nil = item is None and types[name]["type"] == "list"  # Go writes an empty slice as null
            plain[name] = _at(f".{name}", self.read, types[name], [] if is_nil else item)
        for field in fields:
            if field["is_required"] and field["name"] not in plain:
                raise Unacceptable("is missing").within(f".{field['name']}")
            if "default" in field:
                plain.setdefault(field["name"], field["default"])
        return plain

    def _read_dict(self, type_: Type, value: Any) -> list[Any]:
        key = type_["key"]
        if not _is_object(type_):
            pairs = value
        elif key["type"] != "int":
            pairs = [list(pair) for pair in _shaped(value, dict).items()]
        elif all(re.fullmatch(_INTEGER_KEY, name) for name in _shaped(value, dict)):
            pairs = [[int(name), item] for name, item in value.items()]
        else:
            raise Unacceptable("must have integers as its keys")
        pair = _pair(type_)
        return [each for item in _shaped(pairs, list) for each in _at("[…]", self.read, pair, item)]

    def _read_union(self, type_: Type, value: Any) -> tuple[str, Any]:
        _, alternatives, names, verbatim = self._union(type_)
        if names:
            if type(value) is not dict or len(value) != 1 or not value.keys() <= names.keys():
                raise Unacceptable(f"must be an object with one key that names its type: {' or '.join(names)}")
            ((tag, item),) = value.items()
            return names[tag], _at(f".{tag}", self.read, alternatives[names[tag]], item)
        if type(value) in verbatim:
            return verbatim[type(value)], value
        problem: Misfit | None = None
        # A float comes last, because it also accepts integers and a few strings.
        for name, each in sorted(alternatives.items(), key=lambda item: item[1]["type"] == "float"):
            try:
                return name, self.read(each, value)
            except Misfit as misfit:
                if _SHAPES[type(value)] in shapes(each):
                    problem = misfit
        raise problem or Unacceptable(f"must be {' or '.join(map(self.text, alternatives.values()))}")

    # To JSON

    def write(self, type_: Type, plain: Any) -> Any:
        """Convert an encoded value to JSON. Fields that the description lacks are dropped, as by an older client.

        Raises:
            Misfit: the value has no JSON form, or belongs to a later version of its type.
        """
        match type_["type"]:
            case "choice" if type(plain) is list:  # see `EnumValues`
                return _write_any(plain[0])
            case "Any" | "choice":
                return _write_any(plain)
            case "optional":
                return None if plain is None else self.write(type_["of"], plain)
            case "list":
                return [self.write(type_["of"], item) for item in plain]
            case "tuple":
                return [self.write(each, item) for each, item in zip(type_["of"], plain, strict=True)]
            case "dict":
                pair = _pair(type_)
                pairs = [self.write(pair, plain[at : at + 2]) for at in range(0, len(plain), 2)]
                return {str(key): item for key, item in pairs} if _is_object(type_) else pairs
            case "union":
                return self._write_union(type_, plain)
            case "record":
                return {
                    field["name"]: self.write(field["type"], plain.get(field["name"], field.get("default")))
                    for field in self.records[type_["name"]]["fields"]
                    if field["name"] in plain or "default" in field
                }
        return _scalar(type_).write(plain)

    def _write_union(self, type_: Type, plain: Any) -> Any:
        types = {canonical(name): each for name, each in type_["of"].items()}
        if type_["is_tagged"]:
            name, plain = canonical(plain[0]), plain[1]
        else:
            name = type(plain).__name__
            name = next((each for each in _WIDER.get(name, ()) if each in types), name)
        if name not in types:
            raise UnknownValue(name)
        value = self.write(types[name], plain)
        _, alternatives, names, _ = self._union(type_)
        if not names:
            return value
        return {next(canonical(first) for first, each in alternatives.items() if each == types[name]): value}

    # For documents

    def schema(self, type_: Type, prefix: str) -> Schema:
        """Return a type's JSON Schema, which refers to each record as `prefix` followed by the record's name."""
        schema = self._schema(type_, prefix)
        return schema | bounds_schema(type_, *shapes(type_)) if "bounds" in type_ else schema

    def _schema(self, type_: Type, prefix: str) -> Schema:
        match type_["type"]:
            case "Any":
                return {}
            case "optional":
                return {"anyOf": [self.schema(type_["of"], prefix), {"type": "null"}]}
            case "choice":
                strings = {"type": "string"} if shapes(type_) == {"string"} else {}
                return {**strings, "enum": _write_any(type_["values"])}
            case "list":
                return {"type": "array", "items": self.schema(type_["of"], prefix)}
            case "tuple":
                items = [self.schema(each, prefix) for each in type_["of"]]
                schema = {"type": "array", "minItems": len(items), "maxItems": len(items)}
                return {**schema, "prefixItems": items} if items else schema
            case "dict" if _is_object(type_):
                key = type_["key"]
                names = _text(_INTEGER_KEY) if key["type"] == "int" else self.schema(key, prefix)
                values = self.schema(type_["of"], prefix)
                return {"type": "object", "propertyNames": names, "additionalProperties": values}
            case "dict":
                return {"type": "array", "items": self.schema(_pair(type_), prefix)}
            case "union":
                alternatives = _alternatives(type_)
                if _needs_names(alternatives):
                    fields = [
                        {"name": canonical(name), "type": each, "is_required": True}
                        for name, each in alternatives.items()
                    ]
                    return {"anyOf": [self.fields_schema([field], prefix) for field in fields]}
                schemas = [self.schema(each, prefix) for each in alternatives.values()]
                return {"anyOf": schemas} if len(schemas) > 1 else schemas[0]
            case "record":
                return {"$ref": prefix + type_["name"]}
        return dict(_scalar(type_).schema)

    def fields_schema(self, fields: list[dict[str, Any]], prefix: str) -> Schema:
        """Return the JSON Schema of a record's fields, or of a call's arguments."""
        properties = {field["name"]: self.schema(_bounded(field), prefix) for field in fields}
        for field in fields:
            if "default" in field:
                properties[field["name"]]["default"] = self.write(field["type"], field["default"])
        required = [field["name"] for field in fields if field["is_required"]]
        return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}

    def record_schemas(self, prefix: str) -> dict[str, Schema]:
        """Return the JSON Schema of each record, by name."""
        return {
            name: self.fields_schema(record["fields"], prefix)
            | ({"description": record["doc"]} if record["doc"] else {})
            for name, record in self.records.items()
        }

    def text(self, type_: Type) -> str:
        """Return a type in Python's notation."""
        match type_["type"]:
            case "optional":
                return f"{self.text(type_['of'])} | None"
            case "choice":
                return " | ".join(map(repr, _write_any(type_["values"])))
            case "list":
                return f"{'set' if type_['is_set'] else 'list'}[{self.text(type_['of'])}]"
            case "tuple":
                return f"tuple[{', '.join(map(self.text, type_['of']))}]"
            case "dict":
                return f"dict[{self.text(type_['key'])}, {self.text(type_['of'])}]"
            case "union":
                return " | ".join(map(self.text, _alternatives(type_).values()))
        return str(type_.get("name", type_["type"]))


def shapes(type_: Type) -> set[str]:
    """Return the JSON types that a type's values may have, not counting the strings for non-finite floats."""
    match type_["type"]:
        case "Any":
            return set(_SHAPES.values())
        case "optional":
            return shapes(type_["of"]) | {"null"}
        case "choice":
            return {_SHAPES[type(value)] for value in type_["values"]}
        case "list" | "tuple":
            return {"array"}
        case "dict":
            return {"object" if _is_object(type_) else "array"}
        case "union":
            alternatives = _alternatives(type_)
            return {"object"} if _needs_names(alternatives) else set(_all_shapes(alternatives.values()))
        case "record":
            return {"object"}
    return {_scalar(type_).shape}


def _verbatim(type_: Type) -> set[type]:
    """Return the classes whose values fit a type unchecked, and are the same in JSON and encoded."""
    types = type_["of"].values() if type_["type"] == "union" and not type_["is_tagged"] else [type_]
    found: set[type] = {cls for cls in (bool, int, str) if {"type": cls.__name__} in types}
    return found if len(found) == len(types) else set()


def _all_shapes(types: Iterable[Type]) -> list[str]:
    return [shape for each in types for shape in shapes(each)]


def _alternatives(union: Type) -> dict[str, Type]:
    """Return a union's types without duplicates: a `Sequence` is a list, a tuple or a deque, which look the same."""
    found: dict[str, Type] = {}
    for name, each in union["of"].items():
        if not any(_is_same(each, other) for other in found.values()):
            found[name] = each
    return found


def _is_same(one: Any, other: Any) -> bool:
    """Whether two types are equal apart from their bounds, which do not affect the JSON form."""
    if type(one) is dict and type(other) is dict:
        return all(key == "bounds" or _is_same(one.get(key), other.get(key)) for key in one | other)
    if type(one) is list and type(other) is list:
        return len(one) == len(other) and all(map(_is_same, one, other))
    return bool(one == other)


def _bounded(field: dict[str, Any]) -> Type:
    type_: Type = field.get("bounded", field["type"])
    return type_


def _needs_names(alternatives: dict[str, Type]) -> bool:
    """Whether the JSON type of a value is not enough to tell which of a union's types it has."""
    types = list(alternatives.values())
    has_float = any(each["type"] == "float" for each in types)
    found = _all_shapes(each for each in types if each["type"] != "int" or not has_float)
    return len(set(found)) < len(found)


def _is_object(mapping: Type) -> bool:
    """Whether a dict is a JSON object, rather than an array of pairs."""
    return bool(mapping["key"]["type"] == "int" or shapes(mapping["key"]) == {"string"})


def _pair(mapping: Type) -> Type:
    return {"type": "tuple", "of": [mapping["key"], mapping["of"]]}


def _scalar(type_: Type) -> _Scalar:
    return _url(type_["name"]) if type_["type"] == "Url" else _SCALARS[type_["type"]]


def _read_scalar(scalar: _Scalar, value: Any) -> Any:
    if scalar.read is float and type(value) is str and value in _NOT_FINITE:
        return _NOT_FINITE[value]
    pattern = None if scalar.read is _read_bytes else scalar.schema.get("pattern")
    try:
        if _SHAPES[type(value)] == scalar.shape and (pattern is None or re.fullmatch(pattern, value)):
            return scalar.read(value)
    except ValueError, ArithmeticError:
        pass
    raise Unacceptable(f"must be {scalar.expected}")


def _write_any(plain: Any) -> Any:
    if type(plain) is list:
        return [_write_any(item) for item in plain]
    if type(plain) is dict:
        return {key: _write_any(item) for key, item in plain.items()}
    return None if plain is None else _SCALARS[type(plain).__name__].write(plain)


def _shaped(value: Any, cls: type) -> Any:
    if type(value) is not cls:
        raise Unacceptable(f"must be an {_SHAPES[cls]}")
    return value


def _at(step: str, read: Callable[[Type, Any], Any], type_: Type, value: Any) -> Any:
    try:
        return read(type_, value)
    except Misfit as misfit:
        raise misfit.within(step) from None
