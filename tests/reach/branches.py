"""Names the branches of a module, and puts probes into them.

A tracer such as coverage.py would slow every line down for all seeds, and identify branches by line number. Probes go
only where no seed has been yet, and a name outlasts edits of other code, so that an explanation can refer to it.
"""

import ast
from collections import Counter
from typing import NamedTuple

from tests.mutations.operators import FUNCTIONS, probe


class Branch(NamedTuple):
    """A function, a loop's body, an exception handler, a case, or one outcome of a condition.

    Attributes:
        field: the attribute of `node` that holds the code.
        parent: the name of the enclosing branch.
    """

    node: ast.AST
    field: str
    parent: str | None

    @property
    def line(self):
        return getattr(self.node, "pattern", self.node).lineno


def _labels(node):
    """Return the words for each field of a node that is a branch."""
    match node:
        case ast.If(test) | ast.IfExp(test):
            return {"body": f"if {ast.unparse(test)}", "orelse": f"unless {ast.unparse(test)}"}
        case ast.While(test):
            return {"body": f"while {ast.unparse(test)}"}
        case ast.For(target) | ast.AsyncFor(target):
            return {"body": f"for {ast.unparse(target)}"}
        case ast.ExceptHandler(kind):
            return {"body": f"except {ast.unparse(kind)}"}
        case ast.match_case(pattern):
            return {"body": f"case {ast.unparse(pattern)}"}
    return {}


def _has_code(function):
    return not all(isinstance(each, ast.Expr) and isinstance(each.value, ast.Constant) for each in function.body)


def branches(tree):
    """Return the branches of a module's functions, by name."""
    found = {}
    seen = Counter()

    def add(name, branch):
        seen[name] += 1
        unique = name if seen[name] == 1 else f"{name} #{seen[name]}"
        found[unique] = branch
        return unique

    def visit(node, scope, parent):
        if isinstance(node, (ast.ClassDef, *FUNCTIONS)):
            scope = f"{scope}.{node.name}".removeprefix(".")
        names = {field: f"{scope}: {label}" for field, label in _labels(node).items()} if parent else {}
        if isinstance(node, FUNCTIONS) and _has_code(node):
            names = {"body": scope}
        for field, value in ast.iter_fields(node):
            inner = add(names[field], Branch(node, field, parent)) if field in names else parent
            for child in value if isinstance(value, list) else [value]:
                if isinstance(child, ast.AST):
                    visit(child, scope, inner)

    visit(tree, "", None)
    return found


def probed(source, names):
    """Return source that behaves the same, but calls `__probe__(number)` in each branch of {number: name}."""
    tree = ast.parse(source)
    found = branches(tree)
    for number, name in names.items():
        node, field, _ = found[name]
        setattr(node, field, probe(number, getattr(node, field)))
    return ast.unparse(tree)
