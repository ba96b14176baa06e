"""Mechanical mutants change one thing each, and the hunt tells survivors from the others."""

import ast

import pytest

from tests.mutations import guards, mutants
from tests.mutations.mutants import Mutant
from tests.mutations.operators import mutated, probed, sites

HEAD = 'LIMIT = 2\ndef check(unit, size):\n    """Compare."""\n    assert size > 0\n    '
SOURCE = HEAD + 'return unit.strip("µ") and size < LIMIT\n'
CHANGES = list(sites(ast.parse(SOURCE)))


def test_mutants_flip_a_comparison_or_drop_a_statement_or_a_condition():
    lines = "pass", "return (size < LIMIT)", "return (unit.strip('µ'))", 'return unit.strip("µ") and (size >= LIMIT)'

    assert [mutated(SOURCE, change) for change in CHANGES] == [f"{HEAD}{line}\n" for line in lines]


def test_equal_statements_are_different_sites():
    source = "class Log:\n    def flush(self):\n        sync()\n        sync()\n"

    assert list(sites(ast.parse(source))) == ["Log.flush: sync() -> pass", "Log.flush: sync() -> pass #2"]


@pytest.mark.parametrize(("unit", "result", "executed"), [("µ", "", {0, 1}), ("µs", True, {0, 1, 2, 3})])
def test_probes_report_the_sites_that_are_executed(unit, result, executed):
    hit = set()
    module = {"__probe__": hit.add}
    exec(probed(SOURCE, dict(enumerate(CHANGES))), module)

    assert module["check"](unit, 1) == result
    assert hit == executed


@pytest.mark.long
def test_hunt_resumes_and_keeps_first_results(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(mutants, "SAMPLES", tmp_path)
    monkeypatch.setattr(mutants, "SEEDS", [5])
    path = tmp_path / "1.jsonl"
    harmful = "raft/quorum.py", "majority: return size // 2 + 1 -> pass"
    mutants.save(path, [Mutant(0, *harmful, first="survives"), Mutant(1, "raft/quorum.py", "deleted: break -> pass")])

    mutants.main(["1"])
    assert [each.outcome for each in mutants.load(path)] == ["survives", "gone"]

    mutants.main(["1", "--survivors"])
    assert capsys.readouterr().out.endswith("Caught at first: 0 of 2. Caught by now: 1 of 1.\n")


@pytest.mark.long
def test_guard_is_hunted_with_the_tests_that_reach_it(tmp_path, monkeypatch):
    monkeypatch.setattr(mutants, "SAMPLES", tmp_path)
    monkeypatch.setattr(guards, "SURVEYS", tmp_path)
    monkeypatch.setattr(guards, "TESTS", ["tests/typed/test_notebook.py"])
    changes = [
        ("quorate/typed/safety/notebook.py", "Notebook.forget_state: self._frames = [] -> pass"),
        ("quorate/typed/safety/spares.py", "isolate: spare.typed.silence() -> pass"),
    ]
    mutants.save(tmp_path / "guards-1.jsonl", [Mutant(number, *each) for number, each in enumerate(changes)])

    mutants.main(["1", "--guards"])

    outcomes = [each.outcome for each in mutants.load(tmp_path / "guards-1.jsonl")]
    assert outcomes == ["tests/typed/test_notebook.py::test_wrong_state_leaves_only_the_schema", "unreached"]
