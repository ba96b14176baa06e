"""Runs pydantic's validators and constraints. Pydantic is optional, so only a call that declares them imports it."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable
from functools import cache, partial, reduce
from importlib.util import find_spec
from typing import Annotated, Any

from ..containers import OrNone
from ..encoding import Misfit, Unacceptable
from ..failures import is_environmental
from ..kinds import Kind
from ..scalars import Converted, Plain
from .bounds import bounds_in

Check = Callable[[Any], Any]
"""Returns the value to use in place of its argument, which it leaves unchanged, or raises `Misfit`."""

# The attributes by which metadata declares more than a bound. `func` belongs to validators and predicates.
_CONSTRAINTS = ("func", "pattern", "strip_whitespace", "to_lower", "to_upper", "max_digits", "decimal_places")
_NOT_CHECKS = ("PlainSerializer", "WrapSerializer", "SerializeAsAny", "Discriminator", "Tag")
_ROUGHLY_AN_ADDRESS = r"^[^@\s]+@[^@\s]+$"


def checks_in(extras: Iterable[Any]) -> list[Any]:
    """Return the bounds and validators in the metadata of an `Annotated`, in order."""
    found = []
    for extra in extras:
        if type(extra) is list:
            found += checks_in(extra)
        elif _is_from_pydantic(extra) and hasattr(extra, "metadata"):  # `Field(...)`
            found += checks_in(extra.metadata)
        elif is_validator(extra) or bounds_in([extra]):
            found.append(extra)
    return found


def is_validator(extra: Any) -> bool:
    """Whether a piece of metadata declares more than bounds."""
    if not _is_from_pydantic(extra):
        return hasattr(extra, "__get_pydantic_core_schema__") and not bounds_in([extra])
    if type(extra).__name__ in _NOT_CHECKS:
        return False
    values = [getattr(extra, name, None) for name in _CONSTRAINTS]
    return hasattr(extra, "__get_pydantic_core_schema__") or any(each is not None for each in values)


def encoder_of(extra: Any) -> Check | None:
    """Return the inverse of metadata that decodes its input, as in `Json` and `Base64Bytes`; None for any other.

    Arguments arrive decoded, so such metadata must either not run, or get the encoded form back.
    """
    name = type(extra).__name__ if _is_from_pydantic(extra) else ""
    if name == "Json":
        from pydantic_core import to_json

        return reporting(to_json)
    return reporting(extra.encode) if name == "EncodedBytes" else None


def _is_from_pydantic(extra: Any) -> bool:
    is_instance = not isinstance(extra, type)
    return is_instance and type(extra).__module__.partition(".")[0] in ("annotated_types", "pydantic")


def validator(kind: Kind, extras: list[Any], inner: Check | None) -> Check:
    """Return the check that applies metadata to a value, as pydantic would. `inner` checks the value's contents."""
    # Built at the first use, so that metadata which pydantic rejects cannot keep a member from describing other calls.
    adapter = cache(partial(_adapter, kind, extras, inner))
    return reporting(lambda value: adapter().validate_python(value))


def _adapter(kind: Kind, extras: list[Any], inner: Check | None) -> Any:
    from pydantic import AfterValidator, ConfigDict, EmailStr, Field, TypeAdapter
    from pydantic_core import SchemaError

    if not find_spec("email_validator"):
        extras = [Field(pattern=_ROUGHLY_AN_ADDRESS) if extra is EmailStr else extra for extra in extras]
    if inner is not None:  # inside every function, so that one with mode "before" runs first
        at = next((at for at, extra in enumerate(extras) if hasattr(extra, "func")), len(extras))
        extras = [*extras[:at], AfterValidator(inner), *extras[at:]]
    annotation: Any = Annotated[_outermost(kind), *extras]
    try:
        return TypeAdapter(annotation)
    except SchemaError:  # the default engine takes linear time, and so lacks look-around and backreferences
        return TypeAdapter(annotation, config=ConfigDict(regex_engine="python-re"))


def _outermost(kind: Kind) -> Any:
    """Return a type for pydantic that does not make it look inside a value, where it would validate records again."""
    match kind:
        case Plain():
            return reduce(operator.or_, kind.declared)
        case Converted():
            return kind.cls
        case OrNone():
            return _outermost(kind.inner[0]) | None
    return Any


def reporting(validate: Check) -> Check:
    """Wrap the user's code, so that its exceptions reject the value."""

    def check(value: Any) -> Any:
        try:
            return validate(value)
        except Exception as error:
            if isinstance(error, Misfit) or is_environmental(error):
                raise
            raise _rejection(error) from error

    return check


def _rejection(error: Any) -> Misfit:
    is_pydantics = type(error).__module__.startswith("pydantic_core") and hasattr(error, "errors")
    details = error.errors() if is_pydantics else []  # an error in the declaration itself has none
    if not details:
        return Unacceptable(f"is invalid: {str(error) or type(error).__name__}")
    first = details[0]
    path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in first["loc"])
    return Unacceptable(f"is invalid: {first['msg'].removeprefix('Value error, ')}").within(path)


# Classes that validate their own fields


def is_pydantic(cls: type) -> bool:
    """Whether a class is a pydantic model or a pydantic dataclass."""
    return "__pydantic_validator__" in vars(cls)


def config_of(cls: type) -> dict[str, Any]:
    """Return the options that a class gives pydantic."""
    return getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})


def has_hooks(cls: Any) -> bool:
    """Whether constructing a class runs code that sees the whole instance, and so may change any field."""
    decorators = getattr(cls, "__pydantic_decorators__", None)
    return bool(
        hasattr(cls, "__post_init__")
        or getattr(cls, "__pydantic_post_init__", None)
        or getattr(cls, "__pydantic_custom_init__", False)
        or (decorators and (decorators.model_validators or decorators.root_validators))
    )


def has_constraining_options(cls: type) -> bool:
    """Whether a pydantic class constrains its strings or floats as a whole."""
    config = config_of(cls)
    return not config.get("allow_inf_nan", True) or any(name.startswith("str_") for name in config)


def has_field_validator(cls: Any, name: str) -> bool:
    """Whether a method of a pydantic class validates a field."""
    decorators = getattr(cls, "__pydantic_decorators__", None)
    methods = [*decorators.field_validators.values(), *decorators.validators.values()] if decorators else []
    return any({name, "*"} & set(each.info.fields) for each in methods)


def constructed(cls: Any, fields: dict[str, Any], is_nested: bool) -> Any:
    """Create an instance of a pydantic class, given values by field name.

    An enclosing pydantic class runs the class's own "after" and "wrap" validators on the instance, so they are left out
    if it `is_nested`.
    """
    from pydantic_core import ArgsKwargs

    declared = getattr(cls, "__pydantic_fields__", None) or cls.model_fields
    uses_aliases = config_of(cls).get("validate_by_alias", True)
    aliases = {name: declared[name].validation_alias for name in fields if uses_aliases}
    options = {}
    if all(isinstance(alias, str | None) for alias in aliases.values()):
        fields = {aliases.get(name) or name: value for name, value in fields.items()}  # as "before" validators expect
    else:
        options = {"by_alias": False, "by_name": True}
    given: Any = fields if hasattr(cls, "model_fields") else ArgsKwargs((), fields)
    if getattr(cls, "__pydantic_root_model__", False):
        given = fields.get("root", declared["root"].default)
    if is_nested and cls.__pydantic_decorators__.model_validators:
        core = _without_outer_validators(cls)
    else:
        core = cls.__pydantic_validator__
    if isinstance(given, ArgsKwargs):
        options["self_instance"] = cls.__new__(cls)  # as in `__init__`; a strict dataclass accepts nothing else
    return core.validate_python(given, **options)


@cache
def _without_outer_validators(cls: Any) -> Any:
    from pydantic_core import SchemaValidator, core_schema

    schema = cls.__pydantic_core_schema__
    definitions = schema.get("definitions", [])
    while schema["type"] in ("definitions", "definition-ref", "function-after", "function-wrap"):
        schema = schema.get("schema") or next(each for each in definitions if each["ref"] == schema["schema_ref"])
    build = partial(SchemaValidator, core_schema.definitions_schema(schema, definitions), schema.get("config"))
    try:
        return build(_use_prebuilt=False)  # else a recursive class gets its complete validator back
    except TypeError:  # earlier versions of pydantic lack the option
        return build()
