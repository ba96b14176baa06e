"""The names that Python has on Linux but not on macOS, according to the copy of typeshed that comes with mypy."""

import ast
import sys
from functools import cache
from importlib.resources import files
from types import SimpleNamespace

# `signal` and `socket` take their names from the modules that are written in C.
STUBS = {
    "_signal": "signal",
    "_socket": "_socket",
    "errno": "errno",
    "fcntl": "fcntl",
    "mmap": "mmap",
    "os": "os/__init__",
    "resource": "resource",
    "select": "select",
    "termios": "termios",
    "time": "time",
}


@cache
def linux_only():
    """Return the sorted names, by module."""
    names = {}
    for module, stub in STUBS.items():
        statements = ast.parse((files("mypy") / f"typeshed/stdlib/{stub}.pyi").read_bytes()).body
        names[module] = sorted(set(_defined(statements, "linux")) - set(_defined(statements, "darwin")))
    return names


def _defined(statements, platform):
    system = SimpleNamespace(platform=platform, version_info=sys.version_info)
    for statement in statements:
        match statement:
            case ast.If(test, body, orelse):
                yield from _defined(body if eval(ast.unparse(test), {"sys": system}) else orelse, platform)
            case ast.AnnAssign(ast.Name(name)) | ast.FunctionDef(name) | ast.ClassDef(name):
                yield name
