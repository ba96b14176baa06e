"""Makes the packages beside `quorate/` in a checkout importable as `quorate.raft`, `quorate.actors` and so on.

An installation has them inside `quorate/`, where `setup.py` puts them. They stay at the top level of the repository,
because MicroPython boards import `raft` and `micro` by those short names, from the same files.
"""

import builtins
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from types import ModuleType

ON_BOARDS = ("raft", "micro")
PACKAGES = (*ON_BOARDS, "actors", "transport_sim", "transport_zmq")
SHORT_NAMES = (*PACKAGES, "storage")  # which releases up to 0.3.0 installed

_HERE = os.path.dirname(os.path.abspath(__file__))
_IS_CHECKOUT = not os.path.isdir(os.path.join(_HERE, "raft"))

HOME = os.path.dirname(_HERE) if _IS_CHECKOUT else _HERE
"""The directory that contains `PACKAGES`."""


def install(find_old_name: "Callable[[str], ModuleSpec | None]") -> None:
    """Let `import` find `PACKAGES` under `quorate`, and the paths of earlier releases."""
    if any(isinstance(finder, _Finder) for finder in sys.meta_path):
        return  # `quorate` is being reloaded
    sys.meta_path.insert(0, _Finder())
    sys.meta_path.insert(0, OldNames(SHORT_NAMES, find_old_name))  # first: in a checkout these are real folders too
    sys.meta_path.append(OldNames(["quorate"], find_old_name))
    for package in ON_BOARDS:
        _adopt(package)


def _adopt(package: str) -> None:
    """Reuse what was imported from a checkout by its short name, before `quorate`, so that no class exists twice.

    The other packages prevent that in their `__init__.py`. These cannot, because boards have no `quorate`.
    """
    folders = getattr(sys.modules.get(package), "__path__", ())
    if os.path.join(HOME, package) not in map(os.path.abspath, folders):
        return
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] == package:
            sys.modules[f"quorate.{name}"] = module
    setattr(sys.modules["quorate"], package, sys.modules[package])


class OldNames:
    """A finder that passes on the names of the modules in some packages."""

    def __init__(self, packages: "Sequence[str]", find: "Callable[[str], ModuleSpec | None]") -> None:
        self._packages = packages
        self._find = find

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name.partition(".")[0] not in self._packages:
            return None
        return self._find(name)


class _Finder:
    def find_spec(self, name: str, path: "Sequence[str] | None" = None, target: object = None) -> ModuleSpec | None:
        parent, _, leaf = name.rpartition(".")
        if parent == "quorate" and leaf in PACKAGES and _IS_CHECKOUT:
            return PathFinder.find_spec(name, [HOME])
        if parent == "quorate.micro":
            spec = PathFinder.find_spec(name, path)
            if spec is not None and isinstance(spec.loader, SourceFileLoader):
                spec.loader = _BoardModuleLoader(name, spec.loader.path)
            return spec
        return None


class _BoardModuleLoader(SourceFileLoader):
    """Loads a module of `micro`, in which `from raft import ...` means `quorate.raft`, and never a user's `raft`.

    The source cannot say so itself: on a board, `micro` and `raft` have no common parent for a relative import.
    """

    def exec_module(self, module: "ModuleType") -> None:
        vars(module)["__builtins__"] = {**vars(builtins), "__import__": _import_as_on_a_board}
        super().exec_module(module)


def _import_as_on_a_board(
    name: str,
    globals: "Mapping[str, object] | None" = None,
    locals: "Mapping[str, object] | None" = None,
    fromlist: "Sequence[str] | None" = (),
    level: int = 0,
) -> "ModuleType":
    if level == 0 and name.partition(".")[0] == "raft":
        name = f"quorate.{name}"
    return __import__(name, globals, locals, fromlist, level)
