"""Every check of the simulator, and every assertion of the logic that it runs, names a promise of the contract."""

import ast
import re

import pytest

from tests.logic import ROOT, files

PROMISES = set(re.findall(r"^- \*\*([A-Z][0-9]+)\*\*", (ROOT / "docs/contract.md").read_text("utf-8"), re.MULTILINE))
OF_USERS = {"machine", "client"}  # `without_user` replaces them in our own runs
SIMULATOR = ("transport_sim/**/*.py", *(f"tests/{each}/**/*.py" for each in ("crons", "deploys", "lives", "workers")))


def narrows_a_type(test):
    match test:
        case ast.BoolOp(ast.And(), values):
            return all(map(narrows_a_type, values))
        case ast.Compare(_, [ast.IsNot()], [ast.Constant(None)]) | ast.Call(ast.Name("isinstance")):
            return True
    return False


def promise_parameters(nodes):
    """Yield (name, position) for each function that takes a promise."""
    yield "InvariantError", 0
    for node in nodes:
        if isinstance(node, ast.FunctionDef):
            names = [each.arg for each in node.args.args if each.arg != "self"]
            if "promise" in names and node.name != "__init__":
                yield node.name, names.index("promise")


def problems(sources, may_assert):
    """Yield the location and the fault of each check in {file: source} that names no promise."""
    nodes = {node: file for file, source in sources.items() for node in ast.walk(ast.parse(source))}
    parameters = set(promise_parameters(nodes))
    for node, file in nodes.items():
        match node:
            case ast.Assert(test, message) if not narrows_a_type(test):
                named = message and re.match(r"f?['\"](\w+): ", ast.unparse(message))
                if not (may_assert and named and named[1] in PROMISES):
                    yield f"{file}:{node.lineno}: a bare assertion"
            case ast.Constant(str(text)) if re.fullmatch("[A-Z][0-9]+", text) and text not in PROMISES:
                yield f"{file}:{node.lineno}: {text} is not in the contract"
            case ast.Call(ast.Name(name) | ast.Attribute(_, name), arguments):
                for position, argument in enumerate(arguments):
                    is_promise = (name, position) in parameters and isinstance(argument, ast.Constant)
                    if is_promise and re.fullmatch("[a-z_-]+", str(argument.value)) and argument.value not in OF_USERS:
                        yield f"{file}:{node.lineno}: {argument.value} is not in the contract"


def sources_of(paths):
    return {path: (ROOT / path).read_text("utf-8") for path in paths if "/test_" not in path}


def test_assertions_of_the_product_begin_with_a_promise():
    sources = {file: source for file, source in sources_of(files()).items() if "assert " in source}

    assert list(problems(sources, may_assert=True)) == []


@pytest.mark.system
def test_checks_and_workloads_raise_violations_of_promises():
    assert list(problems(sources_of(files(SIMULATOR)), may_assert=False)) == []


@pytest.mark.parametrize(
    "source",
    [
        "assert a == b",
        "assert a is not None and b, 'they differ'",
        "assert a, 'Z9: they differ'",
        "raise InvariantError('failure', 'they differ')",
        "promise = 'S1' if a else 'S99'",
        "def require(self, holds, promise): self.require(holds, 'reports')",
    ],
)
def test_check_without_a_promise_is_detected(source):
    assert len(list(problems({"a.py": source}, may_assert=True))) == 1
