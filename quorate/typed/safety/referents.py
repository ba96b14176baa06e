"""Lists what a function, a class or a constant refers to, so that `fingerprints.py` hashes it alike in every process.

Of the standard library and Quorate, only the names are hashed. The same goes for their live objects, such as loggers,
locks, `os.environ` and a `Member`. In any other doubtful case, the value is included. A needless difference only costs
a switch, whereas a missed one lets two different releases apply entries as if they were the same code.
"""

from __future__ import annotations

import dis
import inspect
import os
import re
import sys
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from decimal import Context
from enum import Enum
from functools import cache, cached_property, lru_cache
from importlib.machinery import PathFinder
from importlib.util import resolve_name
from itertools import takewhile
from pathlib import Path, PurePath
from struct import Struct
from types import (
    BuiltinFunctionType,
    CodeType,
    FunctionType,
    MappingProxyType,
    MemberDescriptorType,
    MethodType,
    ModuleType,
)
from typing import Any, NamedTuple

from ..transactions.barriers import own_attributes
from .bytecode import is_users_module, nested

_DAY_S = 86_400
_ABSENT = object()
_LOCAL_PATH = type(Path())
_ATTRIBUTE_LOADS = ("LOAD_ATTR", "LOAD_METHOD")
_CACHE = re.compile("cache|memo", re.IGNORECASE)
# The library modules whose objects are values: those that `pickle` describes, and those that their attributes do.
_PICKLED = re.compile(r"_?(builtins|array|datetime|decimal|fractions|ipaddress|operator|types|typing|uuid|zoneinfo)\b")
_PLAIN = re.compile(
    r"(argparse|calendar|collections|configparser|functools|json|pydantic|statistics|string|textwrap)\b"
)
_CODE = (type, FunctionType, BuiltinFunctionType, ModuleType, property, classmethod, staticmethod)
_WRAPPED = ("fget", "fset", "fdel", "__func__", "__wrapped__", "func", "args", "keywords", "kwds")
_VIEWS: tuple[type, ...] = (type({}.keys()), type({}.values()), type({}.items()))
_BOOKKEEPING = frozenset(("_abc_impl", "_value2member_map_", "_typed", "_attributes_set"))
_DECLARATIONS = frozenset(("__match_args__", "__pydantic_config__", "__pydantic_fields__", "__private_attributes__"))


class Step(NamedTuple):
    """A bytecode instruction, with its operand resolved.

    The raw operand is an index into a table of constants or names, and would change if the user only added a docstring.
    """

    operation: str
    operand: Any


@lru_cache(maxsize=4096)
def steps_of(code: CodeType) -> list[Step]:
    """Return the instructions of a code object."""
    steps = []
    for each in dis.get_instructions(code):
        if each.opcode in dis.hasconst:
            steps.append(Step(each.opname, code.co_consts[each.arg or 0]))
        elif each.opname != "EXTENDED_ARG":
            is_name = isinstance(each.argval, str)
            steps.append(Step(each.opname, each.argval if is_name else each.arg))
    return steps


def parts_of(value: Any, package: str) -> Iterator[Any]:
    """Yield everything that decides how a value behaves, except for the items of a set, which have no order.

    Of an installed package other than the machine's own `package`, only code and constants count. Its variables hold
    registries, clients and caches, which differ in each process, and lead to the rest of the heap.
    """
    cls = type(value)  # a lazy proxy would evaluate itself for `isinstance`
    if cls is tuple or cls is list:  # first, for the rows of a large table
        yield from (cls.__name__, *value)
    elif cls is CodeType:
        yield from (value.co_argcount, value.co_posonlyargcount, value.co_kwonlyargcount, value.co_exceptiontable)
        yield from (value.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS), value.co_varnames)
        for step in steps_of(value):
            yield from step
    elif cls is FunctionType:
        yield from _function(value, _is_dependency(str(value.__globals__.get("__name__")), package))
    elif cls is MethodType:
        yield from (value.__func__, value.__self__)
    elif cls is BuiltinFunctionType or cls.__base__ is BuiltinFunctionType:
        yield from (value.__qualname__, value.__self__)
    elif issubclass(cls, ModuleType):
        is_own = _is_users(value.__name__) and not _is_dependency(value.__name__, package)
        yield from _public(vars(value)) if is_own else [value.__name__]
    elif issubclass(cls, type):
        yield from _class(value, _is_dependency(str(value.__module__), package))
    else:
        yield cls
        yield from _instance(value)


def attributes_of(cls: type) -> list[tuple[str, Any]]:
    """Return the methods and constants that a user's class itself defines."""
    if not _is_users(str(cls.__module__)):
        return []
    return [
        (name, item)
        for name, item in sorted(own_attributes(cls).items())
        if name not in _BOOKKEEPING and (not name.startswith("__") or name in _DECLARATIONS or _is_method(name, item))
    ]


def is_clock_reading(seconds: float) -> bool:
    """Whether a number looks like a timestamp that was read from the clock, as by `STARTED = time.time()`.

    Such a constant differs in every process, so a fingerprint must ignore it. It is recognized by lying within the last
    day, and by having a fraction that is not round.
    """
    return 0 <= time.time() - seconds < _DAY_S and f"{seconds:.6f}"[-5:] not in ("00000", "99000", "99999")


def _is_method(name: str, item: Any) -> bool:
    is_annotations = name.startswith("__annotate")
    return not is_annotations and (callable(item) or type(item) in (classmethod, property))


def _public(namespace: dict[str, Any]) -> list[tuple[str, Any]]:
    return [(name, item) for name, item in sorted(namespace.items()) if not name.startswith("__")]


@cache
def _is_users(module: str) -> bool:
    if module.partition(".")[0] not in sys.stdlib_module_names:
        return is_users_module(module)
    file = getattr(sys.modules.get(module), "__file__", None) or ""  # a user's `mailbox.py` hides the library's
    return file.endswith(".py") and not file.startswith(os.path.dirname(inspect.__file__))


def _is_dependency(module: str, package: str) -> bool:
    file = str(getattr(sys.modules.get(module), "__file__", ""))
    return module.partition(".")[0] != package and ("site-packages" in file or "dist-packages" in file)


def _is_fixed(name: str, value: Any) -> bool:
    """Whether a dependency's variable is code, or a constant by its name and its type."""
    cls = type(value)
    if issubclass(cls, _CODE):
        return True
    return name.isupper() and not _CACHE.search(name) and (issubclass(cls, Enum) or not _is_users(str(cls.__module__)))


# Functions


def _function(function: FunctionType, is_dependency: bool) -> Iterator[Any]:
    code = function.__code__
    cells = {}
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable is unbound
            cells[name] = cell.cell_contents
    module = str(function.__globals__.get("__name__"))  # `wraps` overwrites `__module__`
    if not _is_users(module):
        yield from (module, code.co_qualname, vars(function).get("registry"))  # that of `singledispatch`
        yield from filter(callable, cells.values())
        return
    yield from (code.co_name, code, function.__defaults__, function.__kwdefaults__)
    bodies = [steps_of(each) for each in nested(code)]
    caches = {name for steps in bodies for name in _caches(steps)}
    yield from (each for each in _public(vars(function)) if each[0] not in caches)
    if not is_dependency:
        yield from _reflected(function)
    for steps in bodies:
        for at, (operation, name) in enumerate(steps):
            if operation == "IMPORT_NAME" and not is_dependency:
                yield from _imported(function, "." * steps[at - 2].operand + name, steps[at - 1].operand)
            elif operation.startswith("LOAD_") and operation.endswith(("GLOBAL", "GLOBALS", "NAME", "DEREF")):
                scope = cells if operation.endswith("DEREF") else function.__globals__
                if name in scope and name not in caches and name != "__name__" and name.isidentifier():  # not pytest's
                    loads = takewhile(lambda step: step.operation in _ATTRIBUTE_LOADS, steps[at + 1 :])
                    path = [step.operand for step in loads]
                    value = _narrowed(scope[name], path)
                    if not is_dependency or scope is cells or any(_is_fixed(each, value) for each in (name, *path)):
                        yield from (name, value)


def _reflected(function: FunctionType) -> Iterator[Any]:
    """Yield what a function may find without naming it: the rest of its module, or the subclasses of a class."""
    code = function.__code__
    scope = function.__globals__
    names = {name for each in nested(code) for name in each.co_names}
    loaded = {step.operand for each in nested(code) for step in steps_of(each) if step.operation == "LOAD_GLOBAL"}
    if loaded & ({"globals", "eval"} - scope.keys()) or ("__name__" in loaded and "modules" in names):
        yield from _public(scope)
    if "__subclasses__" in names:
        owner = code.co_qualname.partition(".")[0]
        for name in sorted({owner, *loaded} & scope.keys()):
            yield from _subclasses(scope[name])


def _subclasses(value: Any) -> Iterator[type]:
    if issubclass(type(value), type) and _is_users(str(value.__module__)):
        for each in type.__subclasses__(value):
            yield each
            yield from _subclasses(each)


def _caches(steps: Sequence[Step]) -> Iterator[str]:
    """Yield the variables that are caches, which a fingerprint must ignore.

    A variable counts if its name suggests a cache and this code fills it. One that meets only one of these conditions
    may be a real constant.
    """
    for at, (operation, name) in enumerate(steps[:-2]):
        if type(name) is str and _CACHE.search(name):
            is_filled = steps[at + 2].operation == "STORE_SUBSCR" or steps[at + 1].operand == "setdefault"
            if is_filled or operation == "STORE_GLOBAL":
                yield name


def _narrowed(value: Any, path: list[str]) -> Any:
    """Follow a chain of attribute accesses as far as is safe, and return the value at its end.

    For `settings.fee`, only the fee should be in the fingerprint, because the other settings may differ from host to
    host.
    """
    if "logger" in path:
        return None  # `app.logger` is computed, so it would lead through the whole web application
    for name in path:
        cls = type(value)
        if issubclass(cls, ModuleType):
            if not _is_users(value.__name__):
                break
        elif issubclass(cls, type):
            found = inspect.getattr_static(value, name, _ABSENT)
            if not _is_users(str(value.__module__)) or hasattr(type(found), "__get__"):
                break
        elif not _has_state(cls) or not (name in _state(value) or name.isupper()):  # Django's settings are lazy
            break
        if isinstance(inspect.getattr_static(cls, name, None), property):
            break
        try:
            value = getattr(value, name)
        except Exception:
            return None if issubclass(cls, ModuleType) else value
    return value


def _imported(function: FunctionType, name: str, wanted: tuple[str, ...] | None) -> Iterator[Any]:
    """Yield what an `import` inside a function brings. It is not run here, because it may start the program again."""
    with suppress(ImportError):
        name = resolve_name(name, function.__globals__.get("__package__"))
    if not _is_users(name):
        return
    module = sys.modules.get(name)
    if module is None:
        yield _source(name)
    elif wanted is None:
        yield module
    namespace = {} if module is None else vars(module)
    for each in wanted or ():
        yield namespace[each] if each in namespace else _source(f"{name}.{each}")


def _source(module: str) -> bytes | None:
    folders: list[str] | None = None
    file = None
    for name in module.split("."):
        found = PathFinder.find_spec(name, folders)
        if found is None:
            return None
        folders = list(found.submodule_search_locations or ())
        file = found.origin
    try:
        return Path(file).read_bytes().replace(b"\r\n", b"\n") if file else None  # Git may convert line endings
    except OSError:
        return None


# Classes and their instances


def _class(cls: type, is_dependency: bool) -> Iterator[Any]:
    yield "PosixPath" if cls is _LOCAL_PATH else cls.__name__  # the same on every system
    if _is_users(str(cls.__module__)):
        yield from (type(cls), cls.__bases__)
        yield from (each for each in attributes_of(cls) if not is_dependency or _is_fixed(*each))
        yield from _options(cls)
    else:
        yield cls.__module__.partition(".")[0]


def _options(cls: type) -> Iterator[Any]:
    """Yield the arguments of `field` and of pydantic's decorators. The tables that hold them differ in each process."""
    for name, field in vars(cls).get("__dataclass_fields__", {}).items():
        yield from (name, field.metadata)
    if (decorators := vars(cls).get("__pydantic_decorators__")) is not None:
        for table in _state(decorators).values():
            yield from ((name, each.info) for name, each in table.items())


def _instance(value: Any) -> Iterator[Any]:
    cls = type(value)
    if issubclass(cls, Enum):
        yield from (value._name_, value._value_)
        yield from (each for each in _state(value).items() if not each[0].endswith("_"))
        return
    if issubclass(cls, dict | MappingProxyType):
        for pair in list(value.items()):
            yield from pair
        yield getattr(value, "default_factory", None) if hasattr(cls, "default_factory") else None
    elif issubclass(cls, (list, tuple, *_VIEWS)):
        yield from list(value)
    elif issubclass(cls, deque):
        yield from (value.maxlen, *value)
    elif cls is re.Pattern:
        yield from (value.pattern, value.flags)
    elif cls is Struct:
        yield value.format
    elif cls is Context:  # its flags record what has happened
        yield re.sub(r"flags=\[.*?\]", "", repr(value))
    elif issubclass(cls, PurePath):
        yield value.as_posix() if cls is _LOCAL_PATH else str(value)
    elif cls is datetime and 1970 < value.year < 3000 and is_clock_reading(value.timestamp()):
        return
    elif cls in (property, classmethod, staticmethod) or cls.__module__ in ("contextlib", "functools"):
        yield from (getattr(value, name, None) for name in _WRAPPED)
    elif not issubclass(cls, set | frozenset) and _is_native_value(cls):
        with suppress(Exception):
            yield value.__reduce_ex__(2)
    if _has_state(cls):
        yield from sorted(_state(value).items())


def _is_native_value(cls: type) -> bool:
    """Whether instances hold data outside their attributes, as a `Decimal`, a subclass of `str` or an array does."""
    for base in cls.__mro__[:-1]:
        module = str(base.__module__)
        is_extension = type(vars(base).get("__new__")) is BuiltinFunctionType and _is_users(module)
        if is_extension or (_PICKLED.match(module) and base.__name__ not in ("Generic", "Protocol")):
            return True
    return False


def _has_state(cls: type) -> bool:
    module = str(cls.__module__)
    if any(base.__module__ in ("logging", "threading") for base in cls.__mro__):
        return False
    return _is_users(module) or _PLAIN.match(module) is not None or cls.__name__ == "SimpleNamespace"


def _state(value: Any) -> dict[str, Any]:
    """Return an object's attributes, without running its code, and without those that are computed on first use."""
    state: dict[str, Any] = {}
    with suppress(AttributeError):
        state |= object.__getattribute__(value, "__dict__")
    for base in type(value).__mro__:
        for name, item in vars(base).items():
            if type(item) is cached_property:
                state.pop(name, None)
            elif type(item) is MemberDescriptorType:
                with suppress(AttributeError):
                    state[name] = item.__get__(value)
    return {
        name: item
        for name, item in state.items()
        if name not in _BOOKKEEPING and (not name.startswith("__") or name.startswith(("__pydantic", "__wrapped")))
    }
