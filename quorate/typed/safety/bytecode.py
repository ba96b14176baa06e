"""Which fields each method of a machine may use, and which methods may be alarms.

Stored schemas hold both answers, so they must stay the same for an unchanged class.

This reads bytecode rather than source, because the source may be missing, or a deploy may already have replaced it.
"""

from __future__ import annotations

import dis
import sys
from collections.abc import Iterator
from functools import lru_cache
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any

ANYTHING = "__dict__"
"""Among a method's names, this means that the method may use any attribute."""

_LIBRARIES = sys.stdlib_module_names | {"quorate", "pydantic", "loguru"}
_ALARMS = {"alarm", "cancel_alarm"}
_LOADS = ("LOAD_FAST", "LOAD_DEREF", "STORE_FAST_LOAD_FAST")
_ACCESSES = ("LOAD_ATTR", "LOAD_SUPER_ATTR", "STORE_ATTR", "DELETE_ATTR", "COPY")


@lru_cache(maxsize=16)
def names_by_method(cls: type) -> dict[str, set[str]]:
    """Return, for each method, the attribute names in its code and in that of the methods that it mentions."""
    direct: dict[str, set[str]] = {}
    for name, code in _methods(cls):
        direct.setdefault(name, set()).update(_names(code))
    closed = {}
    for method in direct:
        names: set[str] = set()
        pending = [method]
        while pending:
            found = direct.get(pending.pop(), set()) - names
            names |= found
            pending += found
        closed[method] = names
    return closed


@lru_cache(maxsize=16)
def alarm_methods(cls: type) -> list[str]:
    """Return the methods that may be alarms.

    `self.alarm(ms, self.expire)` refers to a method without calling it. So this looks for such references in the code
    that sets or cancels alarms.
    """
    names = names_by_method(cls)
    codes = [code for name, method in _methods(cls) if names[name] & _ALARMS for code in nested(method)]
    steps = (step for code in codes for step in dis.get_instructions(code))
    # A call sets a flag, which `argrepr` adds to the name.
    return sorted(names.keys() & {step.argrepr for step in steps if step.opname in ("LOAD_ATTR", "LOAD_SUPER_ATTR")})


def _methods(cls: type) -> Iterator[tuple[str, CodeType]]:
    for base in filter(_is_users, cls.__mro__):
        for name, value in vars(base).items():
            yield from ((name, function.__code__) for function in _functions(value))


def _names(method: CodeType) -> Iterator[str]:
    this = method.co_varnames[0] if method.co_argcount else None
    if this is None:
        yield ANYTHING
    for code in nested(method):
        yield from code.co_names
        steps = (each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG")
        for step, following in pairwise(steps):
            if step.opname.startswith(_LOADS):
                *others, last = step.argval if type(step.argval) is tuple else (step.argval,)
                if this in others or (last == this and following.opname not in _ACCESSES):
                    yield ANYTHING  # the machine itself is passed on


def _functions(value: Any) -> list[FunctionType]:
    """Return the functions behind a class attribute, such as a property's getter and setter."""
    found = [value]
    if hasattr(type(value), "__get__"):
        found += [getattr(value, name, None) for name in ("fget", "fset", "__func__", "func", "__wrapped__")]
    return [each for each in found if isinstance(each, FunctionType)]


def nested(code: CodeType) -> Iterator[CodeType]:
    """Yield a code object and those inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from nested(constant)


def _is_users(cls: type) -> bool:
    """Whether a class is the user's. The simulator's own machines play that part too."""
    module = str(cls.__module__)
    return module.partition(".")[0] not in _LIBRARIES or module.startswith("quorate.transport_sim.")
