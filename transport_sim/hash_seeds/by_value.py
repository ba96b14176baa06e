"""Pickles a machine that another process cannot import: one defined in `__main__`, a test module or a function.

cloudpickle does the work. `_Pickler` restores the details that cloudpickle drops and that a machine can observe.
"""

from __future__ import annotations

import dataclasses
import enum
import importlib
import io
import re
import sys
import threading
from contextlib import ExitStack, suppress
from functools import partial
from types import CellType, CodeType, FunctionType, ModuleType
from typing import Any, Never, get_origin

import cloudpickle

from quorate.typed.aliases import is_alias, value_of

# Only pytest can reliably import test modules, and they import pytest, which is slow.
_TEST_MODULE = re.compile(r"test_\w*|\w*_test|conftest")
_SENTINELS = {id(getattr(dataclasses, name)): name for name in ("MISSING", "KW_ONLY", "_HAS_DEFAULT_FACTORY")}
# A lazy annotation may name what only type checkers import, or a type that a method of the same name hides.
_UNRESOLVED = (NameError, AttributeError, TypeError)
_REGISTRY_LOCK = threading.Lock()  # cloudpickle's list of by-value modules is global


def dumps(value: object) -> bytes:
    """Pickle an object in a form that only the same Python version can load."""
    with _REGISTRY_LOCK, ExitStack() as stack, io.BytesIO() as file:
        for name in sys.modules.keys() - cloudpickle.list_registry_pickle_by_value():
            module = sys.modules.get(name) if _TEST_MODULE.fullmatch(name.rpartition(".")[2]) else None
            if getattr(module, "__name__", None) == name and not hasattr(module, "__path__"):
                cloudpickle.register_pickle_by_value(module)
                stack.callback(cloudpickle.unregister_pickle_by_value, module)
        _Pickler(file).dump(value)
        return file.getvalue()


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file)
        self._cells: dict[int, CellType] = {}

    def reducer_override(self, value: Any) -> Any:
        if id(value) in _SENTINELS:  # dataclasses compare them by identity
            return getattr, (dataclasses, _SENTINELS[id(value)])
        if isinstance(value, ModuleType) and value.__name__ in sys.modules:
            is_slow = value.__name__ == "_pytest.assertion.rewrite"  # only a failing assert needs this module
            return _LazyModule if is_slow else importlib.import_module, (value.__name__,)
        if isinstance(value, FunctionType):
            return self._reduce_function(value)
        if is_alias(value) and get_origin(value) is None:
            return _reduce_alias(value)
        if isinstance(value, CodeType):  # shrinking identifies a failure by its file and line
            _, arguments = self.dispatch_table[CodeType](value)
            return _code_in, (value.co_filename, arguments)
        reduced = super().reducer_override(value)
        if isinstance(value, type) and reduced is not NotImplemented and len(reduced) > 2:
            _, arguments, (attributes, _), *_ = reduced
            with suppress(*_UNRESOLVED):  # annotations are lazy and not in `vars`
                attributes["__annotations__"] = value.__annotations__
            if not isinstance(value, enum.EnumType):
                arguments[3]["__qualname__"] = value.__qualname__
                if "__slots__" in vars(value) and not issubclass(value, tuple):  # `NamedTuple` rejects `__slots__`
                    arguments[3]["__slots__"] = vars(value)["__slots__"]
        return reduced

    def _reduce_function(self, function: FunctionType) -> Any:
        try:
            reduced = super().reducer_override(function)
        except _UNRESOLVED:
            bare = FunctionType(
                function.__code__, function.__globals__, None, function.__defaults__, function.__closure__
            )
            for name in ("__name__", "__qualname__", "__module__", "__kwdefaults__", "__dict__"):
                setattr(bare, name, getattr(function, name))
            reduced = super().reducer_override(bare)
        if reduced is NotImplemented or not function.__closure__:
            return reduced
        # Functions that share a `nonlocal` variable must share it in the copy too.
        make, (*arguments, _), *rest = reduced
        cells = tuple(self._cells.setdefault(id(cell), CellType()) for cell in function.__closure__)
        return make, (*arguments, cells), *rest


def _reduce_alias(alias: Any) -> Any:
    """Copy a `type` alias that the other process cannot import. cloudpickle sends only its name."""
    module = str(alias.__module__)
    is_importable = module != "__main__" and module not in cloudpickle.list_registry_pickle_by_value()
    if is_importable and getattr(sys.modules.get(module), alias.__name__, None) is alias:
        return NotImplemented
    try:
        value = value_of(alias)
    except TypeError:  # it is recursive or incomplete, so only type checkers use it
        value = Never
    cls: Any = type(alias)
    return partial(cls, type_params=alias.__type_params__), (alias.__name__, value)


def _code_in(file: str, arguments: tuple[Any, ...]) -> CodeType:
    return CodeType(*arguments).replace(co_filename=file)


class _LazyModule:
    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, name: str) -> Any:
        return getattr(importlib.import_module(self._name), name)
