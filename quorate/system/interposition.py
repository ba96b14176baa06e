"""Intercepts functions that are written in C. This is the only module that depends on CPython's memory layout.

Rebinding a name would miss the references that were taken earlier: by `from time import time`, by a dataclass, or by
pydantic's compiled validators. What a command does would then depend on the order of imports, which may differ between
replicas. So the function object stays, and only its class changes, to a subclass that overrides `__call__`. Its
identity, name, pickle and fingerprint stay the same, and so does the C structure, to which time-machine writes.
"""

from __future__ import annotations

import ctypes
import gc
import sys
from collections import deque
from collections.abc import Callable, Collection
from types import BuiltinFunctionType, MethodType
from typing import Any

Function = Callable[..., Any]
Choose = Callable[..., Function]

_WORD_BYTES = ctypes.sizeof(ctypes.c_void_p)
_HEADER_BYTES = object.__basicsize__
_CLASS_OFFSET = _HEADER_BYTES - _WORD_BYTES  # `PyObject.ob_type`
_DEFINITION_OFFSET = _HEADER_BYTES  # `PyCFunctionObject.m_ml`
_FLAGS_OFFSET = _HEADER_BYTES + 19 * _WORD_BYTES  # `PyTypeObject.tp_flags`
_ALLOWS_SUBCLASSES = 1 << 10  # `Py_TPFLAGS_BASETYPE`

_pointer_at = ctypes.c_void_p.from_address
_add_reference = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("Py_IncRef", ctypes.pythonapi))
_drop_reference = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("Py_DecRef", ctypes.pythonapi))
_type_modified = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyType_Modified", ctypes.pythonapi))
_new_function = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.py_object, ctypes.py_object)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)


def intercept(function: Any, wrap: Callable[[Function], Function]) -> None:
    """Make every call of a C function, through any reference, run `wrap(original)` instead. Do this once per function.

    The replacement must call the `original` that `wrap` receives: calling `function` would call the replacement again.
    """
    replacement = wrap(_copy(function))
    _set_class(function, _subclass(function, staticmethod(replacement)))


def on_call(function: Any, choose: Choose) -> None:
    """Like `intercept`, but ask `choose(original, function)` for the replacement before each call.

    If it returns the original, the call's tracebacks and warnings show no extra frame.
    """
    original = _copy(function)
    _set_class(function, _subclass(function, property(MethodType(choose, original))))


def on_class_method_call(cls: type, name: str, choose: Choose, existing: list[Any]) -> None:
    """Apply `on_call` to a class method. Each lookup binds a new function, so pass those of `functions_of` too."""
    method = _ClassMethod(cls, name, choose)
    set_on_type(cls, name, method)
    for function in existing:
        if function.__name__ == name and function.__self__ in family_of(cls):
            _set_class(function, method.cls)


def on_lookup(cls: type, name: str, choose: Choose) -> None:
    """Ask `choose(original)` for the replacement of a method whenever an instance of a class binds it."""
    set_on_type(cls, name, _Method(vars(cls)[name], choose))


def functions_of(owners: Collection[object]) -> list[Any]:
    """Return the C functions that are bound to some modules or classes, even if a mock has taken their names."""
    is_frozen = gc.get_freeze_count() > 0
    if is_frozen:
        gc.unfreeze()  # or the search would skip the frozen objects
    referrers = gc.get_referrers(*owners)
    if is_frozen:
        gc.freeze()
    functions = (each for each in referrers if type(each) is BuiltinFunctionType)
    return [each for each in functions if any(each.__self__ is owner for owner in owners)]


def family_of(cls: type) -> list[type]:
    """Return a class and all that derive from it."""
    subclasses: list[type] = type.__subclasses__(cls)
    return [cls, *(each for subclass in subclasses for each in family_of(subclass))]


def set_on_type(cls: type, name: str, value: Any) -> None:
    """Set a class attribute that `setattr` would refuse. It does not update the C slot of a special method."""
    (namespace,) = gc.get_referents(vars(cls))
    replaced = namespace.get(name)  # the interpreter's caches borrow it until they are invalidated
    namespace[name] = value
    _type_modified(cls)
    del replaced


class _Method:
    """The descriptor of `on_lookup`."""

    def __init__(self, original: Any, choose: Choose) -> None:
        self._bind = original.__get__
        self._choose = choose

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        method = self._bind(instance, owner)
        return method if instance is None else self._choose(method)


class _ClassMethod:
    """The descriptor of `on_class_method_call`. `cls` is the class of the functions that it returns."""

    _is_finalizing = staticmethod(sys.is_finalizing)

    def __init__(self, owner: type, name: str, choose: Choose) -> None:
        bind = vars(owner)[name].__get__
        self.cls = _subclass(bind(None, owner), property(lambda function: choose(bind(None, function.__self__))))
        self._bind = bind
        self._issued: deque[Any] = deque()
        self._last = self._bound(owner)

    def __get__(self, instance: object, owner: type) -> Any:
        if self._is_finalizing():
            return self._bind(None, owner)  # this module's globals may be gone
        # Python makes a new one at each lookup, so reuse the last function only if nobody has kept it.
        is_kept = sys.getrefcount(self._last) > 4  # `_last`, `_issued`, `_set_class` and the argument
        function = self._last
        if is_kept or function.__self__ is not owner:
            function = self._bound(owner)
            self._last = function
        return function

    def _bound(self, owner: type) -> Any:
        function = self._bind(None, owner)
        _set_class(function, self.cls)
        self._issued.append(function)
        for _ in range(2):  # more than are added, so that the unused ones do not pile up
            self._free_oldest_if_unused()
        return function

    def _free_oldest_if_unused(self) -> None:
        try:
            oldest = [self._issued.popleft()]  # whether a local variable counts as a reference depends on the version
        except IndexError:
            return  # other threads are examining them all
        if sys.getrefcount(oldest[0]) > 3:  # `oldest`, `_set_class` and the argument
            self._issued.append(oldest[0])
        else:
            _reset_class(oldest[0])


def _copy(function: Any) -> Function:
    """Return a function that runs the same C code, and is not intercepted."""
    if not isinstance(function, BuiltinFunctionType):
        raise TypeError(f"{function!r} is not a function that is written in C")
    definition = _pointer_at(id(function) + _DEFINITION_OFFSET)
    copy: Function = _new_function(definition, function.__self__, function.__module__)
    return copy


def _subclass(function: Any, call: object) -> type:
    """Return a class for a C function, with another `__call__`."""
    namespace = {
        "__slots__": (),
        "__call__": call,
        "__module__": function.__module__,
        "__doc__": function.__doc__,
        "__copy__": lambda self: self,  # `copy` recognizes functions by their exact class
        "__deepcopy__": lambda self, memo: self,
    }
    flags = ctypes.c_ulong.from_address(id(BuiltinFunctionType) + _FLAGS_OFFSET)
    if flags.value != BuiltinFunctionType.__flags__:
        raise RuntimeError("typed machines do not support this build of Python; use a standard build of CPython")
    flags.value |= _ALLOWS_SUBCLASSES
    try:
        cls = type("builtin_function_or_method", (BuiltinFunctionType,), namespace)
    finally:
        flags.value &= ~_ALLOWS_SUBCLASSES
    _add_reference(cls)  # for its instances
    return cls


def _set_class(function: Any, cls: type) -> None:
    """Change a function's class, and keep it from being freed: Python would reuse its memory, class and all."""
    _add_reference(function)
    _pointer_at(id(function) + _CLASS_OFFSET).value = id(cls)


def _reset_class(function: Any) -> None:
    _pointer_at(id(function) + _CLASS_OFFSET).value = id(BuiltinFunctionType)
    _drop_reference(function)
