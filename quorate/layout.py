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
    from collections.abc import Mapping, Sequence
    from types import ModuleType

ON_BOARDS = ("raft", "micro")
PACKAGES = (*ON_BOARDS, "actors", "transport_sim", "transport_zmq")

_HERE = os.path.dirname(os.path.abspath(__file__))
_IS_CHECKOUT = not os.path.isdir(os.path.join(_HERE, "raft"))

HOME = os.path.dirname(_HERE) if _IS_CHECKOUT else _HERE
"""The directory that contains `PACKAGES`."""


def install() -> None:
    """Let `import` find `PACKAGES` under `quorate`."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):  # `quorate` may be reloaded
        sys.meta_path.insert(0, _Finder())


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        parent, _, leaf = name.rpartition(".")
        if parent == "quorate" and leaf in PACKAGES and _IS_CHECKOUT:
            return PathFinder.find_spec(name, [HOME])
        if parent == "quorate.micro":
            spec = PathFinder.find_spec(name, path)
            if spec is not None and isinstance(spec.loader, SourceFileLoader):
                spec.loader = BoardModuleLoader(name, spec.loader.path)
            return spec
        return None


class BoardModuleLoader(SourceFileLoader):
    """Loads a module for boards, in which `from raft import ...` means `quorate.raft`, and never a user's `raft`.

    The source cannot say so itself: on a board, `micro` and `raft` have no common parent for a relative import.
    """

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__builtins__"] = {**vars(builtins), "__import__": _import_as_on_a_board}
        super().exec_module(module)


def _import_as_on_a_board(
    name: str,
    globals: Mapping[str, object] | None = None,
    locals: Mapping[str, object] | None = None,
    fromlist: Sequence[str] | None = (),
    level: int = 0,
) -> ModuleType:
    if level == 0 and name.partition(".")[0] in ON_BOARDS:
        name = f"quorate.{name}"
    return __import__(name, globals, locals, fromlist, level)
