"""Every promise of the contract has a test, in any tier."""

import ast
import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.system

CHECKOUT = Path(__file__).resolve().parents[1]
STATEMENT = re.compile(r"^- \*\*([A-Z][0-9]+)\*\* +\S", re.MULTILINE)


def statements(markdown):
    """The ids of a list of statements, in the order of the text."""
    return STATEMENT.findall(markdown)


def marks(module):
    """Every argument of every `pytest.mark.contract(...)` in a syntax tree; None for one that is no literal."""
    found = []
    for node in ast.walk(module):
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "pytest.mark.contract":
            found += [
                argument.value if isinstance(argument, ast.Constant) and isinstance(argument.value, str) else None
                for argument in node.args
            ]
    return found


def gaps(contract, marked):
    """What is wrong between the contract and the marks of the tests."""
    promised = statements(contract)
    return (
        [f"{id} has no test" for id in promised if id not in marked]
        + [f"{id} is marked by a test, and not in the contract" for id in marked if id not in promised]
        + [f"{id} stands in the contract twice" for id in sorted(set(promised)) if promised.count(id) > 1]
    )


def test_every_contract_promise_has_a_test():
    contract = (CHECKOUT / "docs" / "contract.md").read_text(encoding="utf-8")
    sources = [file.read_text(encoding="utf-8") for file in sorted((CHECKOUT / "tests").rglob("*.py"))]

    marked = [id for source in sources if "mark.contract" in source for id in marks(ast.parse(source))]

    assert marked
    assert gaps(contract, marked) == []


# The checker itself: each kind of gap is found.

PROMISES = "- **S1** one leader\n- **S2** append only\n"


def test_no_coverage_gap_is_reported_when_every_promise_is_tested():
    assert gaps(PROMISES, ["S1", "S2"]) == []


def test_untested_promise_is_detected():
    assert gaps(PROMISES, ["S1"]) == ["S2 has no test"]


def test_mark_for_unknown_promise_is_detected():
    assert gaps(PROMISES, ["S1", "S2", "Z9"]) == ["Z9 is marked by a test, and not in the contract"]


def test_non_literal_mark_is_detected():
    assert gaps(PROMISES, ["S1", "S2", *marks(ast.parse("@pytest.mark.contract(NAME)\ndef test(): pass"))]) == [
        "None is marked by a test, and not in the contract"
    ]


def test_duplicate_promise_is_detected():
    assert gaps(PROMISES + "- **S1** again\n", ["S1", "S2"]) == ["S1 stands in the contract twice"]


def test_contract_marks_are_found_on_modules_functions_and_parameters():
    source = """
pytestmark = pytest.mark.contract("S1")

@pytest.mark.contract("S2", "S3")
def test_one(): pass

@pytest.mark.parametrize("x", [pytest.param(1, marks=pytest.mark.contract("S4"))])
def test_two(x): pass

text = '@pytest.mark.contract("S5")'
"""
    assert sorted(marks(ast.parse(source))) == ["S1", "S2", "S3", "S4"]
