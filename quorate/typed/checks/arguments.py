"""Compiles the annotation of an argument into the functions that construct and check its values.

A record that a Python caller passes has been through its constructor, whereas one that is decoded from JSON has not.
`Construction` makes up for that. From then on both are alike, and `Validation` runs what no constructor has run.
"""

from __future__ import annotations

from collections import abc
from collections.abc import Callable, Iterable
from copy import copy
from dataclasses import MISSING, is_dataclass
from enum import Enum
from functools import partial
from typing import Any, NamedTuple, get_args, get_origin

from ..annotations import UNIONS, Kinds, members_of, unwrapped
from ..containers import Natural, OneOf, OrNone
from ..encoding import REQUEST_2, Misfit, Unacceptable
from ..kinds import Kind
from ..scalars import Choice, Member
from ..transactions.barriers import set_in_model
from . import validators
from .bounds import bounds_in, check_value
from .validators import Check, encoder_of, is_pydantic, is_validator, reporting

_IsDefault = Callable[[Any, Any], bool]  # takes a record and a field's value; a default is never checked


class ArgumentChecks(NamedTuple):
    """The declared checks of one argument. Both functions expect a value that has the argument's type.

    Attributes:
        construct: runs the constructors' checks on a decoded value.
        validate: runs all other checks.
        needs_class: whether there is more to check than the bounds in a description.
    """

    construct: Check
    validate: Check
    needs_class: bool


def checks_of(annotation: Any) -> ArgumentChecks | None:
    """Return the checks that an argument's annotation declares at any depth, or None if there are none."""
    construction = Construction()
    validation = Validation()
    construct = construction.of(annotation)
    validate = validation.of(annotation)
    needs_class = construction.needs_class or validation.needs_class
    if not (needs_class or validation.has_bounds):
        return None
    if not construction.needs_class:
        construct = None  # the constructors would only repeat the bounds
    return ArgumentChecks(construct or _unchanged, validate or _unchanged, needs_class)


class _Compiler:
    """Walks an annotation. Subclasses say what to do with metadata and records; None stands for nothing to do.

    `in_pydantic` says whether a value lies inside a pydantic class, whose constructor validates it.
    """

    def __init__(self) -> None:
        self.needs_class = False
        self._records: dict[tuple[type, bool], Check | None] = {}

    def of(self, annotation: Any, in_pydantic: bool = False) -> Check | None:
        if (layer := unwrapped(annotation)) is not None:
            inner, metadata = layer
            extras = validators.checks_in(metadata)
            return self._annotated(inner, extras, in_pydantic) if extras else self.of(inner, in_pydantic)
        origin = get_origin(annotation)
        parts = get_args(annotation)
        if origin in UNIONS:
            return self._union(parts, in_pydantic)
        if isinstance(origin, type):
            checks = [self.of(part, in_pydantic) for part in parts if part is not ...]
            if not any(checks):
                return None
            if issubclass(origin, abc.Mapping):
                check_key = checks[0]
                check_item = checks[1] if len(checks) > 1 else None  # a `Counter` names only its keys
                return partial(_check_mapping, check_key or _unchanged, check_item or _unchanged)
            if origin is tuple and ... not in parts:
                return partial(_check_row, [check or _unchanged for check in checks])
            return partial(_check_items, checks[0] or _unchanged)
        if not isinstance(annotation, type) or issubclass(annotation, Enum) or members_of(annotation) is None:
            return None
        entry = annotation, in_pydantic
        if entry not in self._records:
            self._records[entry] = lambda value: (self._records[entry] or _unchanged)(value)  # for a recursive class
            self._records[entry] = self._record(annotation, in_pydantic)
        return self._records[entry]

    def _union(self, parts: tuple[Any, ...], in_pydantic: bool) -> Check | None:
        checks = [self.of(part, in_pydantic) for part in parts]
        if not any(checks):
            return None
        if len(parts) == 2 and type(None) in parts:
            return partial(_check_optional, checks[0] or checks[1] or _unchanged)
        return partial(_check_union, [(_kind(part), check) for part, check in zip(parts, checks, strict=True)])

    def _fields(self, cls: Any, annotations: dict[str, Any], in_pydantic: bool) -> Check | None:
        default_tests = _default_tests(cls)
        fields = []
        for name, annotation in annotations.items():
            if check := self.of(annotation, in_pydantic):
                fields.append((name, check, default_tests[name]))
        return partial(_check_fields, fields) if fields else None

    def _annotated(self, inner: Any, extras: list[Any], in_pydantic: bool) -> Check | None:
        raise NotImplementedError

    def _record(self, cls: Any, in_pydantic: bool) -> Check | None:
        raise NotImplementedError


class Validation(_Compiler):
    """Runs the checks that no constructor has run.

    Inside a pydantic class, it only confirms the bounds, since a field may have been assigned later. It skips the
    fields that a validator may have changed: the limit on a password's length does not apply to its hash.
    """

    has_bounds = False

    def _annotated(self, inner: Any, extras: list[Any], in_pydantic: bool) -> Check | None:
        if in_pydantic and any(map(is_validator, extras)):
            return None
        contents = self.of(inner, in_pydantic)
        extras = [each for each in extras if encoder_of(each) is None]
        if not extras:
            return contents
        if any(map(is_validator, extras)):
            self.needs_class = True
            return validators.validator(_kind(inner), extras, contents)
        if in_pydantic and any(map(is_validator, _checks_within(inner))):
            return contents  # they may have changed the value or its length
        self.has_bounds = True
        if not _has_described_bounds(_kind(inner)):
            self.needs_class = True
        if in_pydantic:  # its verdict differs from ours in rare cases, such as a float that is almost a multiple
            return partial(_confirm, validators.validator(_kind(inner), extras, contents))
        return partial(_check_bounds, bounds_in(extras), contents or _unchanged)

    def _union(self, parts: tuple[Any, ...], in_pydantic: bool) -> Check | None:
        if sum(self.of(part, in_pydantic) is not None for part in parts) > 1:
            self.needs_class = True  # a description merges alternatives of the same type
        return super()._union(parts, in_pydantic)

    def _record(self, cls: Any, in_pydantic: bool) -> Check | None:
        in_pydantic = in_pydantic or is_pydantic(cls)
        if in_pydantic and validators.has_hooks(cls):
            return None
        annotations = {
            name: annotation
            for name, annotation, *_ in members_of(cls) or ()
            if not validators.has_field_validator(cls, name)
        }
        return self._fields(cls, annotations, in_pydantic)


class Construction(_Compiler):
    """Runs the checks of constructors on decoded records, from the inside out."""

    def _annotated(self, inner: Any, extras: list[Any], in_pydantic: bool) -> Check | None:
        if in_pydantic and any(map(is_validator, extras)):
            self.needs_class = True
            for extra in extras:
                if encode := encoder_of(extra):
                    return encode  # the constructor decodes the value, and validates its contents
        return self.of(inner, in_pydantic)

    def _record(self, cls: Any, in_pydantic: bool) -> Check | None:
        annotations = {name: annotation for name, annotation, *_ in members_of(cls) or ()}
        is_plain_dataclass = not is_pydantic(cls) and is_dataclass(cls)
        is_inside = is_pydantic(cls) or (in_pydantic and not is_plain_dataclass)
        check_fields = self._fields(cls, annotations, is_inside)
        steps = [check_fields] if check_fields else []
        if is_pydantic(cls):
            has_methods = any(validators.has_field_validator(cls, name) for name in annotations)
            if has_methods or validators.has_hooks(cls) or validators.has_constraining_options(cls):
                self.needs_class = True
            if not (in_pydantic and validators.config_of(cls).get("revalidate_instances") == "always"):
                steps.append(reporting(partial(_construct, _default_tests(cls), in_pydantic)))
        elif is_plain_dataclass:
            if hasattr(cls, "__post_init__"):
                self.needs_class = True
                steps.append(reporting(partial(_post_init, _init_variables(cls))))
            if in_pydantic:  # pydantic does not look inside an instance
                validation = Validation()
                steps.append(validation.of(cls) or _unchanged)
                if validation.needs_class:
                    self.needs_class = True
        return partial(_in_order, steps) if steps else None


def _kind(annotation: Any) -> Kind:
    kinds = Kinds()
    kind = kinds.of(annotation)
    kinds.finish()
    return kind


def _has_described_bounds(kind: Kind) -> bool:
    """Whether a description shows the bounds of a type, so that a JSON caller can check them."""
    if isinstance(kind, OrNone | OneOf):
        return all(map(_has_described_bounds, kind.inner))
    return not isinstance(kind, Natural | Choice | Member)


def _checks_within(annotation: Any) -> Iterable[Any]:
    """Yield the bounds and validators of an annotation and of its type arguments."""
    layer = unwrapped(annotation)
    if layer is None:
        for part in get_args(annotation):
            yield from _checks_within(part)
    else:
        inner, metadata = layer
        yield from validators.checks_in(metadata)
        yield from _checks_within(inner)


def _default_tests(cls: Any) -> dict[str, _IsDefault]:
    """Return, for each field of a record, the test of whether it has been left at its default."""
    if hasattr(cls, "model_fields_set"):
        return {name: partial(_is_unset, name) for name in cls.model_fields}
    tests: dict[str, _IsDefault] = {}
    for name, _, make_default, is_constant in members_of(cls) or ():
        if is_pydantic(cls):
            default = cls.__pydantic_fields__[name].default  # the dataclass knows only the `Field(...)`
        elif make_default and is_constant and not issubclass(cls, dict):
            default = make_default()
        else:
            default = MISSING
        tests[name] = partial(_equals, default)
    return tests


def _is_unset(name: str, record: Any, _: Any) -> bool:
    return name not in record.model_fields_set


def _equals(default: Any, _: Any, value: Any) -> bool:
    return type(value) is type(default) and bool(value == default)


def _init_variables(cls: Any) -> dict[str, Any]:
    """Return the default of each `InitVar` of a dataclass."""
    declared = cls.__dataclass_fields__.values()
    return {each.name: each.default for each in declared if each._field_type.name == "_FIELD_INITVAR"}


# The compiled functions; `partial` supplies all arguments but the value.


def _unchanged(value: Any) -> Any:
    return value


def _at(step: str, check: Check, value: Any) -> Any:
    try:
        return check(value)
    except Misfit as misfit:
        raise misfit.within(step) from misfit.__cause__


def _in_order(steps: list[Check], value: Any) -> Any:
    for step in steps:
        value = step(value)
    return value


def _confirm(check: Check, value: Any) -> Any:
    check(value)
    return value


def _check_bounds(bounds: dict[str, Any], contents: Check, value: Any) -> Any:
    value = contents(value)
    check_value(bounds, value)
    return value


def _check_optional(check: Check, value: Any) -> Any:
    return None if value is None else check(value)


def _check_union(alternatives: list[tuple[Kind, Check | None]], value: Any) -> Any:
    """Accept a value if any alternative of its type does."""
    problem = None
    for kind, check in alternatives:
        try:
            kind.encode(value, REQUEST_2)
        except Misfit:
            continue
        try:
            return value if check is None else check(value)
        except Misfit as misfit:
            problem = problem or misfit
    if problem is not None:
        raise problem
    return value  # such as an enum's value, in a model with `use_enum_values`


def _check_items(check: Check, value: Any) -> Any:
    is_set = isinstance(value, abc.Set)
    return type(value)([_at("[…]" if is_set else f"[{at}]", check, item) for at, item in enumerate(value)])


def _check_row(checks: list[Check], value: Any) -> Any:
    return tuple([_at(f"[{at}]", *pair) for at, pair in enumerate(zip(checks, value, strict=True))])


def _check_mapping(check_key: Check, check_item: Check, value: Any) -> Any:
    checked = copy(value)  # keeps the class, and the factory of a defaultdict
    checked.clear()
    for key, item in value.items():
        checked[_at("[…]", check_key, key)] = _at("[…]", check_item, item)
    return checked


def _check_fields(fields: list[tuple[str, Check, _IsDefault]], record: Any) -> Any:
    is_dict = isinstance(record, dict)
    changed = {}
    for name, check, is_default in fields:
        if is_dict and name not in record:
            continue
        value = record[name] if is_dict else getattr(record, name)
        if is_default(record, value):
            continue
        checked = _at(f".{name}", check, value)
        if checked is not value:
            changed[name] = checked
    if not changed:
        return record
    if is_dict:
        return record | changed
    if isinstance(record, tuple):
        return record._replace(**changed)  # type: ignore[attr-defined]
    record = copy(record)
    set_field = set_in_model if hasattr(type(record), "model_fields_set") else object.__setattr__
    for name, value in changed.items():
        set_field(record, name, value)
    return record


def _construct(default_tests: dict[str, _IsDefault], is_nested: bool, record: Any) -> Any:
    declared = getattr(record, "__dataclass_fields__", {})
    values = {name: getattr(record, name) for name in default_tests if name not in declared or declared[name].init}
    given = {name: value for name, value in values.items() if not default_tests[name](record, value)}
    return validators.constructed(type(record), given, is_nested)


def _post_init(variables: dict[str, Any], record: Any) -> Any:
    for name, default in variables.items():
        if default is MISSING:
            raise Unacceptable(f"needs the InitVar {name}, which JSON cannot carry; give it a default")
    record = copy(record)
    record.__post_init__(*variables.values())
    return record
