"""Checks a machine's class attributes, which are shared by all its instances in a process."""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Collection, Iterator
from dataclasses import fields, is_dataclass
from random import Random
from reprlib import repr as shortened
from types import MappingProxyType
from typing import Any

from .errors import InvalidMachine

_EXAMPLES: dict[type, str] = {
    dict: "dict[str, int]",
    list: "list[int]",
    set: "set[int]",
    frozenset: "frozenset[int]",
    deque: "deque[int]",
    tuple: "tuple[int, ...]",
    bytearray: "bytes",
}


def example_of(cls: type) -> str | None:
    """Return an example annotation for a collection class, for error messages; None for other classes."""
    return next((text for kind, text in _EXAMPLES.items() if issubclass(cls, kind)), None)


def check_constants(cls: type, annotated: Collection[str]) -> None:
    """Raise `InvalidMachine` if an unannotated class attribute is mutable.

    Such an attribute would look like a field, but all machines in the process would share it, and snapshots would omit
    it.
    """
    for base in cls.__mro__:
        if "_typed" in vars(base):
            continue  # a machine class, checked when it was defined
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
    if is_dataclass(kind):
        is_frozen = kind.__dataclass_params__.frozen  # type: ignore[attr-defined]
        return not is_frozen or any(can_change(getattr(value, field.name)) for field in fields(kind))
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
