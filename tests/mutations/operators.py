"""Mechanical changes of the source: a flipped comparison, a dropped statement or a dropped condition."""

import ast
import copy
from collections import Counter, defaultdict
from typing import NamedTuple

PAIRS = (ast.Lt, ast.GtE), (ast.Gt, ast.LtE), (ast.Eq, ast.NotEq), (ast.Is, ast.IsNot), (ast.In, ast.NotIn)
FLIPPED = dict(PAIRS) | {second: first for first, second in PAIRS}
DROPPABLE = ast.Assign, ast.AugAssign, ast.Break, ast.Continue, ast.Delete, ast.Expr, ast.Raise, ast.Return
FUNCTIONS = ast.FunctionDef, ast.AsyncFunctionDef


class Site(NamedTuple):
    """One possible change.

    Attributes:
        trigger: the code that a run must execute for the change to matter.
    """

    node: ast.AST
    replacement: str
    trigger: ast.AST


def _nodes(node, scope=(), is_in_function=False):
    """Yield the code of functions. Assertions are checks themselves, and formatted strings only word messages."""
    if isinstance(node, ast.Assert | ast.JoinedStr):
        return
    if is_in_function:
        yield ".".join(scope), node
    if isinstance(node, (ast.ClassDef, *FUNCTIONS)):
        scope = (*scope, node.name)
    for child in ast.iter_child_nodes(node):
        yield from _nodes(child, scope, is_in_function or isinstance(node, FUNCTIONS))


def _sites_at(node):
    if isinstance(node, ast.Compare):
        for index, operator in enumerate(node.ops):
            flipped = copy.deepcopy(node)
            flipped.ops[index] = FLIPPED[type(operator)]()
            yield Site(node, f"({ast.unparse(flipped)})", node)
    elif isinstance(node, ast.BoolOp):
        for dropped in node.values:
            rest = ast.BoolOp(node.op, [each for each in node.values if each is not dropped])
            yield Site(node, f"({ast.unparse(rest)})", dropped)
    elif isinstance(node, DROPPABLE) and not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        yield Site(node, "pass", node)


def sites(tree):
    """Return every site of a module, by a name that outlasts edits of other code."""
    found = {}
    seen = Counter()
    for function, node in _nodes(tree):
        for site in _sites_at(node):
            name = f"{function}: {ast.unparse(node)} -> {site.replacement}"
            seen[name] += 1
            found[name if seen[name] == 1 else f"{name} #{seen[name]}"] = site
    return found


def mutated(source, name):
    """Return the source with one change."""
    node, replacement, _ = sites(ast.parse(source))[name]
    lines = source.encode().splitlines(keepends=True)  # columns count bytes
    head = b"".join(lines[: node.lineno - 1]) + lines[node.lineno - 1][: node.col_offset]
    tail = lines[node.end_lineno - 1][node.end_col_offset :] + b"".join(lines[node.end_lineno :])
    return head.decode() + replacement + tail.decode()


def probed(source, names):
    """Return source that behaves the same, but calls `__probe__(number)` at each site of {number: name}."""
    tree = ast.parse(source)
    found = sites(tree)
    numbers = defaultdict(list)
    for number, name in names.items():
        numbers[found[name].trigger].append(number)
    return ast.unparse(_Prober(numbers).visit(tree))


def probe(number, code):
    """Return an expression or a list of statements that first calls the probe."""
    call = ast.parse(f"__probe__({number})").body[0]
    return [call, *code] if isinstance(code, list) else ast.BoolOp(ast.Or(), [call.value, code])


class _Prober(ast.NodeTransformer):
    def __init__(self, numbers):
        self._numbers = numbers  # by trigger

    def visit(self, node):
        code = self.generic_visit(node)
        for number in self._numbers.get(node, ()):
            code = probe(number, [code] if isinstance(code, ast.stmt) else code)
        return code
