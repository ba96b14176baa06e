"""What a machine's bytecode reveals: which fields each method may use, and which names it can reach.

This reads bytecode rather than source, because the source may be missing, or a deploy may already have replaced it.
"""

from __future__ import annotations

import dis
import hashlib
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from itertools import islice, pairwise
from types import CodeType, FunctionType, ModuleType
from typing import Any

from ..transactions.barriers import own_attributes

ANYTHING = "__dict__"
"""Among a method's names, this means that the method may use any attribute."""

MAX_PIECES = 200_000  # of a fingerprint; bounds the walk through a large library or table

_LIBRARIES = sys.stdlib_module_names | {"quorate", "pydantic", "loguru"}
_CONSTANTS = (type(None), int, float, str, bytes, Decimal, date, timedelta, Enum)
_ALARMS = {"alarm", "cancel_alarm"}
_LOADS = ("LOAD_FAST", "LOAD_DEREF", "STORE_FAST_LOAD_FAST")
_ACCESSES = ("LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR", "STORE_ATTR", "DELETE_ATTR", "COPY")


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
    # A call uses LOAD_METHOD in Python 3.11, and later a flag, which `argrepr` adds to the name.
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


@lru_cache(maxsize=16)
def noted_fingerprint(*things: object) -> bytes:
    """Return the coarse hash of some classes' code that a member writes to its notes; see `replay_check.py`.

    Other versions of Quorate read those notes, so the way in which it is computed must not change.
    """
    digest = hashlib.blake2b(digest_size=8)
    for piece in islice(_pieces(things), MAX_PIECES):
        digest.update(ascii(piece).encode())
    return digest.digest()


def mentions(cls: type, names: Collection[str]) -> bool:
    """Whether any of the names occurs in a class's methods, or in code to which they may pass the machine."""
    own = {name for each in names_by_method(cls).values() for name in each}
    beyond = islice(_pieces([cls]), MAX_PIECES) if ANYTHING in own else ()
    return any(each in names for each in (*own, *beyond) if isinstance(each, str))


def _pieces(things: Collection[object]) -> Iterator[object]:
    seen: dict[int, Any] = {}  # holds each object, so that its id is not reused
    pending: list[Any] = list(things)
    while pending:
        value = pending.pop()
        if isinstance(value, _CONSTANTS):
            yield hex(value) if type(value) is int else value  # `repr` rejects huge ints
        elif id(value) not in seen:
            seen[id(value)] = value
            pending.extend(_referents(value))


def _referents(value: Any) -> Iterator[Any]:
    if isinstance(value, CodeType):
        yield from (value.co_code, *value.co_names, *value.co_varnames, *value.co_consts)
    elif isinstance(value, FunctionType) and _is_users(value):
        yield from (value.__code__, value.__defaults__, value.__kwdefaults__)
        for cell in value.__closure__ or ():
            with suppress(ValueError):  # the variable is unbound
                yield cell.cell_contents
        names = sorted({name for code in nested(value.__code__) for name in code.co_names})
        for found in map(value.__globals__.get, names):
            is_module = isinstance(found, ModuleType) and is_users_module(found.__name__)
            yield from map(vars(found).get, names) if is_module else (found,)
    elif isinstance(value, type):
        for base in filter(_is_users, value.__mro__):
            for name, item in own_attributes(base).items():
                if (functions := _functions(item)) or not name.startswith("__"):
                    yield from (name, *(functions or [item]))
    elif isinstance(value, set | frozenset):
        yield from sorted(ascii(item) for item in value if isinstance(item, _CONSTANTS))
    elif isinstance(value, dict):
        yield from (*value, *value.values())
    elif isinstance(value, list | tuple):
        yield from value
    elif type(value).__name__ == "_lru_cache_wrapper":
        yield value.__wrapped__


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


def _is_users(thing: Any) -> bool:
    return is_users_module(str(thing.__module__))


def is_users_module(name: str) -> bool:
    """Whether a module is the user's. The simulator's own machines play that part too."""
    return name.partition(".")[0] not in _LIBRARIES or name.startswith("quorate.transport_sim.")
