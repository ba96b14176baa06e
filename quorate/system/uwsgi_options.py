"""Reads and changes the options of uWSGI in one of its workers. Its module for Python shows only the command line."""

from __future__ import annotations

import ctypes
import sys


class _Option(ctypes.Structure):
    """The beginning of a `struct uwsgi_option`, with which uWSGI and its plugins declare their options."""

    _fields_ = (
        ("name", ctypes.c_char_p),
        ("type", ctypes.c_int),
        ("shortcut", ctypes.c_int),
        ("help", ctypes.c_char_p),
        ("parse", ctypes.c_void_p),
        ("variable", ctypes.c_void_p),
    )


def variable(name: str) -> ctypes.c_uint64 | None:
    """Return this process's own variable of an option; None if uWSGI has no such option of 64 bits."""
    library = ctypes.PyDLL(getattr(sys.modules.get("pyuwsgi"), "__file__", None))  # or else uWSGI is the program
    try:
        find = ctypes.PYFUNCTYPE(ctypes.POINTER(_Option), ctypes.c_char_p)(("uwsgi_opt_get", library))
        parse_64_bits = ctypes.cast(library.uwsgi_opt_set_64bit, ctypes.c_void_p).value
    except AttributeError:
        return None
    option = find(name.encode())
    if not option or option.contents.parse != parse_64_bits:
        return None
    return ctypes.c_uint64.from_address(option.contents.variable)
