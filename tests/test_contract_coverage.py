"""Every promise of the contract has a test that `make test` runs."""

import ast
import re
from pathlib import Path

from tests.long import LONG, is_long

CHECKOUT = Path(__file__).resolve().parents[1]
STATEMENT = re.compile(r"^- \*\*([A-Z][0-9]+)\*\* +\S", re.MULTILINE)


def statements(markdown):
    """The ids of a list of statements, in the order of the text."""
    return STATEMENT.findall(markdown)


def without_long_tests(source, path):
    """The syntax tree of a module, without the tests that `make test` does not run."""
    module = ast.parse(source)
    module.body = [each for each in module.body if not is_long(f"{path}::{getattr(each, 'name', '')}")]
    return module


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


def test_every_promise_is_tested():
    contract = (CHECKOUT / "docs" / "contract.md").read_text(encoding="utf-8")
    sources = {
        file.relative_to(CHECKOUT).as_posix(): file.read_text(encoding="utf-8")
        for file in sorted((CHECKOUT / "tests").rglob("*.py"))
        if "mark.contract" in file.read_text(encoding="utf-8")
    }

    marked = [id for path, source in sources.items() for id in marks(without_long_tests(source, path))]
    assert gaps(contract, marked) == []
    assert {id for source in sources.values() for id in marks(ast.parse(source))} == set(marked)


def test_the_contract_is_read_whole():
    contract = (CHECKOUT / "docs" / "contract.md").read_text(encoding="utf-8")

    ids = statements(contract)

    groups = {letter: len([id for id in ids if id[0] == letter]) for letter in "SERNMLDCAP"}
    assert groups == {"S": 8, "E": 13, "R": 10, "N": 10, "M": 16, "L": 5, "D": 6, "C": 5, "A": 6, "P": 2}
    assert len(ids) == sum(groups.values())


# The checker itself: each kind of gap is found.

PROMISES = "- **S1** one leader\n- **S2** append only\n"


def test_no_gap_when_each_promise_is_tested():
    assert gaps(PROMISES, ["S1", "S2"]) == []


def test_a_promise_without_test_is_found():
    assert gaps(PROMISES, ["S1"]) == ["S2 has no test"]


def test_a_mark_that_names_no_promise_is_found():
    assert gaps(PROMISES, ["S1", "S2", "Z9"]) == ["Z9 is marked by a test, and not in the contract"]


def test_a_mark_that_is_no_literal_is_found():
    assert gaps(PROMISES, ["S1", "S2", *marks(ast.parse("@pytest.mark.contract(NAME)\ndef test(): pass"))]) == [
        "None is marked by a test, and not in the contract"
    ]


def test_a_promise_that_stands_twice_is_found():
    assert gaps(PROMISES + "- **S1** again\n", ["S1", "S2"]) == ["S1 stands in the contract twice"]


def test_marks_are_found_wherever_they_stand():
    source = """
pytestmark = pytest.mark.contract("S1")

@pytest.mark.contract("S2", "S3")
def test_one(): pass

@pytest.mark.parametrize("x", [pytest.param(1, marks=pytest.mark.contract("S4"))])
def test_two(x): pass

text = '@pytest.mark.contract("S5")'
"""
    assert sorted(marks(ast.parse(source))) == ["S1", "S2", "S3", "S4"]


def test_marks_of_long_tests_do_not_count():
    source = """
@pytest.mark.contract("S1")
def test_one(): pass

@pytest.mark.contract("S2")
def test_two(): pass
"""
    file, _, name = next(place for place in LONG if "::" in place).partition("::")
    assert marks(without_long_tests(source.replace("test_one", name), file)) == ["S2"]
    assert marks(without_long_tests(source, next(place for place in LONG if place.endswith(".py")))) == []


def test_every_place_of_long_tests_is_there():
    for place in LONG:
        path, _, name = place.partition("::")
        assert (CHECKOUT / path).exists(), place
        assert not name or f"def {name}(" in (CHECKOUT / path).read_text(encoding="utf-8"), place
