"""Builds the modules for boards: `python -m micro.build FOLDER`, called by `make boards`. Runs on CPython.

Every class and every name in a module costs heap on a board, even if the code never runs. So before it compiles the
files that `package.json` lists, the build strips code that only CPython, type checkers and the simulator use, and moves
rarely raised errors to a module that is loaded on first use.

The build edits lines instead of calling `ast.unparse`, which in newer Pythons quotes f-strings in a way MicroPython
rejects.
"""

import ast
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parents[1]

UNUSED = {
    "TYPE_CHECKING",
    "__slots__",  # MicroPython ignores them
    "__init_subclass__",  # MicroPython ignores this too
    "__module__",
    "__reduce__",  # boards have no pickle
    # These assert invariants for the simulator.
    "Node.check",
    "Log.check",
    "Leader.check",
    "Progress.check",
    # Only servers, the simulator and older CPython code use these.
    "DISTRIBUTION",
    "REFUSALS",
    "from_leader",
    "Node.watch",
    "Node.room",
    "Node.restraint",
    "Snapshots.begin_restoring",
    "QuorateError.received",
    "_as_it_was",
    # Only traces and logs show these objects, and boards have neither.
    "Message.__repr__",
    "_hex",
    "Write.__repr__",
    "Answer.__repr__",
    "Snapshot.__repr__",
    "Download.__repr__",
}
"""Definitions to strip, by name or by class and name."""

ERRORS, LAZY_ERRORS = "raft/errors.py", "raft/lazy_errors.py"
LOADER = """
def __getattr__(name):
    from . import lazy_errors
    return getattr(lazy_errors, name)
"""


def strip(source: str) -> str:
    """Return a module without its `UNUSED` definitions and `if TYPE_CHECKING` blocks, keeping line numbers."""
    lines = source.split("\n")
    for parent in ast.walk(ast.parse(source)):
        if isinstance(parent, (ast.Module, ast.ClassDef)):
            for node in parent.body:
                name = _name(node)
                if name in UNUSED or f"{getattr(parent, 'name', '')}.{name}" in UNUSED:
                    _remove(node, lines)
    return "\n".join(lines).replace("__slots__ = FIELDS =", "FIELDS =")


def split_errors(source: str, imported: set[str]) -> tuple[str, str]:
    """Split an error module in two: the `imported` errors with their bases, and the rest, which load on demand."""
    lines = source.split("\n")
    eager = set(imported)
    lazy: list[str] = []
    for node in reversed(ast.parse(source).body):
        if isinstance(node, ast.ClassDef) and node.name not in eager:
            lazy[:0] = lines[node.lineno - 1 : node.end_lineno]
            _remove(node, lines)
        else:
            eager |= {inner.id for inner in ast.walk(node) if isinstance(inner, ast.Name)}
    return "\n".join([*lines, LOADER]), "\n".join(["from .errors import *", *lazy, ""])


def write_sources(folder: Path) -> list[str]:
    """Write the sources for boards into a folder, and return their relative paths."""
    sources = {file: strip((CHECKOUT / file).read_text(encoding="utf-8")) for file, _ in _package()["urls"]}
    imported = {
        alias.name
        for source in sources.values()
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.ImportFrom) and node.module in ("errors", "raft.errors")
        for alias in node.names
    }
    sources[ERRORS], sources[LAZY_ERRORS] = split_errors(sources[ERRORS], imported)
    for file, source in sources.items():
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).write_text(source, encoding="utf-8")
    return list(sources)


def build(folder: Path) -> None:
    """Write the compiled modules into a folder, with a `package.json` for `mip`."""
    from mpy_cross import mpy_cross  # type: ignore[import-untyped]  # a firmware build brings its own compiler

    urls = []
    for file in write_sources(folder):
        # Tracebacks show the module's name instead of the file's, because MicroPython stores the module name anyway.
        module = file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        compiled = file.removesuffix(".py") + ".mpy"
        subprocess.run([mpy_cross, "-O3", "-s", module, "-o", folder / compiled, folder / file], check=True)
        (folder / file).unlink()
        urls.append([compiled, compiled])
    (folder / "package.json").write_text(json.dumps({**_package(), "urls": urls}), encoding="utf-8")


def _package() -> Any:
    return json.loads((CHECKOUT / "package.json").read_text(encoding="utf-8"))


def _name(node: ast.stmt) -> str:
    if isinstance(node, ast.If) and not node.orelse:
        return ast.unparse(node.test)
    if isinstance(node, ast.Assign) and len(node.targets) == 1:
        return ast.unparse(node.targets[0])
    return getattr(node, "name", "")


def _remove(node: ast.stmt, lines: list[str]) -> None:
    first = min(each.lineno for each in [node, *getattr(node, "decorator_list", ())]) - 1
    lines[first : node.end_lineno] = [" " * node.col_offset + "pass"] + [""] * ((node.end_lineno or 0) - first - 1)


if __name__ == "__main__":
    build(Path(sys.argv[1]))
