"""Resolves the aliases that `type` statements define (PEP 695)."""

from __future__ import annotations

from types import GenericAlias
from typing import Any, TypeVarTuple, get_args, get_origin

from .errors import UNDEFINED, InvalidMachine, undefined_name_error
from .type_names import written


def is_alias(annotation: Any) -> bool:
    """Whether an annotation is an alias, with or without type arguments. `typing_extensions` has its own class."""
    return type(get_origin(annotation) or annotation).__name__ == "TypeAliasType"


def value_of(annotation: Any) -> Any:
    """Return what an alias stands for, with its type arguments filled in. The result may contain other aliases.

    Raises:
        InvalidMachine: the alias is recursive, names something undefined, or does not take these arguments.
    """
    alias = get_origin(annotation) or annotation
    if _is_recursive(alias):
        raise InvalidMachine(f"the type alias {alias.__name__} is recursive; use a dataclass, or Any")
    if alias is annotation:
        return alias.__value__
    # Subscription fills in variables in the order of their first use, so list them before the value.
    variables = [next(iter(each)) if isinstance(each, TypeVarTuple) else each for each in alias.__type_params__]
    template: Any = GenericAlias(tuple, (*variables, alias.__value__))
    try:
        return get_args(template[get_args(annotation)])[-1]
    except TypeError:
        expected = f"{alias.__name__}[{', '.join(each.__name__ for each in alias.__type_params__)}]"
        raise InvalidMachine(f"{written(annotation)} does not match {expected}; give each parameter one type") from None


def _is_recursive(alias: Any) -> bool:
    """Whether an alias contains itself, other than through a class's fields."""
    seen = set()
    pending = [_evaluated(alias)]
    while pending:
        annotation = pending.pop()
        pending += get_args(annotation)
        head = get_origin(annotation) or annotation
        if hasattr(head, "__supertype__"):  # NewType
            pending.append(head.__supertype__)
        elif is_alias(head) and head not in seen:
            seen.add(head)
            pending.append(_evaluated(head))
    return alias in seen


def _evaluated(alias: Any) -> Any:
    try:
        return alias.__value__
    except UNDEFINED as error:
        raise undefined_name_error(f"the type alias {alias.__name__}", error) from error
    except TypeError as error:
        raise InvalidMachine(
            f"the type alias {alias.__name__} is invalid: {error}; if a method hides one of its types, move the alias "
            "out of the class"
        ) from None
