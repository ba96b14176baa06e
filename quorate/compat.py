"""Old import paths, so that programs written for an earlier release keep working. Quorate does not use them.

Up to 0.3.0, `raft`, `actors` and the other `SHORT_NAMES` were top-level packages. Each is now a small file from
`aliases/`, which calls `replace_module`. `find_spec` serves their modules, and those in `old_names.MOVED`.

A module that only gained the prefix `quorate.` is the same object under both names, so patching either patches both.
Any other old name, and any package, is an empty module that forwards attribute lookups. A forwarding package has no
folder, so no other finder can load one of our files a second time through it.
"""

import os
import sys
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder

from . import layout
from .layout import SHORT_NAMES
from .lazy import load
from .old_names import EXPORTED, MOVED, RENAMED, moved_modules

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from types import CodeType, ModuleType

DISTRIBUTION = "quorate-raft"

_OLD_PACKAGES = frozenset(package for package, _ in MOVED if package)


def find_spec(name: str) -> ModuleSpec | None:
    """Return the spec of an old import path; None if the name is not one, or belongs to the program."""
    if name in SHORT_NAMES:
        return _top_level_spec(name)
    top = name.partition(".")[0]
    if top == "quorate":
        return _moved_spec(name)
    if getattr(sys.modules.get(top), "DISTRIBUTION", None) == DISTRIBUTION:
        return _moved_spec(name) or _prefixed_spec(name)
    return None


def replace_module(name: str) -> None:
    """Replace the module that is being imported by a short name with the program's own, or else with our alias."""
    from importlib.util import module_from_spec

    spec = _top_level_spec(name)
    module = module_from_spec(spec)
    sys.modules[name] = module
    if spec.loader is not None:
        spec.loader.exec_module(module)


def forward_module(old: str) -> "Callable[[str], object]":
    """Return the `__getattr__` of an old module or package."""
    return _Forwarder(old, import_module(_home_of(old))).find


def forward_exports(package: str) -> "Callable[[str], object]":
    """The name of `forward_module` for packages, up to 0.3.0."""
    return forward_module(package)


def _home_of(old: str) -> str:
    return moved_modules().get(old, f"quorate.{old}")


def _top_level_spec(name: str) -> ModuleSpec:
    own = _programs_own(name)
    if own is not None:
        return own
    return _forwarding_spec(name, is_package=True)


def _moved_spec(name: str) -> ModuleSpec | None:
    if name.rpartition(".")[0] not in _OLD_PACKAGES or name not in moved_modules():
        return None
    return _forwarding_spec(name, is_package=name in _OLD_PACKAGES)


def _prefixed_spec(name: str) -> ModuleSpec | None:
    """Return the spec of a module that has only gained the prefix `quorate.`; None if there is no such module."""
    *folders, leaf = name.split(".")
    found = PathFinder.find_spec(leaf, [os.path.join(layout.HOME, *folders)])
    if found is None or found.origin is None:
        return None
    if found.submodule_search_locations is not None:
        return _forwarding_spec(name, is_package=True)
    return ModuleSpec(name, _SameModuleLoader(found.origin), origin=found.origin)  # type: ignore[arg-type]


def _forwarding_spec(name: str, is_package: bool) -> ModuleSpec:
    return ModuleSpec(name, _ForwardingLoader(), is_package=is_package)  # type: ignore[arg-type]


def _programs_own(name: str) -> ModuleSpec | None:
    """Return what `import` would find for a short name without Quorate, unless that is a folder without code."""
    elsewhere = [entry for entry in sys.path if not _is_ours(PathFinder.find_spec(name, [entry]))]
    for finder in sys.meta_path:
        if isinstance(finder, layout.OldNames) or not hasattr(finder, "find_spec"):  # that of an old `six` has none
            continue
        spec = finder.find_spec(name, elsewhere if finder is PathFinder else None)
        if spec is None or _is_ours(spec):
            continue
        if spec.origin is not None or _has_code(spec.submodule_search_locations or ()):
            return spec
    return None


def _is_ours(spec: ModuleSpec | None) -> bool:
    """Whether this is an alias or a checkout's folder, of this installation or of another one."""
    if spec is None or spec.origin is None or not os.path.isfile(spec.origin):
        return False
    with open(spec.origin, "rb") as file:
        return f'\nDISTRIBUTION = "{DISTRIBUTION}"'.encode() in file.read()


def _has_code(folders: "Sequence[str]") -> bool:
    return any(name.endswith(".py") for folder in folders for *_, names in os.walk(folder) for name in names)


class _SameModuleLoader:
    def __init__(self, file: str) -> None:
        self._file = file

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: "ModuleType") -> None:
        sys.modules[module.__name__] = import_module(f"quorate.{module.__name__}")

    def get_code(self, name: str) -> "CodeType":
        """Return the module's code, for `python -m`."""
        with open(self._file, "rb") as file:
            return compile(file.read(), self._file, "exec")


class _ForwardingLoader:
    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: "ModuleType") -> None:
        home = import_module(_home_of(module.__name__))
        module.__doc__ = home.__doc__
        module.__file__ = home.__file__
        forwarder = _Forwarder(module.__name__, home)
        vars(module).update(__getattr__=forwarder.find, __dir__=forwarder.public_names)


class _Forwarder:
    """Looks up the attributes of an old module."""

    def __init__(self, old: str, home: "ModuleType") -> None:
        self._old = old
        self._home = home
        self._exported = EXPORTED.get(old, "").split()

    def find(self, name: str) -> object:
        if name == "__all__":
            return self.public_names()
        if name in self._exported:
            return getattr(import_module("quorate"), name)
        renamed = RENAMED.get(f"{self._old}:{name}")
        if renamed is not None:
            home, _, new = renamed.partition(":")
            return load(home, new)
        if not name.startswith("__") and hasattr(self._home, name):
            return getattr(self._home, name)
        # The exporting packages used to import their modules, so programs reach those as attributes.
        module = f"{self._old}.{name}"
        if self._exported and not name.startswith("_") and (_moved_spec(module) or _prefixed_spec(module)):
            return load(module)
        raise AttributeError(f"module {self._old!r} has no attribute {name!r}")

    def public_names(self) -> list[str]:
        if self._exported:
            return ["DISTRIBUTION", *self._exported]
        defined = [name for name in vars(self._home) if not name.startswith("_")]
        return list(getattr(self._home, "__all__", defined))
