"""Finds the project's functions and plain constants that some methods name, directly or through each other.

It follows names, and looks into no object and no library: those hold caches, registries and addresses, which differ
between the processes of one deployment.
"""

from __future__ import annotations

import dis
import sys
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from enum import Enum
from functools import cached_property, lru_cache, partial
from inspect import getattr_static
from types import CodeType, FunctionType, LazyImportType, MappingProxyType, MethodType, ModuleType
from typing import Any, NamedTuple

from ..safety.bytecode import nested
from ..transactions.barriers import own_attributes
from .project import Project

_SCALARS = {"NoneType", "ellipsis", "bool", "float", "complex", "bytes", "range", "slice", "Decimal", "Fraction"}
_SCALARS |= {"date", "time", "datetime", "timedelta", "timezone", "ZoneInfo", "UUID"}
_MUTABLE = (list, dict, set)
_MUTATORS = {"add", "append", "clear", "discard", "extend", "insert", "pop", "remove", "setdefault", "update"}
_WRAPPERS = (property, cached_property, classmethod, staticmethod, partial, MethodType)
_VARIABLE_ACCESSES = ("LOAD_GLOBAL", "LOAD_NAME", "STORE_GLOBAL", "LOAD_DEREF", "STORE_DEREF")
_ATTRIBUTE_ACCESSES = ("LOAD_ATTR", "LOAD_SUPER_ATTR", "STORE_ATTR")
_MISSING = object()


class _Use(NamedTuple):
    """A dotted name in some code, such as `settings.FEE`.

    Attributes:
        variable: a global or a variable of the closure; "" if the attributes are those of anything else.
        is_assigned: whether the code assigns to the dotted name.
        is_filled: whether it assigns to an item, or calls a method such as `append`.
    """

    variable: str
    is_global: bool
    attributes: tuple[str, ...]
    is_assigned: bool = False
    is_filled: bool = False


class Reach:
    """What some members of a class can reach.

    Args:
        members: the names of those members.
        others: further functions and classes to start from.

    Attributes:
        functions, constants: the name and the value of each, in an order that is the same in every process.
        attributes: the names of the attributes that the functions use.
    """

    def __init__(self, project: Project, cls: type, members: Collection[str], others: Iterable[object]) -> None:
        self._project = project
        self._variables: set[tuple[int, str]] = set()  # what the code itself changes, with the id of its owner
        self._filled: set[str] = set()  # the attributes, of any owner, whose items it changes
        roots = [cls, *others]
        self._walk(roots, members)
        self._walk(roots, members)  # again, now that the caches and counters are known

    def _walk(self, roots: list[object], members: Collection[str]) -> None:
        self.functions: list[tuple[str, CodeType]] = []
        self.constants: list[tuple[str, object]] = []
        self.attributes = set(members)
        self._seen: dict[int, object] = {}  # holds each, so that its id is not reused
        self._unnamed: list[tuple[type, str, object]] = []  # the members of classes that no code has named yet
        self._pending = list(roots)
        while self._pending:
            while self._pending:
                self._visit(self._pending.pop())
            for cls, name, value in self._unnamed:
                is_variable = (id(cls), name) in self._variables or (type(value) in _MUTABLE and name in self._filled)
                if name in self.attributes and not is_variable:
                    self._add(f"{cls.__name__}.{name}", value)
            self._unnamed = [each for each in self._unnamed if each[1] not in self.attributes]

    def _add(self, name: str, value: object) -> None:
        self.constants.append((name, value))
        self._pending.append(value)

    def _visit(self, value: Any) -> None:
        if id(value) in self._seen:
            return
        self._seen[id(value)] = value
        cls = type(value)  # a lazy proxy would evaluate itself for `isinstance`
        if cls is FunctionType:
            self._visit_function(value)
        elif issubclass(cls, type):
            self._visit_class(value)
        elif issubclass(cls, ModuleType):
            self._project.includes(vars(value))
        elif issubclass(cls, _WRAPPERS):
            self._pending += (getattr(value, name, None) for name in ("fget", "fset", "func", "__func__"))
        else:
            self._pending.append(cls)
        if callable(value):
            self._pending.append(getattr_static(value, "__wrapped__", None))

    def _visit_class(self, cls: type) -> None:
        self._pending += cls.__bases__
        if not self._project.includes(namespace_of(cls)):
            return
        for name, value in sorted(own_attributes(cls).items()):
            if not name.startswith("__"):
                self._unnamed.append((cls, name, value))
            elif type(value) is FunctionType and value.__qualname__ == value.__code__.co_qualname:
                self._pending.append(value)  # Python calls it unnamed; one that attrs has generated was renamed

    def _visit_function(self, function: FunctionType) -> None:
        if not self._project.includes(function.__globals__):
            return
        code = function.__code__
        self.functions.append((code.co_qualname, code))
        for default in (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()):
            if type(default) not in _MUTABLE:  # that would be a cache
                self._add(f"{code.co_qualname}(…)", default)
        cells = dict(zip(code.co_freevars, function.__closure__ or (), strict=True))
        for each in nested(code):
            for module in _imports(each):
                self._project.note_import(module)
            for use in _uses(each):
                self.attributes.update(use.attributes)
                if use.is_filled:
                    self._filled.update(use.attributes)
                if use.is_global and not use.variable.startswith("__"):
                    self._follow(use, function.__globals__, _global(function, use.variable))
                elif use.variable in cells:
                    with suppress(ValueError):  # the variable is unbound
                        self._follow(use, cells[use.variable], cells[use.variable].cell_contents)

    def _follow(self, use: _Use, owner: object, value: Any) -> None:
        """Add the value of a dotted name, or of as much of it as can be read, unless the code changes it."""
        path = [use.variable]
        rest = list(use.attributes)
        while rest and (id(owner), path[-1]) not in self._variables:
            found = self._attribute(value, rest[0])
            if found is _MISSING:
                break
            self._pending.append(value)
            owner = vars(value) if type(value) is ModuleType else value
            value = found
            path.append(rest.pop(0))
        variable = id(owner), path[-1]
        if (use.is_assigned and not rest) or (use.is_filled and type(value) in _MUTABLE):
            self._variables.add(variable)
        if variable not in self._variables:
            self._add(".".join(path), value)

    def _attribute(self, value: Any, name: str) -> Any:
        """Read a variable of the project's module, class or object, or any upper-case attribute, as of Django's."""
        if name.startswith("__"):
            return _MISSING
        if issubclass(type(value), ModuleType):
            with suppress(Exception):  # it may be a lazy import that fails
                if self._project.includes(vars(value)):
                    return getattr(value, name)
            return _MISSING
        if issubclass(type(value), type) and not name.isupper() and self._project.includes(namespace_of(value)):
            return own_attributes(value).get(name, _MISSING)
        with suppress(Exception):  # a proxy may have no target yet
            if name.isupper():
                return getattr(value, name)
            # What a descriptor has cached depends on what this process has done so far.
            is_cached = hasattr(type(getattr_static(type(value), name, None)), "__get__")
            if not is_cached and self._project.includes(namespace_of(type(value))):
                return vars(value)[name]
        return _MISSING


def _global(function: FunctionType, name: str) -> Any:
    """Return a global's value. A `lazy import` runs now, or the name would depend on what this process has used."""
    names = function.__globals__
    with suppress(Exception):
        if type(names[name]) is LazyImportType:
            names[name] = names[name].resolve()
        return names[name]
    return _MISSING


def namespace_of(cls: type) -> Mapping[str, Any]:
    """Return the globals of the module that defines a class. One that `exec` has made may have only a name."""
    return getattr(sys.modules.get(cls.__module__), "__dict__", {"__name__": cls.__module__})


def plain_text(value: Any, folder: str = "") -> str:
    """Return a text that is equal for equal plain values, whatever the hash seed and the project's `folder`.

    Raises:
        TypeError: the value is not plain, or holds one that is not.
    """
    cls = type(value)
    if cls is str:
        return ascii(value.replace(folder, "\0") if len(folder) > 1 and value.startswith(folder) else value)
    if cls is int:
        return hex(value)  # `str` rejects huge ints
    if cls.__name__ in _SCALARS:
        return f"{cls.__name__} {value!a}" if cls is bytes else f"{cls.__name__} {value}"
    if cls is CodeType:
        signature = value.co_argcount, value.co_kwonlyargcount, value.co_varnames
        return plain_text((*signature, value.co_code, value.co_exceptiontable, value.co_names, value.co_consts))
    if issubclass(cls, Enum):
        return plain_text((value._name_, value._value_), folder)
    if cls is list or issubclass(cls, tuple):
        items = [plain_text(each, folder) for each in value]
    elif cls in (set, frozenset):
        items = sorted(plain_text(each, folder) for each in list(value))
    elif cls in (dict, frozendict, MappingProxyType):  # sorted, because it may have been built from a set
        items = sorted(plain_text(each, folder) for each in list(value.items()))
    else:
        raise TypeError(cls)
    return f"{cls.__name__}({', '.join(items)})"


@lru_cache(maxsize=4096)
def _uses(code: CodeType) -> list[_Use]:
    steps = _steps(code)
    # In `cache[key] = 1` and `stats.calls += 1`, only their places in the source tie the store to the name.
    located = [(each.opname, at) for each in steps if (at := each.positions) and at.col_offset is not None]
    filled = {(at.lineno, at.col_offset) for name, at in located if name in ("STORE_SUBSCR", "DELETE_SUBSCR")}
    assigned = {at for name, at in located if name in ("STORE_ATTR", "STORE_GLOBAL", "STORE_DEREF")}
    uses = []
    use = None
    for step in steps:
        if step.opname in _ATTRIBUTE_ACCESSES:
            use = use or _Use("", False, ())
            use = use._replace(attributes=(*use.attributes, step.argval), is_filled=step.argval in _MUTATORS)
        else:
            uses.append(use)
            is_variable = step.opname in _VARIABLE_ACCESSES
            use = _Use(step.argval, not step.opname.endswith("DEREF"), ()) if is_variable else None
        if use is not None and (at := step.positions):
            is_filled = use.is_filled or (at.lineno, at.col_offset) in filled
            use = use._replace(is_assigned=at in assigned, is_filled=is_filled)
    return [each for each in uses if each is not None]


@lru_cache(maxsize=4096)
def _imports(code: CodeType) -> list[str]:
    """Return the modules that some code imports, with "" for a relative or a computed name."""
    steps = _steps(code)
    imports = [(steps[at - 2].argval, step.argval) for at, step in enumerate(steps) if step.opname == "IMPORT_NAME"]
    found = ["" if level else name for level, name in imports]
    return [*found, ""] if {"import_module", "__import__"}.intersection(code.co_names) else found


def _steps(code: CodeType) -> list[dis.Instruction]:
    return [each for each in dis.get_instructions(code) if each.opname not in ("EXTENDED_ARG", "COPY")]
