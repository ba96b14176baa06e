"""Intercepts functions that are written in C. This is the only module that depends on CPython's memory layout.

Rebinding a name would miss the references that were taken earlier: by `from time import time`, by a dataclass, or by
pydantic's compiled validators. What a command does would then depend on the order of imports, which may differ between
replicas. So the function object stays, and only its class changes, to a subclass that overrides `__call__`. Its
identity, name, pickle and fingerprint stay the same, and so does the C structure, to which time-machine writes.
"""

from __future__ import annotations

import ctypes
import gc
from collections.abc import Callable
from types import BuiltinFunctionType
from typing import Any

Function = Callable[..., Any]

_WORD_BYTES = ctypes.sizeof(ctypes.c_void_p)
_HEADER_BYTES = object.__basicsize__
_CLASS_OFFSET = _HEADER_BYTES - _WORD_BYTES  # `PyObject.ob_type`
_DEFINITION_OFFSET = _HEADER_BYTES  # `PyCFunctionObject.m_ml`
_FLAGS_OFFSET = _HEADER_BYTES + 19 * _WORD_BYTES  # `PyTypeObject.tp_flags`
_ALLOWS_SUBCLASSES = 1 << 10  # `Py_TPFLAGS_BASETYPE`

_pointer_at = ctypes.c_void_p.from_address
_add_reference = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("Py_IncRef", ctypes.pythonapi))
_type_modified = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyType_Modified", ctypes.pythonapi))
_new_function = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.py_object, ctypes.py_object)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)


def intercept(function: Any, wrap: Callable[[Function], Function]) -> None:
    """Make every call of a C function, through any reference, run `wrap(original)` instead. Do this once per function.

    The replacement must call the `original` that `wrap` receives: calling `function` would call the replacement again.
    """
    if not isinstance(function, BuiltinFunctionType):
        raise TypeError(f"{function!r} is not a function that is written in C")
    definition = _pointer_at(id(function) + _DEFINITION_OFFSET)
    original = _new_function(definition, function.__self__, function.__module__)
    _set_class(function, _subclass(function, staticmethod(wrap(original))))


def set_on_type(cls: type, name: str, value: Any) -> None:
    """Set a class attribute that `setattr` would refuse. It does not update the C slot of a special method."""
    (namespace,) = gc.get_referents(vars(cls))
    replaced = namespace.get(name)  # the interpreter's caches borrow it until they are invalidated
    namespace[name] = value
    _type_modified(cls)
    del replaced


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
        return type(BuiltinFunctionType.__name__, (BuiltinFunctionType,), namespace)
    finally:
        flags.value &= ~_ALLOWS_SUBCLASSES


def _set_class(function: Any, cls: type) -> None:
    _add_reference(cls)  # an instance releases its class when it is freed
    _pointer_at(id(function) + _CLASS_OFFSET).value = id(cls)
