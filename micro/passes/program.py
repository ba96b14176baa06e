"""The modules that a board gets, as syntax trees."""

import ast
from collections.abc import Iterable, Iterator
from typing import Any

Function = ast.FunctionDef | ast.AsyncFunctionDef

# For each type of node, the fields that may hold other nodes. `Load` and `Store` do not count.
_BRANCHES = {
    kind: [field for field in kind._fields if field not in ("ctx", "id", "attr", "arg", "kind", "type_comment")]
    for kind in vars(ast).values()
    if isinstance(kind, type) and issubclass(kind, ast.AST)
}


class Module:
    """A source file, given by its path in the checkout. Its relative imports are made absolute."""

    def __init__(self, file: str, source: str) -> None:
        self.file = file
        self.name = file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        self.tree = ast.parse(source, file)
        package = file.split("/")[:-1]
        for node in walk(self.tree):
            if isinstance(node, ast.ImportFrom) and node.level:
                parents = package[: len(package) + 1 - node.level]
                node.module, node.level = ".".join(filter(None, [*parents, node.module])), 0

    def source(self) -> str:
        """Return the module as text."""
        for node in walk(self.tree):
            if getattr(node, "body", None) == [] or (isinstance(node, ast.Try) and not node.handlers):
                block = node.finalbody if isinstance(node, ast.Try) and node.body else node.body  # type: ignore[attr-defined]
                block[:] = block or [ast.Pass()]
            if isinstance(node, ast.stmt):
                node.lineno = 0  # new statements have none, but `ast.unparse` reads it
        return ast.unparse(self.tree) + "\n"


Program = dict[str, Module]
"""Modules by name."""


def imported(node: ast.AST, program: Program) -> Iterator[str]:
    """Yield the modules of the program that a statement imports, each after the packages around it."""
    if isinstance(node, (ast.Import, ast.ImportFrom)):
        for alias in node.names:
            parts = (f"{node.module}.{alias.name}" if isinstance(node, ast.ImportFrom) else alias.name).split(".")
            names = (".".join(parts[: length + 1]) for length in range(len(parts)))
            yield from (name for name in names if name in program)


def bound(node: ast.stmt) -> list[str]:
    """Return the names that a definition or a plain assignment binds."""
    if isinstance(node, Function | ast.ClassDef):
        return [node.name]
    if isinstance(node, ast.Assign):
        names = [target.id for target in node.targets if isinstance(target, ast.Name)]
        return names if len(names) == len(node.targets) else []
    return []


def text_of(node: ast.AST) -> str:
    """Return the value of a string literal, and an empty string for any other node."""
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def walk(tree: ast.AST) -> list[ast.AST]:
    """Return a node and all nodes below it, like `ast.walk` but several times faster."""
    nodes = [tree]
    for node in nodes:
        for field in _BRANCHES[type(node)]:
            value: Any = getattr(node, field, None)
            if type(value) is list:
                for each in value:
                    if type(each) in _BRANCHES:
                        nodes.append(each)
            elif type(value) in _BRANCHES:
                nodes.append(value)
    return nodes


def nodes_of(modules: Iterable[Module]) -> list[ast.AST]:
    """Return every node of some modules."""
    return [node for module in modules for node in walk(module.tree)]


def names_in(tree: ast.AST, *fields: str) -> set[str]:
    """Return the names in the given fields of all nodes: `id` for variables, `attr` for attributes, and so on."""
    return {name for node in walk(tree) for field in fields if (name := getattr(node, field, None))}


def rename(tree: ast.AST, new: dict[str, str], *fields: str) -> None:
    """Replace the names in the given fields of all nodes."""
    for node in walk(tree):
        for field in fields:
            if getattr(node, field, None) in new:
                setattr(node, field, new[getattr(node, field)])
        if isinstance(node, ast.Global | ast.Nonlocal) and "id" in fields:
            node.names = [new.get(name, name) for name in node.names]
