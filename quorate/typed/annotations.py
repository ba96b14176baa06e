"""Maps type annotations to the `Kind` that serializes their values."""

from __future__ import annotations

import builtins
import dataclasses
import inspect
import sys
import types
from collections import Counter, OrderedDict, abc, defaultdict, deque
from collections.abc import Callable, Collection, Iterator
from copy import copy, deepcopy
from datetime import date, datetime
from enum import Enum, Flag
from functools import cache, partial
from operator import attrgetter
from random import Random
from reprlib import repr as shortened
from types import MappingProxyType
from typing import Annotated, Any, ForwardRef, Literal, NamedTuple, TypeVar, Union, get_args, get_origin, get_type_hints

from quorate.raft.features import FEATURE_LEVEL, RELEASE_LEVEL

from .aliases import is_alias, value_of
from .checks.bounds import Bounds, bounds_in
from .containers import Items, Mapping, Natural, OneOf, OrNone, Row
from .errors import UNDEFINED, InvalidMachine, undefined_name_error
from .kinds import Composite, Kind, reachable
from .records import Field, Models, Named, Record, Tuples, TypedDicts
from .scalars import ADDRESSES, CONVERTED, PLAIN_TYPES, Choice, EnumValues, Member, Plain, Urls
from .type_names import is_url, written

NONE = type(None)

UNIONS = (Union, types.UnionType)
_MANY = (list, set, frozenset, deque)
_DICTS = (dict, OrderedDict, defaultdict, Counter)
_COLLECTIONS = (*_MANY, *_DICTS, tuple, abc.Sequence, abc.MutableSequence, abc.Mapping, abc.MutableMapping)
_QUALIFIERS = ("Required", "NotRequired", "ReadOnly")  # on TypedDict keys
KNOWN = (
    "None, bool, int, float, str, bytes, list, tuple, set, frozenset, dict, deque, defaultdict, Counter, OrderedDict, "
    "Sequence, Mapping, dataclasses, NamedTuple, TypedDict, pydantic models, enums, Literal, datetime, date, time, "
    "timedelta, UUID, Decimal, Path, PurePosixPath, IP addresses and networks, pydantic's URLs, unions of these, or "
    "Any for what JSON has"
)
# Annotations of pydantic that stand for values of another type. They are listed by name, because pydantic is optional.
_PYDANTIC: dict[str, Any] = {
    **dict.fromkeys(("AwareDatetime", "NaiveDatetime", "PastDatetime", "FutureDatetime"), datetime),
    **dict.fromkeys(("PastDate", "FutureDate"), date),
    "EmailStr": str,
    "JsonValue": Any,
}

_EXAMPLES: dict[type, str] = {
    dict: "dict[str, int]",
    list: "list[int]",
    set: "set[int]",
    frozenset: "frozenset[int]",
    deque: "deque[int]",
    tuple: "tuple[int, ...]",
    bytearray: "bytes",
}


class Since(NamedTuple):
    """Marks the machine version that added an argument or field: `region: Annotated[str, Since(2)] = "eu"`.

    Most additions need no mark. Use one for an addition that must wait until `migrate` has run: a call that gives the
    argument another value than its default raises `NeedsVersion` until that version is in force.

    The argument or field needs a default, which must never change: a value equal to the default is omitted, so that
    older members can still read the request or record.

    Attributes:
        version: the machine version. It must not be higher than the class's own `version`.
    """

    version: int


class Was(NamedTuple):
    """Declares a renamed argument or field: `cents: Annotated[int, Was("amount")]`.

    Without the mark, a rename would look like the removal of one part and the addition of another. Keep the mark in all
    later releases, because the log, snapshots and JSON callers keep using the first name.

    Attributes:
        name: the first name that the argument or field had, even if you have renamed it several times.
    """

    name: str


def stored_name(annotation: Any, name: str) -> str:
    """Return the name under which an annotated argument or field is stored."""
    extras = [extra for layer in _layers(annotation) if get_origin(layer) is Annotated for extra in get_args(layer)]
    return checked_name(next((extra.name for extra in extras if isinstance(extra, Was)), name))


def checked_name(name: object) -> str:
    """Return an earlier name; raise `InvalidMachine` unless it is an identifier."""
    if not (isinstance(name, str) and name.isidentifier()):
        raise InvalidMachine(f"the earlier name {name!r} must be a Python identifier")
    return name


def check_unique(owner: str, names: list[str]) -> None:
    """Raise `InvalidMachine` if two parts would be stored under one name."""
    for name, count in Counter(names).items():
        if count > 1:
            raise InvalidMachine(f"{owner} stores two things as {name}; an earlier name cannot be used again")


def _layers(annotation: Any) -> Iterator[Any]:
    """Yield an annotation and each inner layer, unwrapping qualifiers, aliases and `| None`."""
    while True:
        yield annotation
        origin, parts = get_origin(annotation), get_args(annotation)
        if origin is Annotated or getattr(origin, "_name", None) in _QUALIFIERS:
            annotation = parts[0]
        elif origin in UNIONS and len(parts) == 2 and NONE in parts:
            annotation = parts[parts[0] is NONE]
        elif is_alias(annotation) and _name_in(annotation, "pydantic") not in _PYDANTIC:
            annotation = value_of(annotation)
        else:
            return


def unwrapped(annotation: Any) -> tuple[Any, tuple[Any, ...]] | None:
    """Return the annotation inside a wrapper, with the wrapper's metadata; None if the annotation wraps nothing."""
    origin, parts = get_origin(annotation), get_args(annotation)
    if origin is Annotated or getattr(origin, "_name", None) in _QUALIFIERS:
        return parts[0], parts[1:]
    if hasattr(annotation, "__supertype__"):  # NewType
        return annotation.__supertype__, ()
    if (name := _name_in(annotation, "pydantic")) in _PYDANTIC:
        return _PYDANTIC[name], (annotation,) if isinstance(annotation, type) else ()
    return (value_of(annotation), ()) if is_alias(annotation) else None


def _name_in(annotation: Any, *packages: str) -> str:
    """Return the name of a class or alias if one of the packages defines it, else ""."""
    is_named = isinstance(annotation, type) or is_alias(annotation)
    return annotation.__name__ if is_named and str(annotation.__module__).partition(".")[0] in packages else ""


def marks_of(annotation: Any) -> list[int]:
    """Return the versions of an annotation's outermost `Since` marks."""
    extras = get_args(annotation)[1:] if get_origin(annotation) is Annotated else ()
    return [extra.version for extra in extras if isinstance(extra, Since)]


def since_of(annotation: Any) -> int:
    """Return the version that added an annotated argument or field."""
    return next((version for layer in _layers(annotation) for version in marks_of(layer)), 1)


@cache
def annotations_of(thing: Any, module: str) -> dict[str, Any]:
    """Return the annotations of a class or function, with string annotations evaluated once: a reload may rebind names.

    Raises:
        InvalidMachine: a name in an annotation cannot be resolved.
    """
    names = vars(sys.modules[module]) if module in sys.modules else {}
    own = [thing, *vars(thing).get("__type_params__", ())] if isinstance(thing, type) else []
    try:
        return get_type_hints(
            # Use a stand-in class: in the real one, a command named `list` would shadow the type.
            type("", (), {"__annotations__": _unresolved(thing), "__module__": module}),
            globalns=names,
            localns={each.__name__: each for each in own if each.__name__ not in names},
            include_extras=True,
        )
    except UNDEFINED as error:
        raise undefined_name_error(f"the annotations of {thing.__qualname__}", error) from error


def _unresolved(thing: Any) -> dict[str, Any]:
    """Return the annotations as they were written.

    Annotations are evaluated lazily (PEP 649), so a method named `list` shadows the type even in the
    annotations above it. Evaluate them without such class members.
    """
    annotate = getattr(thing, "__annotate__", None)
    if not inspect.isfunction(annotate) or "__classdict__" not in annotate.__code__.co_freevars:
        return dict(inspect.get_annotations(thing))
    cells = dict(zip(annotate.__code__.co_freevars, annotate.__closure__ or (), strict=True))
    outer = {*annotate.__globals__, *vars(builtins), *cells}
    members = cells["__classdict__"].cell_contents.items()
    cells["__classdict__"] = types.CellType(
        {name: value for name, value in members if name not in outer or _is_type(value)}
    )
    annotations = dict(types.FunctionType(annotate.__code__, annotate.__globals__, closure=tuple(cells.values()))(1))
    for each in (thing, inspect.unwrap(thing)):
        each.__annotations__ = annotations  # for cloudpickle and other readers
    return annotations


def _is_type(value: Any) -> bool:
    return isinstance(value, type) or get_origin(value) is not None or is_alias(value)


class Kinds:
    """Builds and caches one `Kind` (serializer) per type. The kinds are usable after `finish`.

    Args:
        level: reject the types that releases of this feature level cannot resolve.

    Attributes:
        latest: the highest `Since` version of any record field.
    """

    def __init__(self, level: int = FEATURE_LEVEL) -> None:
        self.latest = 1
        self._level = level
        self._named: dict[type, Named] = {}
        self._hashed: list[tuple[str, Kind]] = []  # sets and dicts, with the kind of their items or keys
        self._uses_enum_values = False  # whether the model being resolved has that option

    def of(self, annotation: Any, is_whole: bool = True) -> Kind:
        """Return the `Kind` (serializer) for an annotation.

        Set `is_whole` if the annotation describes a whole field, argument or result.

        Raises:
            InvalidMachine: values of this type cannot be serialized.
        """
        origin, parts = get_origin(annotation), get_args(annotation)
        text = written(annotation)
        if not is_whole and marks_of(annotation):
            raise InvalidMachine(f"Since in {text} marks only a part of a value; apply Since to the whole annotation")
        if (layer := unwrapped(annotation)) is not None:
            if is_alias(annotation) and origin is not None and self._level < RELEASE_LEVEL:
                raise _unsupported_type_error(annotation)
            inner, metadata = layer
            is_new_type = origin is None and hasattr(annotation, "__supertype__")
            return _bounded(self.of(inner, is_whole and not is_new_type), bounds_in(metadata))
        if annotation is None:
            annotation = NONE
        if annotation in (Any, object):
            return Natural()
        if origin in UNIONS:
            others = [part for part in parts if part is not NONE]
            return _union(text, [self.of(part, is_whole and len(others) == 1) for part in others], NONE in parts)
        if origin is Literal and {NONE, bool, int, str, bytes}.issuperset(map(type, parts)):
            return Choice(text, parts)
        collection = annotation if origin is None else origin
        if collection in _COLLECTIONS:
            if not parts and annotation != tuple[()]:
                example = example_of(collection) or f"{collection.__name__}[…]"
                raise InvalidMachine(f"{text} is missing its type parameters; write {example}, for example")
            return self._collection(text, collection, parts)
        if isinstance(annotation, type):
            return self._class(annotation, text)
        raise _unsupported_type_error(annotation)

    def field(
        self, owner: str, name: str, annotation: Any, default: Callable[[], Any] | None, is_optional: bool = True
    ) -> Field:
        kind = in_place(f"{owner}.{name}", partial(self.of, annotation))
        since = since_of(annotation)
        self.latest = max(self.latest, since)
        stored = stored_name(annotation, name) if name.isidentifier() else name
        return Field(stored, kind, default, since, bool(marks_of(annotation)), is_optional or since > 1, name)

    def finish(self) -> None:
        """Finalize the kinds by detecting recursive classes.

        Raises:
            InvalidMachine: a mutable recursive class is used as a key or set item. A restore would hash its instances
                before they are complete.
        """
        for kind in self._named.values():
            kind.is_recursive = kind in reachable(kind.inner)
            kind.is_linked = kind.is_recursive and kind.is_mutable and isinstance(kind, Record)
        for union in reachable(self._named.values()):
            if isinstance(union, OneOf):
                union.is_recursive = union in reachable(union.inner)
        for text, key in self._hashed:
            for inner in reachable([key]):
                if isinstance(inner, Composite) and inner.is_linked:
                    raise InvalidMachine(
                        f"{text} cannot hash {inner.text}, which is mutable and recursive; use a list, or store ids"
                    )

    def _collection(self, text: str, cls: Any, parts: tuple[Any, ...]) -> Kind:
        if cls is tuple and parts[1:] != (...,):
            return Row(text, [self.of(part, False) for part in parts])
        first = self.of(parts[0], False)
        if cls in (abc.Sequence, abc.MutableSequence):
            return OneOf(text, [Items(each.__name__, each, first) for each in (list, tuple, deque)], list)
        if cls in (set, frozenset) or issubclass(cls, abc.Mapping):
            self._hashed.append((text, first))
        if not issubclass(cls, abc.Mapping):
            return Items(text, cls, first)
        item = self.of(int if cls is Counter else parts[1], False)
        if cls is defaultdict and item.empty is None:
            raise InvalidMachine(f"{text} needs a default value, but {item.text} has no empty value; use a dict")
        if cls in _DICTS:
            return Mapping(text, cls, first, item)
        return OneOf(text, [Mapping(each.__name__, each, first, item) for each in _DICTS], dict)

    def _class(self, cls: Any, text: str) -> Kind:
        if cls in PLAIN_TYPES:
            return Plain(text, [cls], (lambda: None) if cls is NONE else cls)
        if cls in CONVERTED:
            return CONVERTED[cls]
        if (name := _name_in(cls, "pathlib", "ipaddress", "pydantic")) in ADDRESSES:
            return ADDRESSES[name]
        if is_url(cls):
            return Urls(text, cls)
        if issubclass(cls, Enum) and self._uses_enum_values:
            if issubclass(cls, Flag) or any(type(member.value) not in PLAIN_TYPES for member in cls):
                raise InvalidMachine(f"use_enum_values needs an enum of strings or numbers, not {text}; turn it off")
            return EnumValues(cls)
        if issubclass(cls, Flag):
            return Member(cls, lambda flag: flag.value, cls)
        if issubclass(cls, Enum):
            return Member(cls, attrgetter("name"), cls.__members__.__getitem__)
        if cls in self._named:
            return self._named[cls]
        describe = next((each for recognizes, each in _RECORDS if recognizes(cls)), None)
        if describe is None:
            raise _unsupported_type_error(cls)
        kind, members = describe(cls)
        self._named[cls] = kind
        outer = self._uses_enum_values
        self._uses_enum_values = isinstance(kind, Models) and cls.model_config.get("use_enum_values", False)
        fields = [self.field(cls.__name__, *member) for member in members]
        self._uses_enum_values = outer
        for field in fields:
            check_default(f"{cls.__name__}.{field.name}", field.since, field.default is not None)
        check_unique(cls.__name__, [field.name for field in fields])
        if isinstance(kind, TypedDicts) and any(field.name != field.attribute for field in fields):
            raise InvalidMachine(f"the keys of {cls.__name__} are data, so they cannot be renamed with Was")
        kind.define(fields)
        return kind


def _bounded(kind: Kind, bounds: Bounds) -> Kind:
    if bounds and not isinstance(kind, Named):
        kind = copy(kind)  # other annotations may share it
        kind.bounds = kind.bounds | bounds
    return kind


def _union(text: str, kinds: list[Kind], or_none: bool) -> Kind:
    plain = [kind for kind in kinds if isinstance(kind, Plain)]
    if len(plain) == len(kinds):
        declared = [cls for kind in plain for cls in kind.declared] + [NONE] * or_none
        union = Plain(text, declared, (lambda: None) if or_none else None)
        union.merged = tuple(plain)
        return union
    kind = kinds[0] if len(kinds) == 1 else OneOf(text, kinds)
    return OrNone(text, kind) if or_none else kind


# Classes with fields

_Member = tuple[str, Any, Callable[[], Any] | None, bool]
"""The last four arguments of `Kinds.field`."""


def _inherited(cls: type) -> dict[str, Any]:
    annotations: dict[str, Any] = {}
    for base in reversed(cls.__mro__[:-1]):
        annotations |= annotations_of(base, base.__module__)
    return annotations


def _with_metadata(annotation: Any, field: Any) -> Any:
    """Put back the bounds and validators that pydantic has moved from an annotation to its field."""
    metadata = getattr(field, "metadata", [])
    # As a list, they bypass the cache of `Annotated`, which may return a union in another order.
    return Annotated[annotation, list(metadata)] if metadata else annotation


def _constant(value: Any) -> Callable[[], Any]:
    return lambda: value


def _dataclass(cls: Any) -> tuple[Named, list[_Member]]:
    annotations = _inherited(cls)
    members: list[_Member] = []
    has_defaults = True
    for field in dataclasses.fields(cls):
        default = None if field.default is dataclasses.MISSING else _constant(field.default)
        factory = None if field.default_factory is dataclasses.MISSING else field.default_factory
        annotation = _with_metadata(annotations[field.name], getattr(cls, "__pydantic_fields__", {}).get(field.name))
        members.append((field.name, annotation, factory or default, factory in (None, *_COLLECTIONS)))
        has_defaults = has_defaults and (factory is not None or default is not None or not field.init)
    is_value = cls.__dataclass_params__.frozen and cls.__dataclass_params__.eq
    return Record(cls, cls if has_defaults else None, not is_value), members


def _named_tuple(cls: Any) -> tuple[Named, list[_Member]]:
    annotations, defaults = _inherited(cls), cls._field_defaults
    if not annotations.keys() >= set(cls._fields):
        raise InvalidMachine(f"the fields of {cls.__name__} have no types; derive it from typing.NamedTuple")
    members: list[_Member] = [
        (name, annotations[name], partial(deepcopy, defaults[name]) if name in defaults else None, True)
        for name in cls._fields
    ]
    return Tuples(cls, cls if len(defaults) == len(members) else None, False), members


def _typed_dict(cls: Any) -> tuple[Named, list[_Member]]:
    members: list[_Member] = []
    for name, annotation in annotations_of(cls, cls.__module__).items():
        # `__required_keys__` does not see qualifiers in annotations that are strings.
        qualifiers = {getattr(get_origin(layer), "_name", None) for layer in _layers(annotation)}
        is_required = "Required" in qualifiers or (name in cls.__required_keys__ and "NotRequired" not in qualifiers)
        members.append((name, annotation, None if is_required else NONE, True))
    return TypedDicts(cls, None if any(member[2] is None for member in members) else dict, True), members


def _model(cls: Any) -> tuple[Named, list[_Member]]:
    if cls.model_config.get("extra") == "allow" or cls.__private_attributes__:
        raise InvalidMachine(f"{cls.__name__} has extra or private attributes, which would be lost; make them fields")
    try:
        cls.model_rebuild()  # does nothing if the model is complete
    except UNDEFINED as error:
        raise InvalidMachine(
            f"the annotations of {cls.__name__} cannot be resolved; define {error.name}, and then call "
            f"{cls.__name__}.model_rebuild()"
        ) from error
    members: list[_Member] = []
    for name, field in cls.model_fields.items():
        marks = [extra for extra in field.metadata if isinstance(extra, Since | Was)]
        annotation = Annotated[field.annotation, *marks] if marks else field.annotation
        default = None if field.is_required() else partial(field.get_default, call_default_factory=True)
        members.append(
            (name, _with_metadata(annotation, field), default, field.default_factory in (None, *_COLLECTIONS))
        )
    has_defaults = all(member[2] is not None for member in members)
    return Models(cls, cls if has_defaults else None, not cls.model_config.get("frozen")), members


_RECORDS: list[tuple[Callable[[Any], bool], Callable[[Any], tuple[Named, list[_Member]]]]] = [
    (dataclasses.is_dataclass, _dataclass),
    (lambda cls: issubclass(cls, tuple) and hasattr(cls, "_fields"), _named_tuple),
    (lambda cls: issubclass(cls, dict) and hasattr(cls, "__required_keys__"), _typed_dict),
    (lambda cls: hasattr(cls, "__pydantic_complete__") and hasattr(cls, "model_fields_set"), _model),
]


def members_of(cls: type) -> list[_Member] | None:
    """Return the fields of a record class; None for any other class."""
    return next((describe(cls)[1] for recognizes, describe in _RECORDS if recognizes(cls)), None)


def in_place(place: str, make: Callable[[], Kind]) -> Kind:
    """Call `make`, and prefix any `InvalidMachine` that it raises with `place`, such as `Shop.total`."""
    try:
        return make()
    except InvalidMachine as error:
        raise InvalidMachine(f"{place}: {error}") from error.__cause__


def check_default(place: str, since: int, has_default: bool) -> None:
    """Check that a field or argument added after machine version 1 has a default."""
    if since > 1 and not has_default:
        raise InvalidMachine(f"{place} was added in version {since}, so it needs a default: older data lacks it")


def _unsupported_type_error(annotation: Any) -> InvalidMachine:
    text = written(annotation)
    origin = get_origin(annotation)
    if isinstance(origin, type) and any(recognizes(origin) for recognizes, _ in _RECORDS):
        # Snapshots and unions find a record's fields by its class, which `Box[int]` and `Box[str]` share.
        return InvalidMachine(
            f"the generic class {text} cannot be replicated; define a class with concrete field types"
        )
    if isinstance(annotation, TypeVar):
        return InvalidMachine(f"{annotation.__name__} is a type variable; use a concrete type in its place")
    if isinstance(annotation, str | ForwardRef):
        name = getattr(annotation, "__forward_arg__", annotation)
        return InvalidMachine(f"the type {name!r} cannot be a string here; remove the quotes")
    return InvalidMachine(f"values of type {text} cannot be replicated; use {KNOWN}")


# Checks a machine's class attributes, which are shared by all its instances in a process.


def example_of(cls: type) -> str | None:
    """Return an example annotation for a collection class, for error messages; None for other classes."""
    return next((text for kind, text in _EXAMPLES.items() if issubclass(cls, kind)), None)


def check_constants(cls: type, annotated: Collection[str]) -> None:
    """Raise `InvalidMachine` if an unannotated class attribute is mutable.

    Such an attribute would look like a field, but all machines in the process would share it, and snapshots would omit
    it.
    """
    for base in cls.__mro__:
        if base is not cls and "_typed" in vars(base):
            continue  # a machine class, which has had its own check
        for name, value in vars(base).items():
            if name not in annotated and not name.startswith("__") and can_change(value):
                kind = type(value)
                raise InvalidMachine(
                    f"{cls.__name__}.{name} = {shortened(value)} has no type; write "
                    f"{name}: {example_of(kind) or kind.__name__}, or {name}: ClassVar if it never changes"
                )


def can_change(value: Any) -> bool:
    """Return whether a value is mutable. By Python convention, most mutable values are unhashable."""
    if isinstance(value, (tuple, frozenset)):
        return any(map(can_change, value))
    if isinstance(value, MappingProxyType):
        return any(map(can_change, value.values()))
    if isinstance(value, (Iterator, Random)):
        return True
    kind = type(value)
    if dataclasses.is_dataclass(kind):
        is_frozen = kind.__dataclass_params__.frozen  # type: ignore[attr-defined]
        return not is_frozen or any(can_change(getattr(value, field.name)) for field in dataclasses.fields(kind))
    try:
        hash(value)
    except TypeError:
        return True
    return _has_attributes(value, kind)


def _has_attributes(value: Any, kind: type) -> bool:
    """Return whether a value is a stateful object, rather than a logger, module, function or descriptor."""
    return (
        getattr(kind, "__hash__", None) is object.__hash__
        and bool(getattr(value, "__dict__", None))
        and not callable(value)
        and not hasattr(kind, "__get__")
        and kind.__module__.partition(".")[0] not in sys.stdlib_module_names
    )
