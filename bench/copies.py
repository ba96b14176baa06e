"""Copies of the core as packages with other names, with and without the code that reports events.

The core imports only itself, with relative imports. So a copy of its folder works under any name, beside the original
and other copies, in one process. All copies are generated from their syntax trees, including those that keep the event
sites, so that they differ in nothing else.
"""

from __future__ import annotations

import ast
import importlib
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType

import raft

CORE = Path(raft.__file__).parent
PARTS = ("", "members", "driver", "events")
SITES = ("tracer.py", "observer.py")  # called by the event sites


@dataclass(frozen=True)
class Copy:
    """A copy of the core as the package `name`, with `removed` event sites stripped."""

    name: str
    removed: int

    def module(self, name: str) -> ModuleType:
        return importlib.import_module(f"{self.name}.{name}")


@contextmanager
def copies(folder_names: dict[str, bool]) -> Iterator[dict[str, Copy]]:
    """Create importable copies of the core. `folder_names` maps each package name to whether it keeps event sites."""
    with TemporaryDirectory() as folder:
        made = {}
        for name, keep in folder_names.items():
            removed = 0
            for file in sorted(file for part in PARTS for file in (CORE / part).glob("*.py")):
                tree = ast.parse(file.read_text(encoding="utf-8"))
                if not keep and file.name not in SITES:
                    removal = Removal()
                    tree = ast.fix_missing_locations(removal.visit(tree))
                    removed += removal.count
                copied = Path(folder) / name / file.relative_to(CORE)
                copied.parent.mkdir(parents=True, exist_ok=True)
                copied.write_text(ast.unparse(tree), encoding="utf-8")
            made[name] = Copy(name, removed)
        sys.path.insert(0, folder)
        importlib.invalidate_caches()
        try:
            yield made
        finally:
            sys.path.remove(folder)
            for module in [module for module in sys.modules if module.split(".")[0] in made]:
                del sys.modules[module]


class Removal(ast.NodeTransformer):
    """Removes and counts all calls to a node's `tracer`, along with any `if` that this leaves empty."""

    def __init__(self) -> None:
        self.count = 0

    def visit_Expr(self, node: ast.Expr) -> ast.stmt | None:  # noqa: N802
        if is_site(node):
            self.count += 1
            return None
        return node

    def visit_If(self, node: ast.If) -> ast.stmt | None:  # noqa: N802
        """Keep the condition of an empty `if`, if evaluating it has an effect."""
        self.generic_visit(node)
        if node.body:
            return node
        assert not node.orelse, "an event site has an else"
        return ast.Expr(node.test) if isinstance(node.test, ast.Call) else None


def is_site(node: ast.stmt) -> bool:
    """Return whether a statement is `...tracer.something(...)`."""
    if not isinstance(node, ast.Expr) or not isinstance(node.value, ast.Call):
        return False
    called = node.value.func
    if not isinstance(called, ast.Attribute) or called.attr == "listen":
        return False
    return isinstance(called.value, ast.Attribute) and called.value.attr == "tracer"
