"""The source files of a machine's project, and the packages that are installed beside it.

*The project* is what Python can import from the folder that holds the machine's top-level module or package. If that
package is installed, it is only the package. A package that is neither there nor installed, such as an editable
dependency, joins the project if the machine's code names it.

The files on disk decide, and not `sys.modules`, because the processes of one deployment import different modules.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec, spec_from_file_location
from pathlib import Path
from types import CodeType
from typing import Any

_SUFFIXES = (".py", ".pyc", ".so", ".pyd")
_SITES = frozenset(("site-packages", "dist-packages"))
_INSTALLERS = ("pip", "setuptools", "wheel", "uv")  # their versions depend on when a host was set up
_STANDARD_LIBRARY = os.path.join(os.path.dirname(os.__file__), "")


class Project:
    """Tells the project's modules from libraries, and reads its files.

    Args:
        namespace: the globals of the machine's module.
        defined_ns: when the machine's class was defined, by the wall clock.

    Attributes:
        folder: the one from which the machine was imported; "" if it has no file.
    """

    def __init__(self, namespace: Mapping[str, Any], defined_ns: int) -> None:
        self.folder = ""
        self._package = _package_of(namespace)
        self._defined_ns = defined_ns
        self._tops: set[Path] = set()  # the top-level modules and packages that the machine names
        self._imports_late = False
        self.includes(namespace)
        for top in self._tops:
            self.folder = str(top.parent)

    def includes(self, namespace: Mapping[str, Any]) -> bool:
        """Whether the module with these globals is the project's. If so, its files count from now on."""
        package = _package_of(namespace)
        file = namespace.get("__file__")
        if package == "quorate":  # the simulator's own machines stand in for a user's
            return bool(namespace["__name__"].startswith("quorate.transport_sim."))
        files = [file] if file else [os.path.join(each, "__init__.py") for each in namespace.get("__path__") or ()]
        if not files:
            return package not in sys.stdlib_module_names
        own = [each for each in files if package == self._package or not _is_installed(each)]
        self._tops.update(_top(each, namespace.get("__package__") or "") for each in own)
        return bool(own)

    def note_import(self, module: str) -> None:
        """Record an import inside a function; "" stands for any module of the project."""
        self._imports_late |= not module
        package = module.partition(".")[0]
        with suppress(ImportError, ValueError):
            spec = find_spec(package)  # for a top-level name, this runs no code
            if spec is not None:
                names = {"__name__": package, "__package__": spec.parent}
                places = {"__file__": spec.has_location and spec.origin, "__path__": spec.submodule_search_locations}
                self._imports_late |= self.includes({**names, **places})

    def parts(self) -> Iterator[tuple[str, bytes]]:
        """Yield the name and the content of each file and each installed package."""
        modules = list(sys.modules.values())
        loaded = {os.path.abspath(file) for each in modules if type(file := _file_of(each)) is str}
        for name, file in sorted(self._files()):
            with suppress(OSError):  # Python cannot import it either
                with open(file, "rb") as opened:
                    content = opened.read()
                if file in loaded:
                    content += self._doubt(file)
                elif self._imports_late and file.endswith(".py"):
                    _kept_sources().keep(file, content)
                yield f"file {name}", sha256(content.replace(b"\r\n", b"\n")).digest()  # Git may convert line endings
        for name, version, path in sorted(_distributions()):
            yield f"package {name}", version.encode() + self._doubt(path)

    def _files(self) -> set[tuple[str, str]]:
        """Return each file's name within the project, and its path."""
        found: set[tuple[str, str]] = set()
        if self.folder and not _is_installed(self.folder):
            found.update(_sources(self.folder, "", is_package=False))
        for top in self._tops:
            if top.is_dir():
                found.update(_sources(str(top), f"{top.name}/", is_package=True))
            elif top.parent.is_file():
                found.add(("archive", str(top.parent)))
            else:
                found.add((top.name, str(top)))
        return found

    def _doubt(self, path: str) -> bytes:
        """Return a mark of this process if a path has changed since the class was defined, and else nothing.

        A deploy may have replaced it after the import. What the process runs is then unknown, so no other process may
        have the same name.
        """
        with suppress(OSError):
            statuses = [os.stat(path), *(each.lstat() for each in Path(path).parents if each.is_symlink())]
            times_ns = [each_ns for each in statuses for each_ns in (each.st_ctime_ns, each.st_mtime_ns)]
            if any(self._defined_ns < each_ns <= time.time_ns() for each_ns in times_ns):
                return b"\0%d" % self._defined_ns
        return b""


def _package_of(namespace: Mapping[str, Any]) -> str:
    return str(namespace.get("__package__") or namespace.get("__name__")).partition(".")[0]


def _file_of(module: object) -> object:
    try:
        return object.__getattribute__(module, "__dict__").get("__file__")  # a lazy module would load itself
    except AttributeError:
        return None


def _is_installed(path: str) -> bool:
    return path.startswith(_STANDARD_LIBRARY) or not _SITES.isdisjoint(path.split(os.sep))


def _top(file: str, package: str) -> Path:
    """Return the top-level module or package that a file belongs to, even if it runs as a script."""
    top = Path(os.path.abspath(file))
    for _ in filter(None, package.split(".")):
        top = top.parent
    while top.parent.name and (top.parent / "__init__.py").exists():
        top = top.parent
    return top


def _sources(folder: str, prefix: str, is_package: bool, above: tuple[str, ...] = ()) -> Iterator[tuple[str, str]]:
    """Yield the name and the path of each module in a folder, and below it.

    Outside a package, the search ends at a folder without modules. That keeps data and virtual environments out, and
    most of a home directory.
    """
    real = os.path.realpath(folder)
    try:
        entries = [] if real in above else list(os.scandir(folder))
    except OSError:
        return
    modules = [each for each in entries if each.name.endswith(_SUFFIXES) and not each.name.startswith(".")]
    yield from ((prefix + each.name, each.path) for each in modules)
    is_package = is_package or any(each.name == "__init__.py" for each in modules)
    if modules or is_package or not prefix:
        for each in entries:
            # Unlike `each.is_dir`, this does not raise for a link that cannot be followed.
            if each.name.isidentifier() and each.name not in ("__pycache__", "node_modules") and os.path.isdir(each):
                yield from _sources(each.path, f"{prefix}{each.name}/", is_package, (*above, real))


def _distributions() -> Iterator[tuple[str, str, str]]:
    """Yield the name, the version and the metadata's path of each installed package."""
    for folder in {os.path.realpath(each) for each in sys.path}:
        if not _SITES.isdisjoint(folder.split(os.sep)[:-1]):
            continue  # a library has added the packages that it vendors, which it does only once it is imported
        with suppress(OSError):
            for entry in os.listdir(folder):
                stem, suffix = os.path.splitext(entry)
                name, _, version = stem.lower().partition("-")
                if suffix in (".dist-info", ".egg-info") and version and name not in _INSTALLERS:
                    yield name.replace(".", "_"), version, os.path.join(folder, entry)


class _KeptSources:
    """An import hook, by which a module that a command imports late is the one that the release's name covers.

    It acts only on files that have changed since, as when a deploy replaces them in place before it restarts us.
    """

    def __init__(self) -> None:
        self._sources: dict[str, bytes] = {}

    def keep(self, file: str, source: bytes) -> None:
        self._sources[file] = source

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        stems = [os.path.abspath(os.path.join(each, name.rpartition(".")[2])) for each in path or sys.path]
        files = [file for stem in stems for file in (os.path.join(stem, "__init__.py"), f"{stem}.py")]
        file = next((each for each in files if each in self._sources or os.path.exists(each)), "")
        if file not in self._sources or target is not None:  # a reload asks for the present file
            return None
        with suppress(OSError):
            if Path(file).read_bytes() == self._sources[file]:
                return None
        loader: Any = _KeptLoader(name, file, self._sources[file])  # the stubs still ask for `load_module`
        return spec_from_file_location(name, file, loader=loader)


class _KeptLoader(SourceFileLoader):
    def __init__(self, name: str, file: str, source: bytes) -> None:
        super().__init__(name, file)
        self._source = source

    def get_code(self, fullname: str) -> CodeType:
        return self.source_to_code(self._source, self.path)


@cache
def _kept_sources() -> _KeptSources:
    finder = _KeptSources()
    sys.meta_path.insert(sys.meta_path.index(PathFinder), finder)
    return finder
